// The cluster in which an undo is checked. Its store has come from etcd, and is compacted all the time. A stranger's
// Secret keeps changing, and the user of the undo may touch only the apiserver's prefix.
package main

import (
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"sternpost/tests/ecosystem/etcd/servers"
)

// strangerInterval is a multiple of noiseInterval, so that awaitQuiet finds its pauses.
const strangerInterval = 3 * noiseInterval

// keepsSecrets is for the checks that restore Secrets that are not encrypted.
var keepsSecrets = []string{"--history-plaintext-secrets"}

// livedIn is alone for the checks of undo. The flags are the apiserver's.
func (t *test) livedIn(o options, flags ...string) (*cluster, *apiserver) {
	c, s := t.alone(options{kind: servers.Etcd, link: mutual, late: o.late}, append(flags, rarely)...)
	t.part("the store moves from etcd without its history, and gets users", func(p *part) {
		p.create(s.admin, "/api/v1/namespaces", literal(`{"metadata": {"name": "vault"}}`))
		s.kill()
		p.endHistory(c)
		p.moveStore(c, servers.Sternpost, o.flags...)
		p.admitUsers(c)
		p.must(s.run(p.ctx), "the apiserver")
	})
	if t.failed > 0 {
		panic(errEnd)
	}

	go liveOn(t, c, s.admin)
	return c, s
}

// endHistory makes all objects older than the history, because only an apiserver's compaction keeps it.
func (p *part) endHistory(c *cluster) {
	written, err := c.store.client.Put(p.ctx, "/history-ends", "")
	p.must(err, "a last write")
	_, err = c.store.client.Compact(p.ctx, written.Header.Revision, clientv3.WithCompactPhysical())
	p.must(err, "the compaction")
}

// admitUsers makes the apiserver root, and has the check's commands run as a user with one prefix.
func (p *part) admitUsers(c *cluster) {
	auth := c.store.client
	for _, role := range []string{"root", "cluster"} {
		_, err := auth.RoleAdd(p.ctx, role)
		p.must(err, "the role %s", role)
	}
	for user, role := range map[string]string{"root": "root", "store-client": "root", "limited": "cluster"} {
		must(auth.UserAddWithOptions(p.ctx, user, "", &clientv3.UserAddOptions{NoPassword: true}))
		must(auth.UserGrantRole(p.ctx, user, role))
	}
	must(auth.RoleGrantPermission(p.ctx, "cluster", "/registry/", "/registry0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(auth.AuthEnable(p.ctx))

	pki := c.world.pki
	p.t.env = []string{"ETCDCTL_CACERT=" + pki.path("ca.crt"), "ETCDCTL_CERT=" + pki.path("limited.crt"), "ETCDCTL_KEY=" + pki.path("limited.key")}
}

// liveOn makes, changes and deletes the stranger's Secret, and compacts, until the check ends. It ignores refusals: a
// check may compact too.
func liveOn(t *test, c *cluster, a *api) {
	const path = "/api/v1/namespaces/vault/secrets"
	ticks := time.NewTicker(strangerInterval)
	defer ticks.Stop()
	for round := 0; t.ctx.Err() == nil; round++ {
		c.strangers.Lock()
		_, _ = a.send(t.ctx, "POST", path, literal(`{"metadata": {"name": "token"}}`))
		_, _ = a.sendAs(t.ctx, "PATCH", path+"/token", object{"stringData": object{"round": fmt.Sprint(round)}}, "application/merge-patch+json")
		_, _ = a.send(t.ctx, "DELETE", path+"/token", nil)
		if now, err := c.store.revision(t.ctx); err == nil {
			_ = c.store.compact(t.ctx, now)
		}
		c.strangers.Unlock()
		<-ticks.C
	}
}
