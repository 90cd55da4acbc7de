// The certificates of this judge: an authority that is trusted, one that is not, and whom they vouch for.
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

const day = 24 * time.Hour

// must ends the judge: what it does here cannot fail on a machine that can run it.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func p521() crypto.Signer { return must(ecdsa.GenerateKey(elliptic.P521(), rand.Reader)) }
func rsa2048() crypto.Signer {
	return must(rsa.GenerateKey(rand.Reader, 2048))
}
func ed() crypto.Signer {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	return must(key, err)
}

// Two primes would take a minute to find, and the server sees only their product.
var rsa8192 = sync.OnceValue(func() crypto.Signer { return must(rsa.GenerateMultiPrimeKey(rand.Reader, 16, 8192)) })

// version1 issues a certificate without version and extensions, as `openssl x509 -req` does; links follow it in the chain.
func version1(issuer servers.Identity, links ...[]byte) servers.Identity {
	id := issuer.Issue("client")
	var cert struct {
		Body      []asn1.RawValue
		Algorithm asn1.RawValue
		Signature asn1.BitString
	}
	must(asn1.Unmarshal(id.Chain[0], &cert))
	cert.Body = cert.Body[1:7]
	hash := sha256.Sum256(must(asn1.Marshal(cert.Body)))
	signature := must(issuer.Key.Sign(rand.Reader, hash[:], crypto.SHA256))
	cert.Signature = asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
	return servers.Identity{Chain: append([][]byte{must(asn1.Marshal(cert))}, links...), Key: id.Key}
}

func sha512(t *x509.Certificate) { t.SignatureAlgorithm = x509.ECDSAWithSHA512 }

// revoke makes a list of serial numbers, in DER.
func revoke(issuer servers.Identity, serials ...int64) []byte {
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-day), NextUpdate: time.Now().Add(day)}
	for _, serial := range serials {
		entry := x509.RevocationListEntry{SerialNumber: big.NewInt(serial), RevocationTime: time.Now().Add(-day)}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}
	return must(x509.CreateRevocationList(rand.Reader, list, issuer.Leaf(), issuer.Key))
}

// pki is every identity by name, and the directory with the files that flags name.
type pki struct {
	dir     string
	clients map[string]*tls.Certificate
}

const revokedSerial, laterRevokedSerial = 77, 78

func serial(number int64) servers.Alteration {
	return func(t *x509.Certificate) { t.SerialNumber = big.NewInt(number) }
}

// newPKI makes everything and writes the files.
func newPKI(dir string) *pki {
	ca := servers.SelfSigned("authority", servers.AsAuthority)
	other := servers.SelfSigned("another authority", servers.AsAuthority)
	between := ca.Issue("between", servers.AsAuthority)
	chained := between.Issue("client")
	unchained := chained
	chained.Chain = append(chained.Chain, between.Chain[0])
	lone := servers.SelfSigned("lone")
	ids := map[string]servers.Identity{
		"good":            ca.Issue("client"),
		"rsa":             ca.IssueFor(rsa2048(), "client"),
		"ed25519":         ca.IssueFor(ed(), "client"),
		"p521":            ca.IssueFor(p521(), "client"),
		"other CN":        ca.Issue("somebody"),
		"other CA":        other.Issue("client"),
		"expired":         ca.Issue("client", func(t *x509.Certificate) { t.NotAfter = time.Now().Add(-time.Hour) }),
		"not yet":         ca.Issue("client", func(t *x509.Certificate) { t.NotBefore = time.Now().Add(time.Hour) }),
		"server only":     ca.Issue("client", func(t *x509.Certificate) { t.ExtKeyUsage = t.ExtKeyUsage[1:] }),
		"any purpose":     ca.Issue("client", func(t *x509.Certificate) { t.ExtKeyUsage = nil }),
		"an authority":    ca.Issue("client", func(t *x509.Certificate) { t.IsCA = true }),
		"revoked":         ca.Issue("client", serial(revokedSerial)),
		"same serial":     other.Issue("client", serial(revokedSerial)),
		"revoked later":   ca.Issue("client", serial(laterRevokedSerial)),
		"a host":          ca.Issue("", func(t *x509.Certificate) { t.DNSNames = []string{"a.example"} }),
		"a wildcard":      ca.Issue("", func(t *x509.Certificate) { t.DNSNames = []string{"*.hosts.example"} }),
		"an address":      ca.Issue("", func(t *x509.Certificate) { t.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 1)} }),
		"another host":    ca.Issue("a.example", func(t *x509.Certificate) { t.DNSNames = []string{"b.example"} }),
		"intermediate":    chained,
		"no intermediate": unchained,
		"trusted itself":  lone,
	}
	namesake := servers.SelfSigned("authority", servers.AsAuthority)
	on384 := ca.IssueFor(must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)), "P-384", servers.AsAuthority)
	by384 := on384.Issue("client", sha512)
	ids["version 1"] = version1(ca)
	ids["version 1, forged"] = version1(namesake)
	ids["version 1, intermediate"] = version1(between, between.Chain[0])
	ids["version 1, stolen"] = servers.Identity{Chain: version1(ca).Chain, Key: servers.NewKey()}
	ids["SHA-512"] = ca.Issue("client", sha512)
	ids["SHA-512, forged"] = namesake.Issue("client", sha512)
	ids["SHA-512 by P-384"] = servers.Identity{Chain: append(by384.Chain, on384.Chain[0]), Key: by384.Key}
	ids["any usage"] = ca.Issue("client", func(t *x509.Certificate) { t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageAny} })
	ids["RSA 1024"] = ca.IssueFor(must(rsa.GenerateKey(rand.Reader, 1024)), "client")
	ids["RSA 8192"] = ca.IssueFor(rsa8192(), "client")
	p := &pki{dir: dir, clients: map[string]*tls.Certificate{"none": nil}}
	for name, id := range ids {
		p.clients[name] = id.TLS()
	}
	server := ca.Issue("server", servers.ForLocalhost)
	second := ca.Issue("second", servers.ForLocalhost)
	weird := ca.IssueFor(p521(), "server", servers.ForLocalhost)
	files := map[string][]byte{
		"cert": server.ChainPEM(), "key": server.KeyPEM(), "cert2": second.ChainPEM(), "key2": second.KeyPEM(),
		"p521.cert": weird.ChainPEM(), "p521.key": weird.KeyPEM(),
		"ca": append(ca.ChainPEM(), lone.ChainPEM()...), "other.ca": other.ChainPEM(),
		"both.ca": append(ca.ChainPEM(), other.ChainPEM()...),
		"crl":     revoke(ca, revokedSerial), "crl.later": revoke(ca, revokedSerial, laterRevokedSerial),
		"crl.pem": servers.PEM("X509 CRL", revoke(ca, revokedSerial)),
		"empty":   nil, "junk": []byte("no PEM at all\n"),
		"broken.pem": []byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"),
		"locked.key": servers.PEM("ENCRYPTED PRIVATE KEY", []byte("whatever")),
	}
	big := ca.IssueFor(rsa2048(), "server", servers.ForLocalhost)
	files["rsa.cert"] = big.ChainPEM()
	files["rsa.key"] = big.KeyPEM()
	for name, content := range files {
		p.write(name, content)
	}
	if err := os.Mkdir(filepath.Join(dir, "directory"), 0o700); err != nil {
		panic(err)
	}
	return p
}

func (p *pki) write(name string, content []byte) {
	path := filepath.Join(p.dir, name)
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		panic(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		panic(err)
	}
}

// replace puts the content of one file in the place of another.
func (p *pki) replace(name, with string) {
	p.write(name, must(os.ReadFile(filepath.Join(p.dir, with))))
}

// commonName of the certificate that a server showed.
func commonName(state tls.ConnectionState) string {
	if len(state.PeerCertificates) == 0 {
		return ""
	}
	return fmt.Sprintf("%q", state.PeerCertificates[0].Subject.CommonName)
}
