// This file holds the scenario in which the common name of a client certificate is the user.
package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"sternpost/tests/etcd/servers"
)

// certificate issues a certificate for clients and servers, or without an issuer an authority.
func (t *test) certificate(name string, issuer *tls.Certificate) *tls.Certificate {
	key := reply(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)).of(t)
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: name, Organization: []string{"judge"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, BasicConstraintsValid: true, IsCA: issuer == nil,
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der := reply(x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)).of(t)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: reply(x509.ParseCertificate(der)).of(t)}
}

func certificateNames(t *test) {
	authority, roots := t.certificate("authority", nil), x509.NewCertPool()
	roots.AddCert(authority.Leaf)
	named := func(name string) *tls.Config {
		return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{*t.certificate(name, authority)}}
	}
	file := func(kind string, der []byte) string {
		return t.file(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	// The server's own name must not become the user of the gateway's calls.
	own := t.certificate("root", authority)
	t.useServer(servers.StartURL(t.ctx, t.server.Kind, reply(servers.Binary(t.server.Kind)).of(t), t.scratch(),
		"https://"+reply(servers.FreePort()).of(t), named("root"), "--bcrypt-cost=4", "--client-cert-auth",
		"--trusted-ca-file", file("CERTIFICATE", authority.Leaf.Raw), "--cert-file", file("CERTIFICATE", own.Leaf.Raw),
		"--key-file", file("PRIVATE KEY", reply(x509.MarshalPKCS8PrivateKey(own.PrivateKey)).of(t))))
	as := func(name string) *clientv3.Client { return t.connectWith(clientv3.Config{TLS: named(name)}) }
	t.client = as("root")
	t.addUser("root")
	t.addUser("ann")
	reply(t.client.UserAddWithOptions(t.ctx, "robot", "", &clientv3.UserAddOptions{NoPassword: true})).of(t)
	reply(t.client.UserGrantRole(t.ctx, "robot", "ann")).of(t)
	reply(t.client.AuthEnable(t.ctx)).of(t)

	robot := as("robot")
	put := reply(robot.Put(t.ctx, "ann", "1")).of(t)
	t.ok(len((<-robot.Watch(t.ctx, "ann", clientv3.WithRev(put.Header.Revision))).Events) == 1, "a watch by certificate")
	t.is(reply(robot.Get(t.ctx, "other")).err, rpctypes.ErrPermissionDenied, "a foreign key")
	t.is(reply(robot.UserList(t.ctx)).err, rpctypes.ErrPermissionDenied, "a call for root")
	t.is(reply(as("stranger").Get(t.ctx, "ann")).err, rpctypes.ErrPermissionDenied, "a name without a user")
	t.is(reply(as("stranger").UserList(t.ctx)).err, rpctypes.ErrUserNotFound, "a name without a user, in a call for root")
	t.is(reply(as("").UserList(t.ctx)).err, rpctypes.ErrUserEmpty, "no name")
	both := t.connectWith(clientv3.Config{TLS: named("root"), Username: "ann", Password: "ann"})
	t.is(reply(both.Get(t.ctx, "other")).err, rpctypes.ErrPermissionDenied, "a token goes before the certificate")
	reply(t.client.UserRevokeRole(t.ctx, "robot", "ann")).of(t)
	t.is(reply(robot.Get(t.ctx, "ann")).err, rpctypes.ErrPermissionDenied, "a revoked role on an open connection")

	token := reply(t.client.Authenticate(t.ctx, "root", "root")).of(t).Token
	for _, row := range []struct {
		name, token string
		status      int
	}{{"", token, http.StatusOK}, {"", "", http.StatusBadRequest}, {"root", "", http.StatusBadRequest}} {
		request := reply(http.NewRequestWithContext(t.ctx, "POST", "https://"+t.server.Endpoint+"/v3/auth/user/list", strings.NewReader("{}"))).of(t)
		request.Header.Set("Accept", "*/*") // etcd recognises its gateway by this header
		if row.token != "" {
			request.Header.Set("Authorization", row.token)
		}
		response := reply((&http.Transport{TLSClientConfig: named(row.name), ForceAttemptHTTP2: true}).RoundTrip(request)).of(t)
		_ = response.Body.Close()
		t.ok(response.StatusCode == row.status, "gateway, certificate %q: want %d, got %s", row.name, row.status, response.Status)
	}
}
