// Draws what tools spell differently: signature algorithms, string types and PEM.
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"encoding/pem"
	"slices"
)

const tagNumeric, tagIA5, tagUniversal, tagBMP = 18, 22, 28, 30

var null = []byte{5, 0}

// signer is a key, the algorithm as a certificate states it, and the one that it signs with.
type signer struct {
	crypto.Signer
	algorithm []byte
	options   crypto.SignerOpts
}

func (g *generator) signer(label string, key crypto.Signer) signer {
	size := g.IntN(3)
	hash := []crypto.Hash{crypto.SHA256, crypto.SHA384, crypto.SHA512}[size]
	s := signer{Signer: key, options: hash}

	switch key.(type) {
	case *ecdsa.PrivateKey:
		s.algorithm = sequence(id(1, 2, 840, 10045, 4, 3, 2+size), g.parameters())
	case *rsa.PrivateKey:
		s.algorithm = sequence(id(1, 2, 840, 113549, 1, 1, 11+size), g.parameters())
		if g.chance(70) {
			s.algorithm, s.options = g.pss(size, hash), &rsa.PSSOptions{Hash: hash, SaltLength: hash.Size()}
		}
	default:
		s.algorithm, s.options = sequence(id(1, 3, 101, 112), usually(g, nil, null)), crypto.Hash(0)
	}
	g.note("%s: signed with %x", label, s.algorithm)
	return s
}

func usually[T any](g *generator, usual T, others ...T) T {
	if g.odd() {
		return pick(g, others...)
	}
	return usual
}

func (g *generator) parameters() []byte {
	return usually(g, pick(g, nil, null), id(1, 2, 840, 10045, 3, 1, 7))
}

func (g *generator) pss(size int, hash crypto.Hash) []byte {
	named := func(size int) []byte { return sequence(id(2, 16, 840, 1, 101, 3, 4, 2, 1+size), g.parameters()) }
	mask := sequence(usually(g, id(1, 2, 840, 113549, 1, 1, 8), gold), named(usually(g, size, (size+1)%3)))
	salt := integer(usually(g, hash.Size(), 20, 222))
	trailer := pick(g, nil, tagged(tagConstructed+3, integer(usually(g, 1, 2))))
	return sequence(id(1, 2, 840, 113549, 1, 1, 10),
		sequence(tagged(tagConstructed, named(size)), tagged(tagConstructed+1, mask), tagged(tagConstructed+2, salt), trailer))
}

// spelled writes ASCII in some string type.
func (g *generator) spelled(value string) []byte {
	wide := func(width int) (units []byte) {
		for _, letter := range []byte(value) {
			units = append(append(units, make([]byte, width-1)...), letter)
		}
		return units
	}
	if g.odd() && g.chance(30) {
		odd := pick(g, tagged(tagUniversal, wide(4)), text(tagNumeric, value), tagged(tagBMP, wide(2), []byte{0}), tagged(tagBMP, wide(2), []byte{0xd8, 0}))
		if odd[0] == tagUniversal {
			g.mayRefuse(beyondLimits)
		}
		return odd
	}
	return pick(g, text(tagUTF8, value), text(tagPrintable, value), text(tagIA5, value), text(tagTeletex, value),
		tagged(tagBMP, wide(2)), tagged(tagBMP, wide(2), []byte{0, 0}))
}

// inCAFile writes a trusted certificate in PEM.
func (g *generator) inCAFile(der []byte) []byte {
	block := &pem.Block{Type: usually(g, "CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"), Bytes: der}
	block.Headers = usually(g, nil, map[string]string{"Comment": "a CA"})
	g.note("trusted as %s, with the headers %v", block.Type, block.Headers)
	return slices.Concat(usually(g, nil, []byte("Bag Attributes\n")), pem.EncodeToMemory(block))
}
