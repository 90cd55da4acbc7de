// Draws the shape of a chain: who signs whom, what is trusted, and what is shown.
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// chain is one case. Its subjects have its number, so that many can share a CA file.
type chain struct {
	number  int
	trusted []byte
	// The name by which its server is dialled.
	host  string
	shown *tls.Certificate
	// The reasons for which Sternpost may be stricter than Go.
	kinds []kind
	// What is unusual about it, for a report.
	notes []string
}

func (c *chain) String() string { return "    " + strings.Join(c.notes, "\n    ") }

type generator struct {
	*rand.Rand
	*chain
	// The chances in percent of an unusual field, of names and their constraints, and of policies.
	oddness, naming, policing int
	// Those of URIs and email addresses, and of the constraints on them.
	hosts, permittedHosts []string
	// There is one RSA key, so a chain draws it only once.
	hasRSA bool
	// A certificate drawn so far has a name constraint with a dirName.
	constrainsDirectories bool
}

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }
func (g *generator) odd() bool               { return g.chance(g.oddness) }

func (g *generator) note(format string, values ...any) {
	g.notes = append(g.notes, fmt.Sprintf(format, values...))
}

func (g *generator) mayRefuse(k kind) { g.kinds = append(g.kinds, k) }

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) newKey() crypto.Signer {
	if !g.hasRSA && g.chance(15) {
		g.hasRSA = true
		return rsaKey()
	}

	secret := sha256.Sum256(fmt.Append(nil, g.Uint64()))
	if g.chance(50) {
		return must(ecdsa.ParseRawPrivateKey(elliptic.P256(), secret[:]))
	}
	return ed25519.NewKeyFromSeed(secret[:])
}

func generate(seed uint64, number int) *chain {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, uint64(number))), chain: &chain{number: number}}
	g.oddness, g.naming, g.policing = pick(g, 1, 4, 8), pick(g, 3, 3, 50), pick(g, 2, 2, 2, 70)

	g.host = "127.0.0.1"
	if number%(2*processShare) == 0 {
		g.host = "a.example.org"
	}

	// From the root down; a chain of one is self-signed.
	depth := pick(g, 1, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4, 5)
	var levels []*certificate
	for level := range depth {
		c := g.certificate(fmt.Sprint("level ", level), level, level+1 < depth)
		if level > 0 && g.chance(4) {
			g.repeatIssuer(c, levels[level-1], level+1 == depth)
		}
		levels = append(levels, c)
	}
	sign := func(c *certificate, level int) []byte {
		issuer := levels[max(level-1, 0)]
		if g.chance(1) {
			g.note("%s: signed by a stranger", c.label)
			return c.signed(issuer.subject, g.signer(c.label, g.newKey()))
		}
		return c.signed(issuer.subject, g.signer(c.label, issuer.key))
	}

	// A CA may have a second certificate for its subject and key, with other limits.
	signed, drawn := make([][][]byte, depth), make([][]*certificate, depth)
	for level, c := range levels {
		signed[level], drawn[level] = [][]byte{sign(c, level)}, []*certificate{c}
		if level+1 < depth && g.chance(8) {
			twin := g.certificate(c.label+", twin", level, true)
			twin.subject, twin.key = c.subject, c.key
			signed[level], drawn[level] = append(signed[level], sign(twin, level)), append(drawn[level], twin)
		}
	}

	trustedLevels := pick(g, []int{0}, []int{0}, []int{0}, []int{0}, []int{g.IntN(depth)}, []int{0, g.IntN(depth)})
	g.note("of %d levels, %v are trusted", depth, trustedLevels)
	for _, level := range trustedLevels {
		for _, der := range signed[level] {
			g.trusted = append(g.trusted, g.inCAFile(der)...)
		}
	}
	for level, certificates := range drawn {
		for _, c := range certificates {
			if !slices.Contains(trustedLevels, level) {
				g.kinds = append(g.kinds, c.kinds...)
			} else if c.version < 3 && level > 0 && level+1 < depth {
				g.mayRefuse(issuedVersion1)
			}
		}
	}

	g.shown = &tls.Certificate{Certificate: slices.Concat(signed[depth-1], g.intermediates(signed)), PrivateKey: levels[depth-1].key}
	for _, host := range g.hosts {
		isAbove := func(base string) bool { return strings.HasSuffix(strings.ToLower(host), "."+strings.ToLower(base)) }
		if slices.ContainsFunc(g.permittedHosts, isAbove) {
			g.mayRefuse(subdomain)
		}
	}
	return g.chain
}

// repeatIssuer makes a certificate self-issued. An end entity may take its issuer's key too: a CA that signs itself again.
func (g *generator) repeatIssuer(c, issuer *certificate, isEndEntity bool) {
	g.note("%s: has its issuer's subject", c.label)
	c.subject = issuer.subject
	if isEndEntity && g.chance(70) {
		g.note("%s: has its issuer's key", c.label)
		c.key = issuer.key
		// webpki takes that for a loop unless the issuer is trusted; Go compares the alternative names too.
		g.mayRefuse(beyondLimits)
	}
}

func (g *generator) intermediates(signed [][][]byte) (shown [][]byte) {
	for level := len(signed) - 2; level >= 0; level-- {
		if level > 0 && g.chance(2) {
			g.note("level %d: not shown", level)
		} else if level > 0 || g.chance(20) {
			shown = append(shown, signed[level]...)
		}
	}
	if g.odd() {
		shown = append(shown, g.unneeded())
	}
	if g.chance(20) {
		g.Shuffle(len(shown), func(a, b int) { shown[a], shown[b] = shown[b], shown[a] })
	}
	return shown
}
