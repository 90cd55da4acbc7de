// Leases and events lie in stores of their own, as docs/start/kubernetes.md#split-leases-and-events-off describes.
package main

import (
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func overrides(t *test) {
	var primary, leases, events *cluster
	var s *apiserver
	t.part("three stores and an apiserver are ready", func(p *part) {
		var err error
		leases, err = t.world.cluster(p.ctx, options{})
		p.must(err, "the store of leases")
		events, err = t.world.cluster(p.ctx, options{})
		p.must(err, "the store of events")
		split := fmt.Sprintf("--etcd-servers-overrides=coordination.k8s.io/leases#%s,/events#%s", leases.store.url, events.store.url)
		primary, s = p.cluster(options{}, "split", split, "--etcd-compaction-interval=2s")
		p.sees("%s", s.version)
	})
	if t.failed > 0 {
		return
	}
	defer leases.end()
	defer events.end()
	defer primary.end()

	named := object{"name": "split"}
	about := object{"kind": "Pod", "namespace": t.namespace, "name": "split"}
	leasePath := fmt.Sprintf("/apis/coordination.k8s.io/v1/namespaces/%s/leases", t.namespace)
	resources := []struct {
		name, path string
		body       object
		home       *cluster
	}{
		{"configmaps", t.in("configmaps"), object{"metadata": named}, primary},
		{"leases", leasePath, object{"metadata": named}, leases},
		{"events", t.in("events"), object{"metadata": named, "involvedObject": about}, events},
	}
	for _, r := range resources {
		t.part(r.name+" lie in their store alone, which the apiserver compacts", func(p *part) {
			created := p.create(s.admin, r.path, r.body)
			key := fmt.Sprintf("/registry/%s/%s/split", r.name, t.namespace)
			for _, other := range resources {
				found, err := other.home.store.client.Get(p.ctx, key)
				p.must(err, "the store of %s", other.name)
				p.holds((found.Count == 1) == (other.home == r.home), "the store of %s has %d keys %s", other.name, found.Count, key)
				if found.Count == 1 {
					p.holds(found.Kvs[0].ModRevision == created.revision(), "%d is stored at %d", created.revision(), found.Kvs[0].ModRevision)
				}
			}
			p.await(requestLimit, "a compaction", func() bool {
				_, err := r.home.store.client.Get(p.ctx, key, clientv3.WithRev(created.revision()))
				return errors.Is(err, rpctypes.ErrCompacted)
			})
			listed := p.get(s.admin, r.path).items()
			p.holds(len(listed) == 1 && listed[0].revision() == created.revision(), "the list has %v", listed)
			p.sees("revision %d", created.revision())
		})
	}
	t.part("other resources are written while the store of events is down, and events afterwards", func(p *part) {
		p.must(events.store.server.Kill(), "the end of the store")
		later := object{"name": "later"}
		p.create(s.admin, t.in("configmaps"), object{"metadata": later})
		p.create(s.admin, leasePath, object{"metadata": later})
		p.must(events.store.server.Run(p.ctx), "its start")
		p.await(requestLimit, "the old event", func() bool {
			return p.send(s.admin, "GET", t.in("events")+"/split", nil).code == 200
		})
		p.sees("revision %d", p.create(s.admin, t.in("events"), object{"metadata": later, "involvedObject": about}).revision())
	})
}
