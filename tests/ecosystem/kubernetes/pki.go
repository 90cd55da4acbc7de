// The files of certificates and keys: one authority, the servers that it vouches for, and the users.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"

	"sternpost/tests/ecosystem/etcd/servers"
)

// must ends the judge: what it does here cannot fail on a machine that can run it.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// pki is a directory of PEM files, and the identities in them by name.
type pki struct {
	dir       string
	authority servers.Identity
	issued    map[string]servers.Identity
}

// newPKI makes everything. Users are named by their certificates: admin is of the group that may do everything.
func newPKI(parent string) *pki {
	p := &pki{
		dir:       filepath.Join(parent, "pki"),
		authority: servers.SelfSigned("authority", servers.AsAuthority),
		issued:    map[string]servers.Identity{},
	}
	if err := os.Mkdir(p.dir, 0o700); err != nil {
		panic(err)
	}
	p.write("ca.crt", p.authority.ChainPEM())
	p.issue("server")
	p.issue("admin", "system:masters")
	p.issue("limited")
	p.issue("store-client")
	accounts := servers.Identity{Key: servers.NewKey()}
	p.write("accounts.key", accounts.KeyPEM())
	p.write("accounts.pub", servers.PEM("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(accounts.Key.Public()))))
	return p
}

// issue makes a certificate for this machine and for a user.
func (p *pki) issue(name string, groups ...string) {
	id := p.authority.Issue(name, servers.ForLocalhost, func(c *x509.Certificate) { c.Subject.Organization = groups })
	p.issued[name] = id
	p.write(name+".crt", id.ChainPEM())
	p.write(name+".key", id.KeyPEM())
}

func (p *pki) write(name string, content []byte) {
	if err := os.WriteFile(p.path(name), content, 0o600); err != nil {
		panic(err)
	}
}

func (p *pki) path(name string) string { return filepath.Join(p.dir, name) }

// clientConfig is a client that trusts the authority and shows this certificate.
func (p *pki) clientConfig(name string) *tls.Config { return p.issued[name].ClientConfig(p.authority) }
