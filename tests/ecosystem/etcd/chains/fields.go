// Draws the fields and extensions of one certificate.
package main

import (
	"fmt"
	"net"
	"slices"
	"time"
)

const day = 24 * time.Hour

var (
	serverAuth, clientAuth  = id(1, 3, 6, 1, 5, 5, 7, 3, 1), id(1, 3, 6, 1, 5, 5, 7, 3, 2)
	codeSigning, anyPurpose = id(1, 3, 6, 1, 5, 5, 7, 3, 3), id(2, 5, 29, 37, 0)
	gold, silver, anyPolicy = id(1, 2, 3, 4), id(1, 2, 3, 5), id(2, 5, 29, 32, 0)
)

func (g *generator) certificate(label string, level int, isIssuer bool) *certificate {
	c := &certificate{label: label, version: 3, serial: integer(1 + g.IntN(1<<30)), key: g.newKey()}
	g.basics(c, level)
	g.basicConstraints(c, level, isIssuer)
	g.usages(c, isIssuer)
	g.altNames(c, isIssuer)
	if isIssuer && g.chance(g.naming) || g.chance(1) {
		g.nameConstraints(c)
	}
	g.policies(c)
	g.others(c)

	if len(c.extensions) > 0 && g.odd() {
		g.mutate(c)
	}
	for _, e := range c.extensions {
		g.note("%s: extension %x, critical %t: %x", label, e.id[2:], e.critical, e.value)
	}
	return c
}

func (g *generator) basics(c *certificate, level int) {
	organization := g.spelled("acme")
	if g.odd() {
		organization = pick(g, text(tagPrintable, "ACME"), text(tagTeletex, "acme"), text(tagPrintable, "ac_me"), text(tagVisible, "acme"))
		if organization[0] == tagVisible && g.constrainsDirectories {
			g.mayRefuse(incomparable)
		}
	}
	c.subject = sequence(attribute(10, organization), attribute(3, g.spelled(fmt.Sprint(g.number, " ", c.label))))
	g.note("%s: subject %x", c.label, c.subject)

	now := time.Now()
	c.notBefore, c.notAfter = now.Add(-day), now.Add(day)
	if g.odd() {
		dates := pick(g, [2]time.Time{now.Add(-2 * day), now.Add(-day)}, [2]time.Time{now.Add(day), now.Add(2 * day)},
			[2]time.Time{now.Add(day), now.Add(-day)}, [2]time.Time{{}, now.Add(day)}, [2]time.Time{now.Add(-day), now.AddDate(100, 0, 0)})
		c.notBefore, c.notAfter = dates[0], dates[1]
		g.note("%s: valid from %v to %v", c.label, c.notBefore, c.notAfter)
		if c.notBefore.IsZero() {
			c.kinds = append(c.kinds, beyondLimits)
		}
	}

	if g.odd() || level == 0 && g.chance(4) {
		c.version = pick(g, 1, 1, 2)
		g.note("%s: version %d, so without its extensions", c.label, c.version)
	}
	if g.odd() {
		c.serial = pick(g, integer(0), integer(-5), tagged(tagInteger, slices.Repeat([]byte{1}, 30)))
		g.note("%s: serial number %x", c.label, c.serial)
	}
}

func (g *generator) basicConstraints(c *certificate, level int, isIssuer bool) {
	isCA := isIssuer
	if g.odd() || level == 0 && g.chance(6) {
		isCA = !isCA
	}
	if !isCA && g.chance(50) {
		return
	}

	var flag, pathLength []byte
	if isCA {
		flag = yes
	} else if g.chance(10) {
		flag = tagged(tagBoolean, []byte{0})
	}
	if isCA && g.chance(25) || g.odd() {
		pathLength = integer(g.IntN(4))
	} else if isCA && g.odd() {
		pathLength = integer(1<<31 - 1)
		c.kinds = append(c.kinds, beyondLimits)
	}
	if isCA && !isIssuer {
		c.kinds = append(c.kinds, caAsEndEntity)
	}
	c.add(19, g.chance(80), sequence(flag, pathLength))
}

func (g *generator) usages(c *certificate, isIssuer bool) {
	// Each has the number of unused bits first.
	signs, issues, revokes, both, none := []byte{7, 0x80}, []byte{2, 0x04}, []byte{1, 0x02}, []byte{1, 0x86}, []byte{0}
	switch {
	case g.odd() || g.odd():
		c.add(15, g.chance(50), tagged(tagBits, pick(g, signs, issues, revokes, none)))
	case isIssuer && g.chance(70):
		c.add(15, true, tagged(tagBits, both))
	case !isIssuer && g.chance(70):
		c.add(15, true, tagged(tagBits, signs))
	}

	switch {
	case g.odd() || g.odd():
		c.add(37, g.chance(20), sequence(pick(g, serverAuth, clientAuth, codeSigning, anyPurpose), pick(g, nil, nil, codeSigning, gold)))
	case g.chance(40):
		c.add(37, false, sequence(serverAuth, clientAuth))
	}
}

func address(ip string) []byte {
	parsed := net.ParseIP(ip)
	if short := parsed.To4(); short != nil {
		parsed = short
	}
	return tagged(tagIP, parsed)
}

func network(cidr string) []byte {
	_, parsed, _ := net.ParseCIDR(cidr)
	return tagged(tagIP, parsed.IP, parsed.Mask)
}

func directory(organization string) []byte {
	return tagged(tagDirectory, sequence(attribute(10, text(tagUTF8, organization))))
}

func (g *generator) altNames(c *certificate, isIssuer bool) {
	var names [][]byte
	if !isIssuer && !g.odd() {
		names = append(names, address("127.0.0.1"))
	}
	if !isIssuer && g.host != "127.0.0.1" {
		name := pick(g, g.host, g.host, "A.example.org", "*.example.org", "*.a.example.org", "a*.example.org", "example.org")
		if name == "a*.example.org" {
			g.mayRefuse(incomparable)
		}
		names = append(names, text(tagDNS, name))
	}
	for range 3 {
		if g.chance(g.naming) && (!isIssuer || g.chance(15)) {
			names = append(names, g.altName())
		}
	}
	if len(names) > 0 {
		c.add(17, g.chance(15), sequence(names...))
	}
}

func (g *generator) altName() []byte {
	if g.chance(12) {
		g.mayRefuse(incomparable)
		return pick(g, text(tagDNS, "*.org"), text(tagDNS, "a..example.org"), text(tagDNS, "example.org."), text(tagDNS, "-a.example.org"),
			text(tagURI, "urn:example.org"), text(tagURI, "https://10.0.0.1/"), text(tagURI, "https://[::1]:1/"), text(tagURI, "https://a b/"),
			text(tagURI, "https://example.org/%zz"), text(tagURI, "https://example.org:x/"), text(tagURI, ":a"),
			text(tagEmail, "nobody"), text(tagEmail, `"a b"@example.org`), text(tagEmail, "a..b@example.org"), text(tagEmail, "a(@example.org"),
			tagged(tagIP, []byte{10, 0, 0}), tagged(tagID, []byte{42, 3}))
	}

	host := pick(g, "example.org", "a.example.org", "A.Example.ORG", "b.a.example.org", "badexample.org", "other.net")
	switch g.IntN(7) {
	case 0:
		g.hosts = append(g.hosts, host)
		return text(tagURI, pick(g, "spiffe://", "https://user@")+host+pick(g, "", "/a", ":443/a?b"))
	case 1:
		g.hosts = append(g.hosts, host)
		return text(tagEmail, pick(g, "a@", "b@")+host)
	case 2:
		return address(pick(g, "10.0.0.1", "10.1.0.1", "192.168.0.1", "fd00::1", "::1"))
	case 3:
		return text(tagDNS, "*."+host)
	case 4:
		return directory("acme")
	}
	return text(tagDNS, host)
}

func (g *generator) nameConstraints(c *certificate) {
	var lists [2][]byte
	if g.chance(8) {
		g.mayRefuse(hostBits)
		lists[0] = sequence(tagged(tagIP, []byte{127, 0, 0, 5, 255, 0, 0, 0}))
		if g.chance(70) {
			lists[0] = append(lists[0], sequence(network(pick(g, "10.0.0.0/8", "192.168.0.0/16")))...)
		}
	}
	for range 1 + g.IntN(3) {
		list := g.IntN(2)
		var distance []byte
		if g.chance(1) {
			distance = tagged(0x81, []byte{1})
			g.mayRefuse(subtreeDistance)
		}
		lists[list] = append(lists[list], sequence(g.base(list == 0), distance)...)
	}

	var value []byte
	for list, subtrees := range lists {
		if subtrees != nil {
			value = append(value, tagged(tagConstructed+byte(list), subtrees)...)
		}
	}
	c.add(30, g.chance(60), sequence(value))
}

func (g *generator) base(isPermitted bool) []byte {
	if g.chance(4) {
		return pick(g, text(tagDNS, "example.org."), text(tagDNS, "a..org"), text(tagURI, "10.0.0.1"), text(tagEmail, "a b@example.org"),
			tagged(tagIP, []byte{10, 0, 0, 0, 255, 0, 255, 0}), tagged(tagIP, []byte{10, 0, 0, 0}), tagged(tagID, []byte{42, 3}))
	}

	host := pick(g, "example.org", "example.org", ".example.org", "a.example.org", "EXAMPLE.org", "org", "other.net", "")
	switch g.IntN(8) {
	case 0, 1:
		if isPermitted {
			g.permittedHosts = append(g.permittedHosts, host)
		}
		return text(pick[byte](g, tagURI, tagEmail), host)
	case 2:
		return text(tagEmail, "a@example.org")
	case 3, 4:
		return network(pick(g, "127.0.0.0/8", "127.0.0.1/32", "0.0.0.0/0", "10.0.0.0/16", "10.0.0.0/8", "fd00::/8", "::/0"))
	case 5:
		g.constrainsDirectories = true
		organization := pick(g, "acme", "other")
		if isPermitted != (organization == "acme") {
			g.mayRefuse(directoryName)
		}
		return directory(organization)
	}
	return text(tagDNS, host)
}

func (g *generator) policies(c *certificate) {
	if g.chance(g.policing + g.policing/3) {
		var policies []byte
		for _, policy := range pick(g, [][]byte{gold}, [][]byte{gold}, [][]byte{silver}, [][]byte{anyPolicy}, [][]byte{gold, silver}, [][]byte{gold, anyPolicy}) {
			policies = append(policies, sequence(policy)...)
		}
		if g.chance(2) {
			policies = append(policies, sequence(gold)...)
		}
		c.add(32, g.chance(30), sequence(policies))
	}

	if g.chance(g.policing / 3) {
		from, to := pick(g, gold, silver), pick(g, gold, silver)
		if g.chance(10) {
			to = anyPolicy
			g.mayRefuse(mapsAnyPolicy)
		}
		c.add(33, g.chance(50), sequence(sequence(from, to)))
	}
	if g.chance(g.policing / 2) {
		requires, inhibits := tagged(0x80, []byte{byte(g.IntN(3))}), tagged(0x81, []byte{byte(g.IntN(2))})
		c.add(36, g.chance(50), sequence(pick(g, requires, requires, inhibits, slices.Concat(requires, inhibits))))
	}
	if g.chance(g.policing / 4) {
		c.add(54, g.chance(50), integer(g.IntN(2)))
	}
}

// others adds extensions that decide nothing, unless they are critical or come twice.
func (g *generator) others(c *certificate) {
	location := text(tagURI, "http://ca.example.org/"+pick(g, "a", "ä"))
	longSerial := tagged(0x82, slices.Repeat([]byte{1}, 30))
	point := tagged(tagConstructed, location)
	if g.odd() {
		point = tagged(tagConstructed+1, sequence(id(2, 5, 4, 3), text(tagUTF8, "list")))
	}
	for _, e := range []extension{
		{id: id(2, 5, 29, 14), value: text(tagOctets, "own")},
		{id: id(2, 5, 29, 35), value: sequence(text(0x80, "issuer"), pick(g, nil, slices.Concat(tagged(tagConstructed+1, directory("acme")), longSerial)))},
		{id: id(2, 5, 29, 31), value: sequence(sequence(tagged(tagConstructed, point)))},
		{id: id(1, 3, 6, 1, 5, 5, 7, 1, 1), value: sequence(sequence(id(1, 3, 6, 1, 5, 5, 7, 48, 2), location))},
		{id: id(2, 5, 29, 18), value: sequence(location)},
		{id: gold, value: sequence()},
	} {
		if g.chance(15) {
			e.critical = g.odd() || g.odd()
			c.extensions = append(c.extensions, e)
		}
	}
	if len(c.extensions) > 0 && g.odd() && g.chance(30) {
		c.extensions = append(c.extensions, pick(g, c.extensions...))
	}
}

// unneeded is a certificate that no path uses, with an unusual key.
func (g *generator) unneeded() []byte {
	curve := func(name []byte, point ...[]byte) []byte {
		return sequence(sequence(id(1, 2, 840, 10045, 2, 1), name), tagged(tagBits, []byte{0}, slices.Concat(point...)))
	}
	rsa := func(parameters []byte, exponent int) []byte {
		modulus := tagged(tagInteger, slices.Repeat([]byte{0x41}, 256))
		return sequence(sequence(id(1, 2, 840, 113549, 1, 1, 1), parameters), tagged(tagBits, []byte{0}, sequence(modulus, integer(exponent))))
	}
	p256, secp256k1, ones := id(1, 2, 840, 10045, 3, 1, 7), id(1, 3, 132, 0, 10), slices.Repeat([]byte{1}, 32)

	c := &certificate{version: 1, serial: integer(1), subject: sequence(attribute(3, text(tagUTF8, "unneeded"))), notBefore: time.Now(), notAfter: time.Now()}
	c.otherKey = pick(g, curve(p256, []byte{4}, ones, ones), curve(p256, []byte{2}, ones), curve(secp256k1, []byte{4}, ones, ones),
		rsa([]byte{5, 0}, 65537), rsa([]byte{5, 0}, -3), rsa(nil, 65537), sequence(sequence(gold), tagged(tagBits, []byte{0}, ones)))
	g.note("an unneeded certificate has the key %x", c.otherKey)
	return c.signed(c.subject, g.signer("the unneeded one", g.newKey()))
}

// mutate damages the value of one extension. The signature will be right, so the parsers decide.
func (g *generator) mutate(c *certificate) {
	e := &c.extensions[g.IntN(len(c.extensions))]
	e.value = slices.Clone(e.value)
	at := g.IntN(len(e.value))
	switch g.IntN(8) {
	case 0:
		e.value = slices.Delete(e.value, at, at+1)
	case 1:
		e.value = append(e.value, 5, 0)
	case 2:
		e.value = sequence()
	default:
		e.value[at] ^= 1 << g.IntN(8)
	}
	g.note("%s: extension %x is damaged", c.label, e.id[2:])
	g.mayRefuse(malformed)
}
