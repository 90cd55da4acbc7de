// The check `undo-encrypted-owners`: encrypted workloads that custom resources own stay after an undo, or the undo's advice brings them back.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"strings"
	"time"
)

var knownFaults = flag.Bool("known-faults", false, "also demand what is known to fail")

const (
	encryptedRounds = 2
	appsPath        = "/apis/apps/v1/namespaces/%s/%s"
)

func encryptedWorkloads(t *test) {
	s, m := controlledScene(t, options{}, encryptionFlags(t, "*.*")...)
	var before map[string]string
	t.part("custom resources own Deployments and DaemonSets", func(p *part) {
		before = s.buildOwned(p, m, "deployments", "daemonsets")
	})
	for round := 0; round < encryptedRounds && t.failed == 0; round++ {
		t.part(fmt.Sprintf("round %d: they stay after the undo, with their rollouts", round+1), func(p *part) {
			said := s.deleteOwnersAndUndo(p, m)
			p.holds(strings.Contains(said, "not overwritten within"), "the undo has not held:\n%s", said)
			s.awaitOwned(p, m, before, said)
			p.sees("%d rollouts made again", strings.Count(said, "\nskipped "))
		})
	}

	m = &mishap{namespace: t.namespace + "-sets"}
	t.part("custom resources own StatefulSets", func(p *part) {
		p.create(s.a, "/api/v1/namespaces", literal(`{"metadata": {"name": %q}}`, m.namespace))
		before = s.buildOwned(p, m, "statefulsets")
	})
	for round := 0; round < encryptedRounds && t.failed == 0; round++ {
		t.part(fmt.Sprintf("round %d: they stay, or the undo says so and its advice works", round+1), func(p *part) {
			said := s.deleteOwnersAndUndo(p, m)
			if !strings.Contains(said, "not overwritten within") {
				p.holds(!*knownFaults, "known fault: the garbage collector deletes encrypted StatefulSets again:\n%s", said)
				s.followAdvice(p, m, said)
			}
			s.awaitOwned(p, m, before, said)
			p.sees("%d keys not held", strings.Count(said, "\nnot held "))
		})
	}
}

// ownedState has the owners and the uid of each custom resource and workload. A rollout that is made again has another uid.
func (s *scene) ownedState(p *part, m *mishap) map[string]string {
	all := map[string]string{}
	for _, o := range p.get(s.a, fmt.Sprintf(comparedTypes["example.com/widgets"], m.namespace)).items() {
		all["widgets/"+o.name()] = o.text("metadata", "uid")
	}
	for _, folder := range []string{"deployments", "daemonsets", "statefulsets"} {
		for _, o := range p.get(s.a, fmt.Sprintf(appsPath, m.namespace, folder)).items() {
			all[folder+"/"+o.name()] = fmt.Sprint(o.text("metadata", "uid"), o.at("metadata", "ownerReferences"), o["spec"])
		}
	}
	for _, folder := range []string{"replicasets", "controllerrevisions"} {
		for _, o := range p.get(s.a, fmt.Sprintf(appsPath, m.namespace, folder)).items() {
			all[folder+"/"+o.name()] = fmt.Sprint(o.at("metadata", "ownerReferences"), o.at("spec", "template"), o["data"])
		}
	}
	return all
}

// buildOwned gives each custom resource a workload of each type, with two rollouts. It returns the state.
func (s *scene) buildOwned(p *part, m *mishap, folders ...string) map[string]string {
	for i := range owners {
		owner := s.add(p, m, "example.com/widgets", fmt.Sprint("w", i), "", `, "apiVersion": "example.com/v1", "kind": "Widget", "spec": 1`)
		for _, folder := range folders {
			name := fmt.Sprint(folder, i)
			workload := literal(`{"metadata": {"name": %q %s} %s}`, name, ownedBy(owner), deploymentSpec(name))
			p.create(s.a, fmt.Sprintf(appsPath, m.namespace, folder), workload)
		}
	}
	await := func(rollouts int) {
		p.awaitEvery(500*time.Millisecond, 2*time.Minute, "the workloads have their rollouts", func() bool {
			return len(s.ownedState(p, m)) == owners*(1+len(folders)*(1+rollouts))
		})
	}

	await(1)
	s.kubectl(p, m, "set image "+strings.Join(folders, ",")+" --all app=app:2")
	await(2)
	p.awaitQuiet(s.c)
	p.endHistory(s.c)
	return s.ownedState(p, m)
}

func (s *scene) awaitOwned(p *part, m *mishap, before map[string]string, said string) {
	p.awaitQuiet(s.c)
	p.awaitEvery(500*time.Millisecond, requestLimit, "the objects are as before, after\n"+said, func() bool {
		return maps.Equal(before, s.ownedState(p, m))
	})
}

// deleteOwnersAndUndo returns the undo's output. Its exit code is 1 even if it holds, because it withholds opaque pods.
func (s *scene) deleteOwnersAndUndo(p *part, m *mishap) string {
	since := must(s.c.store.revision(p.ctx))
	s.kubectl(p, m, "delete widgets --all")
	p.awaitEvery(500*time.Millisecond, 2*time.Minute, "all is collected", func() bool {
		return len(s.ownedState(p, m))+len(p.get(s.a, "/api/v1/namespaces/"+m.namespace+"/pods").items()) == 0
	})

	said, exit := p.undo(fmt.Sprintf("--deleted --since %d -n %s --endpoints %s", since, m.namespace, s.c.store.url))
	isReported := exit == 1 && strings.Contains(said, "the undo has not held for ")
	p.holds(isReported || strings.Contains(said, "not overwritten within"), "no verdict, and the exit code is %d:\n%s", exit, said)
	return said
}

// followAdvice restarts the controller manager, and runs the commands that a failed undo has printed.
func (s *scene) followAdvice(p *part, m *mishap, said string) {
	p.holds(strings.Contains(said, "to try again, restart kube-controller-manager"), "other advice:\n%s", said)
	s.restartControllers(p)
	// Without a running collector, everything would stay.
	s.add(p, m, "configmaps", "orphan", `, "ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "gone"}]`, "")
	p.awaitEvery(500*time.Millisecond, 2*time.Minute, "the garbage collector runs", func() bool {
		return len(p.get(s.a, fmt.Sprintf(comparedTypes["configmaps"], m.namespace)+"?fieldSelector=metadata.name%3Dorphan").items()) == 0
	})

	for line := range strings.Lines(said) {
		if words, isAdvice := strings.CutPrefix(line, "  sternpost undo "); isAdvice {
			answer, exit := p.undo(words + " --no-wait")
			// A restored workload's controller makes the current rollout again.
			isMadeAgain := strings.Contains(words, "controllerrevisions/") &&
				(strings.Contains(answer, "nothing to undo") || strings.Contains(answer, " has changed since the plan"))
			p.holds(exit == 0 || isMadeAgain, "the exit code is %d after\n%s%s", exit, line, answer)
		}
	}
}

// undo returns all the output of `sternpost undo --yes`, and its exit code.
func (p *part) undo(words string) (string, int) {
	command := exec.CommandContext(p.ctx, os.Getenv("STERNPOST_BINARY"), strings.Fields("undo --yes "+words)...)
	command.Env = append(os.Environ(), p.t.env...)
	said, _ := command.CombinedOutput()
	return string(said), command.ProcessState.ExitCode()
}
