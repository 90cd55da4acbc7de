// This file holds the scenario in which the common name of a client certificate is the user.
package main

import (
	"crypto/tls"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"sternpost/tests/ecosystem/etcd/servers"
)

func certificateNames(t *test) {
	authority := servers.SelfSigned("authority", servers.AsAuthority)
	named := func(name string) *tls.Config {
		return authority.Issue(name, servers.ForLocalhost).ClientConfig(authority)
	}
	// The server's own name must not become the user of the gateway's calls.
	own := authority.Issue("root", servers.ForLocalhost)
	t.useServer(servers.StartURL(t.ctx, t.server.Kind, reply(servers.Binary(t.server.Kind)).of(t), t.scratch(),
		"https://"+reply(servers.FreePort()).of(t), named("root"), "--bcrypt-cost=4", "--client-cert-auth",
		"--trusted-ca-file", t.file(authority.ChainPEM()), "--cert-file", t.file(own.ChainPEM()), "--key-file", t.file(own.KeyPEM())))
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
