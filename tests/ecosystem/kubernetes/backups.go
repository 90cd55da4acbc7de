// The check `backup`: three members lose their directories under load, and are restored from their backup.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// mostLost is the default of --backup-interval.
const mostLost = 10 * time.Second

func backups(t *test) {
	bucket := "file://" + filepath.Join(t.world.dir, "bucket")
	flags := []string{"--backup-to=" + bucket, "--backup-unencrypted", "--history-retention=0"}
	c, server := t.alone(options{kind: servers.Sternpost, link: threeURLs, flags: flags})
	path := t.configMaps()
	t.part("undo --backup brings back an object that the store has compacted", func(p *part) {
		before := p.create(server.admin, path, valued("deleted", "before"))
		p.expect(p.send(server.admin, "DELETE", path+"/deleted", nil), 200, "the deletion")
		after := p.create(server.admin, path, valued("later", ""))
		p.must(c.store.compact(p.ctx, after.revision()), "compact")
		p.sternpost(c, "backup now")
		p.sternpost(c, fmt.Sprint("undo --yes -n ", t.namespace, " --to ", before.revision(), " --backup ", bucket))
		p.await(requestLimit, "the object is back", func() bool { return p.send(server.admin, "GET", path+"/deleted", nil).code == 200 })
	})
	t.part("the apiserver goes on after all directories are lost, at most ten seconds poorer", func(p *part) {
		cluster := p.initialCluster(c.store)
		writes := p.load(path, 4, 50, 0, server.admin)
		acknowledged := map[time.Time]int64{}
		for began := time.Now(); time.Since(began) < 2*mostLost; {
			writes.goesOn(p, 5)
			acknowledged[time.Now()] = writes.acked.Load()
		}
		lostAt := time.Now()
		c.store.members.Kill()
		writes.stopping.Store(true)
		restored := p.restoreMembers(c.store.members, cluster, bucket)
		lost := time.Duration(0)
		for at, revision := range acknowledged {
			if revision > restored {
				lost = max(lost, lostAt.Sub(at))
			}
		}
		p.holds(lost <= mostLost, "the writes of %v are lost", lost)
		p.await(2*time.Minute, "the apiserver writes again", func() bool {
			return p.send(server.admin, "POST", path, valued(lastName, "")).code/100 == 2
		})
		p.await(2*time.Minute, "the cache has the restored store", func() bool {
			// The answer is 429 while the cache is filled anew.
			cached := p.send(server.admin, "GET", path+"?resourceVersion=0", nil)
			has := func(name string) bool { return strings.Contains(string(cached.raw), `"name":"`+name+`"`) }
			return cached.code == 200 && has(lastName) && has("later")
		})
		p.holds(server.alive(), "the apiserver has ended")
		p.sees("the writes of %.1f s are lost", lost.Seconds())
	})
}

// initialCluster is the value of that flag.
func (p *part) initialCluster(s *store) string {
	list, err := s.client.MemberList(p.ctx)
	p.must(err, "the members")
	var pairs []string
	for _, member := range list.Members {
		pairs = append(pairs, member.Name+"="+member.PeerURLs[0])
	}
	return strings.Join(pairs, ",")
}

// restoreMembers deletes each directory, restores it and starts all members. It returns the backup's last revision.
func (p *part) restoreMembers(members servers.Members, cluster, bucket string) (revision int64) {
	for _, member := range members {
		p.must(os.RemoveAll(member.DataDir), "the loss of a directory")
		name := filepath.Base(filepath.Dir(member.DataDir))
		said := p.program("", "STERNPOST_BINARY",
			"backup", "restore", bucket, "--data-dir", member.DataDir, "--name", name, "--initial-cluster", cluster)
		_, said, _ = strings.Cut(said, "backup_revision=")
		_, err := fmt.Sscan(said, &revision)
		p.must(err, "the restored revision")
	}
	p.program("", "STERNPOST_BINARY", "backup", "hand-over", bucket, "--new-store")
	p.must(each(len(members), func(i int) error { return members[i].Run(p.ctx) }), "the start of the restored members")
	return revision
}
