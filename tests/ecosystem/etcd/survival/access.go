// Passwords and certificates, and the events that change them.
package main

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"sternpost/tests/ecosystem/etcd/servers"
)

// access is how clients get in.
type access string

const (
	open      access = "no password"
	guarded   access = "password"
	prepared  access = "password, not yet needed"
	certified access = "mutual TLS"
	expiring  access = "mutual TLS, short-lived"
)

// The start and all handshakes must fit into it.
const shortValidity = 30 * second

func (a access) hasPassword() bool { return a == guarded || a == prepared }

func (a access) hasTLS() bool { return a == certified || a == expiring }

// certify makes the certificates, and returns the scheme of all URLs and the flags of all members.
func (c *cluster) certify(size int) (string, []string, error) {
	if !c.access.hasTLS() {
		return "http://", nil, nil
	}

	c.authority = servers.SelfSigned("ca", servers.AsAuthority)
	c.notAfter = time.Now().Add(time.Hour)
	if c.access == expiring {
		c.notAfter = time.Now().Add(shortValidity)
	}
	c.tls = c.issue("app").ClientConfig(c.authority)

	ca, pair := filepath.Join(c.dir, "ca"), filepath.Join(c.dir, "pair")
	var flags []string
	for _, side := range []string{"--", "--peer-"}[:min(size, 2)] {
		flags = append(flags, side+"client-cert-auth", side+"trusted-ca-file", ca, side+"cert-file", pair, side+"key-file", pair)
	}
	return "https://", flags, errors.Join(os.WriteFile(ca, c.authority.ChainPEM(), 0o600), renewCertificates(c))
}

func (c *cluster) issue(name string) servers.Identity {
	return c.authority.Issue(name, servers.ForLocalhost, func(own *x509.Certificate) { own.NotAfter = c.notAfter })
}

func renewCertificates(c *cluster) error {
	identity, pair := c.issue("member"), filepath.Join(c.dir, "pair")
	return errors.Join(os.WriteFile(pair+".new", append(identity.ChainPEM(), identity.KeyPEM()...), 0o600), os.Rename(pair+".new", pair))
}

func awaitExpiry(c *cluster) error {
	time.Sleep(time.Until(c.notAfter) + 2*second)
	return nil
}

func enableAuth(c *cluster) error {
	_, err := c.members[leader].admin.AuthEnable(c.ctx)
	return err
}

func disableAuth(c *cluster) error {
	_, err := c.members[leader].admin.AuthDisable(c.ctx)
	return err
}

func setPassword(c *cluster) error {
	_, err := c.members[leader].admin.UserChangePassword(c.ctx, "app", secret)
	return err
}

func swapRole(c *cluster) error {
	admin := c.members[leader].admin
	_, roleErr := admin.RoleAdd(c.ctx, "new")
	_, rightErr := admin.RoleGrantPermission(c.ctx, "new", "/", "0", clientv3.PermissionType(clientv3.PermReadWrite))
	_, grantErr := admin.UserGrantRole(c.ctx, "app", "new")
	_, deleteErr := admin.RoleDelete(c.ctx, "app")
	return errors.Join(roleErr, rightErr, grantErr, deleteErr)
}
