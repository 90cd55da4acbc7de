// The check of `sternpost top`: it names a controller that runs wild within ten seconds.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"
)

// topLimit is the time in which a culprit must be the first row.
const topLimit = 10 * time.Second

func top(t *test) {
	c, s := t.alone(options{kind: "sternpost"})
	a := s.admin
	t.part("a controller that rewrites one custom object is the first row", func(p *part) {
		widgets := "/apis/example.com/v1/namespaces/" + t.namespace + "/widgets"
		p.create(a, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", literal(`{"metadata": {"name": "widgets.example.com"},
			"spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
			"versions": [{"name": "v1", "served": true, "storage": true,
			"schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`))
		p.await(requestLimit, "the definition is served", func() bool { return p.send(a, "GET", widgets, nil).code == 200 })
		p.create(a, widgets, literal(`{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "hot"}}`))
		p.awaitCalm(c)
		defer p.loop(func(ctx context.Context, round int) {
			a.sendAs(ctx, "PATCH", widgets+"/hot", object{"spec": round}, "application/merge-patch+json")
		})()
		key := "/registry/example.com/widgets/" + t.namespace + "/hot"
		p.awaitFirst(c, map[string]string{"": "widgets.example.com", "--by namespace": t.namespace}, key)
		row := objectsAt(p.topTable(c, "--prefix /registry/example.com/"), "rows")[0]
		p.holds(row.number("keys") == 1 && row.number("old_bytes") > 0 && row.number("watchers") > 0, "the row is %v", row)
	})
	t.part("a controller that fills a namespace is the first row", func(p *part) {
		p.create(a, "/api/v1/namespaces", object{"metadata": object{"name": "filled"}})
		p.awaitCalm(c)
		data := object{"data": strings.Repeat("x", 20_000)}
		defer p.loop(func(ctx context.Context, round int) {
			a.send(ctx, "POST", "/api/v1/namespaces/filled/configmaps", configMap(fmt.Sprint("more-", round), data))
		})()
		p.awaitFirst(c, map[string]string{"": "configmaps", "--by namespace": "filled", "--by namespace --sort bytes": "filled"}, "")
	})
	t.part("history --deleted sums the emptied namespace up, and its undo fills it again", func(p *part) {
		const path = "/api/v1/namespaces/filled/configmaps"
		p.awaitCalm(c)
		before := len(p.get(a, path).items())
		p.expect(p.send(a, "DELETE", path, nil), 200, "DELETE "+path)
		told := p.sternpost(c, "history --since 1h --deleted")
		_, undo, found := strings.Cut(told, "\n  sternpost ")
		p.holds(found && strings.HasPrefix(undo, "undo --deleted --since ") && strings.Contains(undo, " -n filled ") && strings.Count(undo, "\n") == 1, "no single undo in\n%s", told)
		p.sternpost(c, undo+" --yes")
		p.await(requestLimit, "all are back", func() bool { return len(p.get(a, path).items()) == before })
		p.sees("%d ConfigMaps", before)
	})
}

// loop calls request 20 times a second, as client-go lets a controller, until the returned function is called.
func (p *part) loop(request func(ctx context.Context, round int)) (stop func()) {
	ctx, cancel := context.WithCancel(p.ctx)
	var group sync.WaitGroup
	group.Go(func() {
		ticks := time.NewTicker(50 * time.Millisecond)
		defer ticks.Stop()
		for round := 0; ctx.Err() == nil; round++ {
			request(p.ctx, round)
			<-ticks.C
		}
	})
	return func() {
		cancel()
		group.Wait()
	}
}

func (p *part) topTable(c *cluster, flags string) (table object) {
	p.must(json.Unmarshal([]byte(p.sternpost(c, "top --once -o json "+flags)), &table), "top %s", flags)
	return table
}

// awaitCalm returns when earlier work has left the rates, so that a first row is the doing of the next controller.
func (p *part) awaitCalm(c *cluster) {
	p.awaitEvery(time.Second, time.Minute, "the writes calm down", func() bool {
		writes, _ := p.topTable(c, "--no-sizes").at("total", "writes_per_second").(float64)
		return writes < 1
	})
}

// awaitFirst expects, within topLimit, a name in the first row of the table of each set of flags, and key as the hottest unless it is empty.
func (p *part) awaitFirst(c *cluster, names map[string]string, key string) {
	began := time.Now()
	for flags, name := range names {
		p.awaitEvery(200*time.Millisecond, topLimit-time.Since(began), name+" leads top "+flags, func() bool {
			table := p.topTable(c, flags)
			rows, hottest := objectsAt(table, "rows"), objectsAt(table, "hottest")
			if len(rows) == 0 || len(hottest) == 0 {
				return false
			}
			writes, _ := rows[0].at("writes_per_second").(float64)
			return rows[0].text("name") == name && writes >= 1 && (key == "" || hottest[0].text("key") == key)
		})
	}
	p.holds(time.Since(began) <= topLimit, "only after %v", time.Since(began))
	p.sees("after %.1f s", time.Since(began).Seconds())
}
