// The store of a running apiserver is replaced by the other kind, through a snapshot, and back.
package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

func moves(t *test) {
	const path = "/api/v1/namespaces/default/configmaps"
	t.part("resourceVersions and history move to etcd and back", func(p *part) {
		c, err := t.world.cluster(p.ctx, options{kind: servers.Sternpost})
		p.must(err, "the store")
		defer c.end()
		// Without a cache, every answer comes from the store.
		s, err := c.serve(p.ctx, "moved", rarely, "--watch-cache=false", "--endpoint-reconciler-type=none")
		p.must(err, "the apiserver")
		p.await(requestLimit, "the namespace", func() bool {
			return p.send(s.admin, "GET", "/api/v1/namespaces/default", nil).code == 200
		})
		first := p.create(s.admin, path, configMap("moved", object{"home": "first"}))
		last := first
		for _, kind := range []servers.Kind{servers.Etcd, servers.Sternpost} {
			p.moveStore(c, kind)
			p.await(time.Minute, "the apiserver finds the store", func() bool {
				return p.send(s.admin, "GET", path, nil).code == 200
			})
			found := p.get(s.admin, path+"/moved")
			p.holds(reflect.DeepEqual(found, last), "%s has %v for %v", kind, found, last)
			last = p.put(s.admin, path+"/moved", last.copied().set(string(kind), "data", "home"))
			p.holds(last.revision() > found.revision(), "%d follows %d", last.revision(), found.revision())
			p.expect(p.send(s.admin, "PUT", path+"/moved", found), 409, "an update of the old version")
			old := p.get(s.admin, query(path, "resourceVersion", fmt.Sprint(first.revision()), "resourceVersionMatch", "Exact")).items()
			p.holds(len(old) == 1 && old[0].text("data", "home") == "first", "%s has the history %v", kind, old)
		}
		p.sees("revisions %d to %d", first.revision(), last.revision())
	})
}

// moveStore restores a snapshot of the store with the tool of the other kind, and serves it at the same address.
func (p *part) moveStore(c *cluster, kind servers.Kind, flags ...string) {
	dir := filepath.Join(c.dir, "to-"+string(kind))
	stream, err := c.store.client.Snapshot(p.ctx)
	p.must(err, "a snapshot")
	defer stream.Close()
	snapshot, err := io.ReadAll(stream)
	p.must(err, "its bytes")
	p.must(c.store.server.Kill(), "the end of the store")
	p.must(os.WriteFile(dir+".db", snapshot, 0o600), "its file")
	binary, err := servers.Binary(kind)
	p.must(err, "the program")
	tool, args := os.Getenv("ETCDUTL_BINARY"), []string{"snapshot", "restore", dir + ".db", "--data-dir", filepath.Join(dir, string(kind))}
	if kind == servers.Sternpost {
		tool, args = binary, append(args, "--no-bump")
	}
	said, err := exec.CommandContext(p.ctx, tool, args...).CombinedOutput()
	p.must(err, "the restore: %s", said)
	c.store.server, err = servers.StartURL(p.ctx, kind, binary, dir, c.store.url, c.store.tls, slices.Concat(flags, c.store.linkFlags)...)
	p.must(err, "the new store")
}
