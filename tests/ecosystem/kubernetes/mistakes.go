// The checks `undo-edits` and `undo-owners`: the undo that a hurried user runs holds under all controllers, round after round.
package main

import (
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// rounds is how often each mistake is made. The garbage collector's race showed in most rounds with eight owners.
const (
	rounds = 10
	owners = 8
)

// controlledScene is a lived-in cluster whose controllers run, with the check's namespace. The flags are the apiserver's.
func controlledScene(t *test, o options, flags ...string) (*scene, *mishap) {
	c, server := t.livedIn(o, flags...)
	s := &scene{c: c, a: server.admin, config: filepath.Join(c.dir, "kubeconfig")}
	var manager *exec.Cmd
	s.restartControllers = func(p *part) {
		if manager != nil {
			p.must(manager.Process.Kill(), "the end of kube-controller-manager")
			_ = manager.Wait()
		}
		manager = p.startControllers(c, server, s.config, "--kube-api-burst=400")
	}
	t.part("the definition is served, and the controllers start", func(p *part) {
		s.defineWidgets(p)
		s.restartControllers(p)
	})
	return s, &mishap{namespace: t.namespace}
}

func (s *scene) kubectl(p *part, m *mishap, line string) {
	p.program("", "KUBECTL_BINARY", append(strings.Fields(line), "-n", m.namespace, "--kubeconfig", s.config, "--cache-dir", s.c.dir)...)
}

// awaitRollouts returns when the controller has seen the generation of each Deployment.
func (s *scene) awaitRollouts(p *part) {
	p.awaitEvery(200*time.Millisecond, 2*time.Minute, "the Deployments are rolled out", func() bool {
		return !slices.ContainsFunc(p.get(s.a, p.t.deployments()).items(), func(o object) bool {
			return o.number("status", "observedGeneration") != o.number("metadata", "generation") || o.number("status", "replicas") < 1
		})
	})
}

func badEdits(t *test) {
	s, m := controlledScene(t, options{})
	edits := []string{"set image deploy/web app=app:broken", "set env deploy/web MODE=broken", "scale deploy/web --replicas=3",
		"label deploy/web tier=broken", "set resources deploy/web --limits=memory=1Mi"}
	content := func(p *part) string {
		o := p.get(s.a, t.deployments()+"/web")
		return fmt.Sprint(o.at("metadata", "labels"), o["spec"])
	}
	t.part("the Deployment is made", func(p *part) {
		s.startNoise(p, m.namespace)
		s.add(p, m, "deployments", "web", "", deploymentSpec("web"))
		s.awaitRollouts(p)
		p.endHistory(s.c)
	})

	for round := 0; round < rounds && t.failed == 0; round++ {
		edit := edits[round%len(edits)]
		t.part(fmt.Sprintf("round %d: the command of history undoes `%s`", round+1, edit), func(p *part) {
			good := content(p)
			s.kubectl(p, m, edit)
			s.awaitRollouts(p)
			p.holds(content(p) != good, "the edit has changed nothing")

			told := p.sternpost(s.c, "history deploy/web -n "+m.namespace)
			_, revision, _ := strings.Cut(told, "\nto undo revision ")
			revision, _, _ = strings.Cut(revision, ":")
			undo := fmt.Sprintf("undo %s..%[1]s -n %s deploy/web", revision, m.namespace)
			p.holds(strings.HasSuffix(told, "  sternpost "+undo+" --endpoints "+s.c.store.url+"\n"), "another end:\n%s", told)
			p.holds(!strings.Contains(told, " status."), "the status is shown:\n%s", told)

			plan := p.sternpost(s.c, undo+" --yes")
			s.awaitRollouts(p)
			p.holds(content(p) == good, "the Deployment is %s after\n%s", content(p), plan)
		})
	}
}

func ownedDeployments(t *test) {
	s, m := controlledScene(t, options{})
	// With their owners: a Deployment that has lost its owner would stay too.
	state := func(p *part) map[string]string {
		all := map[string]string{}
		for _, folder := range []string{"example.com/widgets", "deployments", "replicasets"} {
			for _, o := range p.get(s.a, fmt.Sprintf(comparedTypes[folder], m.namespace)).items() {
				all[folder+"/"+o.name()] = fmt.Sprint(o.text("metadata", "uid"), o.at("metadata", "ownerReferences"), o["spec"])
			}
		}
		return all
	}
	var before map[string]string
	t.part("custom resources own Deployments", func(p *part) {
		for i := range owners {
			name := fmt.Sprint("w", i)
			owner := s.add(p, m, "example.com/widgets", name, "", `, "apiVersion": "example.com/v1", "kind": "Widget", "spec": 1`)
			s.add(p, m, "deployments", name, ownedBy(owner), deploymentSpec(name))
		}
		s.awaitRollouts(p)
		p.endHistory(s.c)
		before = state(p)
		p.holds(len(before) == 3*owners, "there are %d objects", len(before))
	})

	for round := 0; round < rounds && t.failed == 0; round++ {
		deletion, undo := "delete widgets --all", fmt.Sprint("--deleted --since ", must(s.c.store.revision(t.ctx)))
		if round%5 == 4 {
			deletion, undo = "delete ns "+m.namespace, ""
		}
		t.part(fmt.Sprintf("round %d: all objects stay after the undo of `%s`", round+1, deletion), func(p *part) {
			s.kubectl(p, m, deletion)
			p.awaitEvery(200*time.Millisecond, 2*time.Minute, "all is collected", func() bool {
				return len(state(p))+len(p.get(s.a, t.in("pods")).items()) == 0
			})

			plan := p.sternpost(s.c, "undo --yes -n "+m.namespace+" "+undo)
			// The restored status counts pods that are gone.
			p.awaitEvery(200*time.Millisecond, requestLimit, "each Deployment has its pod", func() bool {
				return len(p.get(s.a, t.in("pods")).items()) == owners
			})
			s.awaitRollouts(p)
			p.holds(maps.Equal(before, state(p)), "the objects differ after\n%s", plan)
		})
	}
}
