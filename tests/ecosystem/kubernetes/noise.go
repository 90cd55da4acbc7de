// What the add-ons of a real cluster write all the time, so that no undo is tested only in silence.
package main

import (
	"fmt"
	"time"
)

// noiseInterval leaves pauses in which awaitQuiet can return.
const noiseInterval = 3 * time.Second

// startNoise imitates two add-ons in some namespaces until the check ends. As under Cilium, each pod gets an object that it
// owns without controlling it. As under the cluster autoscaler, a ConfigMap changes every few seconds.
func (s *scene) startNoise(p *part, namespaces ...string) {
	p.create(s.a, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", literal(`{"metadata": {"name": "podlinks.noise.example.com"},
		"spec": {"group": "noise.example.com", "scope": "Namespaced", "names": {"plural": "podlinks", "kind": "PodLink"},
		"versions": [{"name": "v1", "served": true, "storage": true,
		"schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`))

	// The add-ons have run before the first mistake.
	const earlierRounds = 5
	for round := range earlierRounds {
		s.makeNoise(p.t, namespaces, round)
	}
	go func() {
		ticks := time.NewTicker(noiseInterval)
		defer ticks.Stop()
		for round := earlierRounds; p.t.ctx.Err() == nil; round++ {
			<-ticks.C
			s.makeNoise(p.t, namespaces, round)
		}
	}()
}

// makeNoise ignores refusals: an object may exist already, and a namespace may be gone.
func (s *scene) makeNoise(t *test, namespaces []string, round int) {
	for _, namespace := range namespaces {
		core := "/api/v1/namespaces/" + namespace
		status := literal(`{"metadata": {"name": "noise"}, "data": {"round": "%d"}}`, round)
		if round == 0 {
			_, _ = s.a.send(t.ctx, "POST", core+"/configmaps?fieldManager=status-writer", status)
		} else {
			_, _ = s.a.sendAs(t.ctx, "PATCH", core+"/configmaps/noise?fieldManager=status-writer", status, "application/merge-patch+json")
		}

		pods, err := s.a.send(t.ctx, "GET", core+"/pods", nil)
		if err != nil {
			continue
		}
		for _, pod := range pods.body.items() {
			link := literal(`{"apiVersion": "noise.example.com/v1", "kind": "PodLink", "status": "ready", "metadata": {"name": %q,
				"ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": %[1]q, "uid": %q}]}}`, pod.name(), pod.text("metadata", "uid"))
			_, _ = s.a.send(t.ctx, "POST", fmt.Sprintf("/apis/noise.example.com/v1/namespaces/%s/podlinks?fieldManager=network-agent", namespace), link)
		}
	}
}
