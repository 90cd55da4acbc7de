// Writes certificates in DER. x509.CreateCertificate refuses many of those that a verifier must judge.
package main

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/asn1"
	"slices"
	"time"
)

// Tags of DER, and of the forms of a GeneralName.
const (
	tagBoolean, tagInteger, tagBits, tagOctets           = 1, 2, 3, 4
	tagUTF8, tagPrintable, tagTeletex, tagVisible        = 12, 19, 20, 26
	tagSequence, tagSet, tagConstructed                  = 0x30, 0x31, 0xa0
	tagEmail, tagDNS, tagDirectory, tagURI, tagIP, tagID = 0x81, 0x82, 0xa4, 0x86, 0x87, 0x88
)

var yes = tagged(tagBoolean, []byte{0xff})

func tagged(tag byte, parts ...[]byte) []byte {
	encoded := must(asn1.Marshal(append([]byte{}, slices.Concat(parts...)...)))
	encoded[0] = tag
	return encoded
}

func text(tag byte, value string) []byte { return tagged(tag, []byte(value)) }
func sequence(parts ...[]byte) []byte    { return tagged(tagSequence, parts...) }
func integer(value int) []byte           { return must(asn1.Marshal(value)) }
func id(numbers ...int) []byte           { return must(asn1.Marshal(asn1.ObjectIdentifier(numbers))) }

// attribute is a relative name with one attribute below 2.5.4.
func attribute(number int, value []byte) []byte {
	return tagged(tagSet, sequence(id(2, 5, 4, number), value))
}

type extension struct {
	id       []byte
	critical bool
	value    []byte
}

// certificate has the fields of one that is not signed yet.
type certificate struct {
	label               string
	version             int
	serial, subject     []byte
	notBefore, notAfter time.Time
	key                 crypto.Signer
	// If set, it stands in the place of the public key.
	otherKey   []byte
	extensions []extension
	// The reasons for which Sternpost may refuse it, unless it is itself trusted.
	kinds []kind
}

// add appends the extension 2.5.29.number.
func (c *certificate) add(number int, critical bool, value []byte) {
	c.extensions = append(c.extensions, extension{id(2, 5, 29, number), critical, value})
}

func (c *certificate) publicKey() []byte {
	if c.otherKey != nil {
		return c.otherKey
	}
	return must(x509.MarshalPKIXPublicKey(c.key.Public()))
}

// signed names `issuer` as the issuer, and signs with `key`.
func (c *certificate) signed(issuer []byte, key signer) []byte {
	var version, extensions []byte
	if c.version > 1 {
		version = tagged(tagConstructed, integer(c.version-1))
	}
	if c.version == 3 && len(c.extensions) > 0 {
		for _, e := range c.extensions {
			var flag []byte
			if e.critical {
				flag = yes
			}
			extensions = append(extensions, sequence(e.id, flag, tagged(tagOctets, e.value))...)
		}
		extensions = tagged(tagConstructed+3, sequence(extensions))
	}
	validity := sequence(must(asn1.Marshal(c.notBefore.UTC())), must(asn1.Marshal(c.notAfter.UTC())))
	body := sequence(version, c.serial, key.algorithm, issuer, validity, c.subject, c.publicKey(), extensions)

	return sequence(body, key.algorithm, tagged(tagBits, []byte{0}, must(crypto.SignMessage(key.Signer, rand.Reader, body, key.options))))
}
