// The check `undo-helm`: amid the noise of add-ons, the command below a batch of `history` undoes all of it, and leaves the work of others alone.
package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// batchPause is the least difference of two printed times between which a batch may end.
const batchPause = 2 * time.Second

// listedChange is a row of `history`, with the arguments of the undo below its batch.
type listedChange struct {
	time     time.Time
	revision int64
	text     string
	undo     string
}

// listedChanges gives the rows after a revision that have this text, oldest first.
func listedChanges(told string, since int64, text string) []listedChange {
	var changes []listedChange
	for _, batch := range regexp.MustCompile(`((?s:.*?))\n  sternpost undo (.*)`).FindAllStringSubmatch(told, -1) {
		for _, row := range regexp.MustCompile(`(?m)^(\d\d:\d\d:\d\d) +rev (\d+) (.*)`).FindAllStringSubmatch(batch[1], -1) {
			change := listedChange{must(time.Parse(time.TimeOnly, row[1])), must(strconv.ParseInt(row[2], 10, 64)), row[3], batch[2]}
			if change.revision > since && strings.Contains(change.text, text) {
				changes = append(changes, change)
			}
		}
	}
	return changes
}

// pausedSince is true if the time between two changes may end a batch. The rows have no date, and midnight may lie between them.
func (c listedChange) pausedSince(earlier listedChange) bool {
	const day = 24 * time.Hour
	return (c.time.Sub(earlier.time)+day)%day >= batchPause
}

func badBatches(t *test) {
	s, m := controlledScene(t, options{flags: keepsSecrets})
	t.part("add-ons begin to write", func(p *part) {
		p.create(s.a, "/api/v1/namespaces", literal(`{"metadata": {"name": "release"}}`))
		s.startNoise(p, m.namespace, "release")
	})
	history := func(p *part, namespace string) string {
		p.awaitQuiet(s.c)
		told := p.sternpost(s.c, "history -n "+namespace)
		// The heading names the folders whose history is skipped.
		_, rows, _ := strings.Cut(told, "\nhidden: ")
		for _, noise := range []string{"/pods/", "/replicasets/", "/events/", "/endpoint", " status.", "/podlinks/"} {
			p.holds(rows != "" && !strings.Contains(rows, noise), "%s is listed:\n%s", noise, told)
		}
		p.holds(strings.Count(told, "/noise  changed") == 1 && strings.Contains(told, "folded: "), "the add-on is not folded into its last change:\n%s", told)
		return told
	}
	// undoOf gives the arguments below the newest batch that has this text.
	undoOf := func(p *part, namespace, text string) string {
		told := history(p, namespace)
		batches := regexp.MustCompile(regexp.QuoteMeta(text)+`(?s:.*?)\n  sternpost undo (.*)`).FindAllStringSubmatch(told, -1)
		p.holds(len(batches) > 0, "no batch has %q:\n%s", text, told)
		return batches[len(batches)-1][1]
	}
	// undosOf gives the arguments of each batch of one command, newest first. Only a pause, as on a busy machine, may split it.
	undosOf := func(p *part, since int64, text string) []string {
		told := history(p, m.namespace)
		changes := listedChanges(told, since, text)
		p.holds(len(changes) > 0, "no batch has %q:\n%s", text, told)

		undos := []string{changes[0].undo}
		for nth, change := range changes[1:] {
			if earlier := changes[nth]; change.undo != earlier.undo {
				p.holds(change.pausedSince(earlier), "a batch ends at revision %d without a pause:\n%s", earlier.revision, told)
				undos = append(undos, change.undo)
			}
		}
		slices.Reverse(undos)
		return undos
	}
	undo := func(p *part, words string) {
		said, exit := p.undo(words)
		p.holds(exit == 0, "undo %s:\n%s", words, said)
	}
	state := func(p *part, m *mishap) map[string]string {
		all := s.state(p, m)
		maps.DeleteFunc(all, func(key, _ string) bool { return strings.Contains(key, "/replicasets/") })
		return all
	}
	apply := func(p *part, flags, version string, names ...string) {
		manifest := `{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}` + strings.Replace(deploymentSpec("web"), "app:1", "app:"+version, 1) + "}"
		for _, name := range names {
			manifest += fmt.Sprintf(`{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": %q}, "data": {"v": %q}}
				{"apiVersion": "v1", "kind": "Service", "metadata": {"name": %[1]q}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": %[2]s}]}}`, name, version)
		}
		_, err := s.shell(p, "echo '"+manifest+"' | kubectl apply --validate=false -f -", flags+" -n "+m.namespace)
		p.must(err, "kubectl apply")
		s.awaitRollouts(p)
	}

	t.part("an autoscaler's replicas stay, and server-side apply still owns its fields", func(p *part) {
		apply(p, "--server-side", "1", "a")
		s.kubectl(p, m, "set image deploy/web app=app:broken")
		s.kubectl(p, m, "autoscale deploy/web --min=3 --max=9")
		web := func() object { return p.get(s.a, t.deployments()+"/web") }
		p.awaitEvery(time.Second, time.Minute, "the autoscaler acts", func() bool { return web().number("spec", "replicas") == 3 })
		s.kubectl(p, m, "delete hpa web")

		plan := p.sternpost(s.c, "undo --yes deploy/web -n "+m.namespace)
		p.holds(web().number("spec", "replicas") == 3 && !strings.Contains(fmt.Sprint(web()["spec"]), "broken"), "another Deployment after\n%s", plan)
		apply(p, "--server-side", "2", "a")
		told := p.sternpost(s.c, "history deploy/web -n "+m.namespace)
		p.holds(strings.Count(told, "changed by sternpost-undo") == 1, "the undo is not shown once:\n%s", told)
	})

	for round, how := range []string{"the undo", "its kubectl commands"} {
		t.part("a bad apply goes back by "+how, func(p *part) {
			const byApply = "by kubectl-client-side-apply"
			start := must(s.c.store.revision(p.ctx))
			apply(p, "", fmt.Sprint(3+round), "a", "b")
			// A repeated key parts two applies. The last batch of a split one lacks the Deployment, so it needs a pause.
			made := listedChanges(p.sternpost(s.c, "history -n "+m.namespace), start, byApply)
			if len(made) > 0 && made[0].undo != made[len(made)-1].undo {
				time.Sleep(batchPause + time.Second)
			}

			good, since := state(p, m), must(s.c.store.revision(p.ctx))
			apply(p, "", "9", "a", "b", "c")
			undos := undosOf(p, since, byApply)
			s.kubectl(p, m, "annotate --overwrite cm/a theirs="+fmt.Sprint(round))

			for _, words := range undos {
				if round == 0 {
					undo(p, words)
				} else {
					_, err := s.shell(p, p.program("", "STERNPOST_BINARY", strings.Fields("undo -o patch "+words)...), "")
					p.must(err, "the commands")
				}
			}
			p.holds(maps.Equal(good, state(p, m)), "the objects differ after undo %q:\n%s", undos, p.sternpost(s.c, "history -n "+m.namespace))
			p.holds(p.get(s.a, t.in("configmaps/a")).text("metadata", "annotations", "theirs") == fmt.Sprint(round), "a later edit is lost")
		})
	}

	t.part("a deleted namespace returns by its revisions", func(p *part) {
		// Without a kubelet the rollout is stuck, and its controller scales the new ReplicaSet up whenever it misses an old
		// one: during the deletion, or before its cache has them all again. A finished rollout leaves it nothing to scale.
		s.kubectl(p, m, `patch deploy/web -p {"spec":{"strategy":{"rollingUpdate":{"maxUnavailable":"100%"}}}}`)
		p.awaitEvery(200*time.Millisecond, time.Minute, "the rollout ends", func() bool {
			web := p.get(s.a, t.deployments()+"/web")
			wanted := web.number("spec", "replicas")
			return web.number("status", "updatedReplicas") == wanted && web.number("status", "replicas") == wanted
		})

		p.awaitQuiet(s.c)
		good, first := s.state(p, m), must(s.c.store.revision(p.ctx))+1
		s.kubectl(p, m, "delete ns "+m.namespace)
		plan := p.sternpost(s.c, fmt.Sprintf("undo --yes %d..%d -n %s", first, must(s.c.store.revision(p.ctx)), m.namespace))
		differences := p.sternpost(s.c, fmt.Sprintf("diff --skip-status --from %d -n %s", first-1, m.namespace))
		p.holds(maps.Equal(good, s.state(p, m)), "the objects differ after\n%s%s", plan, differences)
	})

	t.part("the undo of a namespace in mid-deletion waits, and the pods run again", func(p *part) {
		p.awaitQuiet(s.c)
		good := state(p, m)
		s.kubectl(p, m, "delete --wait=false ns "+m.namespace)
		said, exit := p.undo("ns/" + m.namespace + " --endpoints " + s.c.store.url)
		p.holds(exit == 0 && strings.Contains(said, "waiting for the deletion"), "the exit code is %d after\n%s", exit, said)
		p.await(time.Minute, "the pods run again", func() bool { return len(p.get(s.a, t.in("pods")).items()) > 0 })
		p.holds(maps.Equal(good, state(p, m)), "the objects differ after\n%s", said)
	})

	t.part("a deleted definition and ClusterRole return with the namespace's objects, without the APIService", func(p *part) {
		role := "/apis/rbac.authorization.k8s.io/v1/clusterroles"
		p.create(s.a, role, literal(`{"metadata": {"name": "operator"}}`))
		s.add(p, m, "example.com/widgets", "w", "", `, "apiVersion": "example.com/v1", "kind": "Widget", "spec": 1`)
		s.kubectl(p, m, "label cm/a a=b")
		good, since := state(p, m), must(s.c.store.revision(p.ctx))
		s.kubectl(p, m, "delete crd/widgets.example.com clusterrole/operator cm/b")

		// After a pause, only `-A` is sure to list the ClusterRole.
		roleKey, mapKey := "/clusterroles/operator", "/configmaps/"+m.namespace+"/b"
		all := p.sternpost(s.c, fmt.Sprintf("history -A --since %d", since))
		ofRole, ofMap := listedChanges(all, since, roleKey+"  deleted"), listedChanges(all, since, mapKey+"  deleted")
		hasPaused := len(ofRole) == 1 && len(ofMap) == 1 && ofMap[0].pausedSince(ofRole[0])

		words := ""
		for _, key := range []string{mapKey, roleKey, "/widgets.example.com"} {
			if key == roleKey && hasPaused {
				words = ofRole[0].undo
			} else {
				words = undoOf(p, m.namespace, key+"  deleted")
			}
			undo(p, words)
		}
		p.await(requestLimit, "all objects are back after undo "+words, func() bool { return maps.Equal(good, state(p, m)) })
		p.expect(p.send(s.a, "GET", role+"/operator", nil), 200, "the ClusterRole after undo "+words)
	})

	t.part("Helm is consistent after the undo of the same bad upgrade, twice", func(p *part) {
		release := &mishap{namespace: "release"}
		s.buildRelease(p, release)
		p.awaitQuiet(s.c)
		good := state(p, release)
		renamed := `{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "other"}` + deploymentSpec("other") + "}"
		p.must(os.WriteFile(filepath.Join(s.c.dir, "chart/templates/web.yaml"), []byte(renamed), 0o600), "the chart")

		for range 2 {
			s.helm(p, "upgrade web CHART --set colour=broken")
			undo(p, undoOf(p, "release", "by helm"))
			p.holds(maps.Equal(good, state(p, release)), "the objects differ:\n%s", p.sternpost(s.c, "history -n release"))
			p.holds(strings.Count(s.helm(p, "history web"), "deployed") == 1 && strings.Contains(s.helm(p, "get values web"), "blue"), "Helm disagrees")
		}
		p.holds(strings.Contains(s.helm(p, "upgrade web CHART --reuse-values"), "REVISION: 3"), "another revision")
	})
}
