// Certificates for judges: authorities, and the servers and clients that they vouch for.
package servers

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"time"
)

// Identity is a chain of certificates in DER, its own first, and its private key.
type Identity struct {
	Chain [][]byte
	Key   crypto.Signer
}

// Alteration changes a certificate before it is signed. Unaltered, it is valid for a day, for clients and servers.
type Alteration func(*x509.Certificate)

// AsAuthority lets a certificate sign certificates and revocation lists.
func AsAuthority(c *x509.Certificate) {
	c.IsCA = true
	c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	c.ExtKeyUsage = nil
}

// ForLocalhost names this machine.
func ForLocalhost(c *x509.Certificate) {
	c.DNSNames = []string{"localhost"}
	c.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)}
}

// NewKey makes a key on the curve P-256.
func NewKey() crypto.Signer { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

// SelfSigned makes an identity that nobody vouches for.
func SelfSigned(name string, alterations ...Alteration) Identity {
	own := template(name, alterations)
	key := NewKey()
	return Identity{[][]byte{must(x509.CreateCertificate(rand.Reader, own, own, key.Public(), key))}, key}
}

// Issue makes an identity with a new key. Its chain holds only its own certificate.
func (id Identity) Issue(name string, alterations ...Alteration) Identity {
	return id.IssueFor(NewKey(), name, alterations...)
}

// IssueFor is Issue with the caller's key.
func (id Identity) IssueFor(key crypto.Signer, name string, alterations ...Alteration) Identity {
	der := must(x509.CreateCertificate(rand.Reader, template(name, alterations), id.Leaf(), key.Public(), id.Key))
	return Identity{[][]byte{der}, key}
}

// template leaves the serial number to x509, which draws one.
func template(name string, alterations []Alteration) *x509.Certificate {
	c := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name, Organization: []string{"judge"}},
		NotBefore:             time.Now().Add(-24 * time.Hour),
		NotAfter:              time.Now().Add(24 * time.Hour),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}
	for _, alter := range alterations {
		alter(c)
	}
	return c
}

// Leaf is the identity's own certificate.
func (id Identity) Leaf() *x509.Certificate { return must(x509.ParseCertificate(id.Chain[0])) }

// TLS is the identity as a handshake shows it.
func (id Identity) TLS() *tls.Certificate {
	return &tls.Certificate{Certificate: id.Chain, PrivateKey: id.Key}
}

// ClientConfig is a client that shows this identity and trusts the authority.
func (id Identity) ClientConfig(authority Identity) *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(authority.Leaf())
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{*id.TLS()}}
}

// ChainPEM is the content of a certificate file.
func (id Identity) ChainPEM() (text []byte) {
	for _, der := range id.Chain {
		text = append(text, PEM("CERTIFICATE", der)...)
	}
	return text
}

// KeyPEM is the content of a key file.
func (id Identity) KeyPEM() []byte {
	return PEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(id.Key)))
}

// PEM encodes one block.
func PEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// must ends the judge: only its own mistake makes a certificate fail.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
