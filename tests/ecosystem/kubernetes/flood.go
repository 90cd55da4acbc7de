// The check `flood`: a controller writes ten times the quota into one object, and a deleted namespace still comes back.
package main

import (
	"encoding/base64"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"time"
)

const (
	floodQuota  = 64 << 20
	floodMemory = 1 << 30
	// floodValue is the size of one version of the busy object. It does not compress.
	floodValue = 700_000
	// floodPause is the longest time for which a write may wait.
	floodPause = 5 * time.Second
)

func flood(t *test) {
	c, s := t.alone(options{kind: "sternpost", memory: floodMemory, flags: []string{fmt.Sprint("--quota-backend-bytes=", floodQuota)}})
	a := s.admin
	paths := []string{t.deployments(), t.in("configmaps"), t.in("secrets"), t.in("services")}
	var before map[string]string

	t.part("a namespace is deleted", func(p *part) {
		p.startControllers(c, s, filepath.Join(c.dir, "kubeconfig"))
		p.stock(a, shops)
		p.awaitRest(a)
		before = p.essence(a, paths...)

		path := "/api/v1/namespaces/" + t.namespace
		p.expect(p.send(a, "DELETE", path, nil), 200, "DELETE "+path)
		p.awaitEvery(200*time.Millisecond, 2*time.Minute, "it is gone", func() bool { return p.send(a, "GET", path, nil).code == 404 })
	})

	t.part("ten times the quota go into one object, and no write is refused", func(p *part) {
		const secrets = "/api/v1/namespaces/default/secrets"
		p.create(a, secrets, object{"metadata": object{"name": "state"}})
		var longest time.Duration
		value := make([]byte, floodValue)
		for range 10*floodQuota/floodValue + 1 {
			for i := range value {
				value[i] = byte(t.random.Uint32())
			}
			secret := object{"metadata": object{"name": "state"}, "data": object{"state": base64.StdEncoding.EncodeToString(value)}}
			began := time.Now()
			p.put(a, secrets+"/state", secret)
			longest = max(longest, time.Since(began))
		}

		compactions := must(c.store.metric(p.ctx, "sternpost_early_compactions_total"))
		p.holds(compactions > 0 && longest <= floodPause, "%v early compactions, and a write took %v", compactions, longest)
		p.holds(must(s.logged("space exceeded")) == 0, "a write of the apiserver was refused")
		p.sees("the longest write took %.1f s; %v early compactions", longest.Seconds(), compactions)
	})

	t.part("one command brings the namespace back", func(p *part) {
		plan := p.sternpost(c, "undo --deleted --since 1h --yes -n "+t.namespace)
		p.awaitRest(a)
		p.holds(len(before) >= 4*shops && maps.Equal(before, p.essence(a, paths...)), "the objects differ after\n%s", plan)
		p.sees("%d restored", strings.Count(plan, "restore "))
	})
}
