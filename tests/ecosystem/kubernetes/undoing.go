// The check `undo`: a deleted namespace and a deleted definition come back, under a controller-manager.
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// shops is the number of Deployments; each has a ConfigMap, a Secret and a Service.
const shops = 50

func undoing(t *test) {
	// Admission must hear of a restored namespace before a controller hears of its objects, even if it hears late.
	// The Secrets are not encrypted, and must come back after a compaction too.
	c, s := t.livedIn(options{late: "namespaces", flags: keepsSecrets})
	a, n, config := s.admin, " -n "+t.namespace+" ", filepath.Join(c.dir, "kubeconfig")
	kubectl := func(p *part, input, line string) string {
		return p.program(input, "KUBECTL_BINARY", append(strings.Fields(line+n), "--kubeconfig", config, "--cache-dir", c.dir)...)
	}
	var manager *exec.Cmd
	t.part("controllers make the pods", func(p *part) {
		manager = p.startControllers(c, s, config)
		p.stock(a, shops)
		p.awaitRest(a)
	})
	t.part("every stored object decodes to the apiserver's JSON", func(p *part) {
		c.strangers.Lock()
		defer c.strangers.Unlock()
		p.compareAll(c, a, must(c.store.revision(p.ctx)))
	})
	t.part("the objects grow older than the history", func(p *part) { p.endHistory(c) })
	t.part("history names the tools, and undo --changed raises the generation", func(p *part) {
		to := must(c.store.revision(p.ctx))
		kubectl(p, "", "set image deploy/web-0 nginx=nginx:1.27")
		kubectl(p, "", "scale deploy/web-0 --replicas=3")
		told := p.sternpost(c, "history deploy/web-0"+n)
		for _, line := range []string{"by kubectl-set  (generation 2)\n", "containers[nginx].image: nginx:1.25 -> nginx:1.27\n", "by kubectl/scale  (generation 3)\n", "spec.replicas: 1 -> 3\n"} {
			p.holds(strings.Contains(told, line) && strings.Count(told, "  changed by ") == 2, "no %q in\n%s", line, told)
		}
		p.awaitQuiet(c)
		p.sternpost(c, fmt.Sprint("undo deploy/web-0 --changed --yes", n, "--to ", to))
		p.awaitRest(a)
		p.holds(p.get(a, t.deployments()+"/web-0").number("metadata", "generation") == 4, "the generation is not 4")
	})
	t.part("show and kubectl replace put one object back", func(p *part) {
		to, before := must(c.store.revision(p.ctx)), fmt.Sprint(p.get(a, t.in("configmaps/web-1"))["data"])
		kubectl(p, "", `patch cm/web-1 -p {"data":null}`)
		for _, name := range []string{"cm/web-1", "deploy/web-1", "svc/web-1", strings.Fields(kubectl(p, "", "get endpointslices -o name"))[0]} {
			kubectl(p, p.sternpost(c, fmt.Sprint("show -o yaml ", name, n, "--at ", to)), "replace -f -")
		}
		p.holds(fmt.Sprint(p.get(a, t.in("configmaps/web-1"))["data"]) == before, "the data differ")
	})
	t.part("a deleted and compacted namespace comes back, and its pods are made again", func(p *part) {
		replicaSets := strings.TrimSuffix(t.deployments(), "deployments") + "replicasets"
		paths := []string{t.deployments(), replicaSets, t.in("configmaps"), t.in("secrets"), t.in("services")}
		before, to := p.essence(a, paths...), p.awaitQuiet(c)
		kubectl(p, "", "scale deploy/web-2 --replicas=2")
		highest := p.get(a, t.deployments()+"/web-2").number("metadata", "generation")
		kubectl(p, "", "delete ns "+t.namespace)
		time.Sleep(strangerInterval)
		plan := p.sternpost(c, "undo --yes"+n+"--to "+to.Format(time.RFC3339Nano))
		p.awaitRest(a)
		p.awaitQuiet(c)
		p.holds(len(before) >= 5*shops && maps.Equal(before, p.essence(a, paths...)), "the objects differ after\n%s", plan)
		p.holds(p.get(a, t.deployments()+"/web-2").number("metadata", "generation") > highest, "a generation went back")
		p.holds(strings.Contains(plan, " pods: a controller owns them\n"), "the pods are not counted in\n%s", plan)
		p.sees("%d restored", strings.Count(plan, "restore "))
	})
	t.part("undo --deleted restores the namespace without a moment, and not what an owner had removed", func(p *part) {
		replicaSets := strings.TrimSuffix(t.deployments(), "deployments") + "replicasets"
		paths := []string{t.deployments(), replicaSets, t.in("configmaps"), t.in("secrets"), t.in("services")}
		since, sets := must(c.store.revision(p.ctx)), len(p.essence(a, replicaSets))
		kubectl(p, "", `patch deploy/web-4 -p {"spec":{"template":{"metadata":{"labels":{"new":"yes"}}}}}`)
		p.awaitRest(a)
		p.awaitQuiet(c)
		// Without a kubelet no rollout completes, so the controller does not prune the old ReplicaSet itself.
		kubectl(p, "", "delete rs -l app=web-4,!new")
		before := p.essence(a, paths...)
		p.holds(len(p.essence(a, replicaSets)) == sets, "the old ReplicaSet is still there")
		kubectl(p, "", "delete ns "+t.namespace)
		plan := p.sternpost(c, fmt.Sprint("undo --deleted --yes", n, "--since ", since))
		p.awaitRest(a)
		p.awaitQuiet(c)
		p.holds(maps.Equal(before, p.essence(a, paths...)), "the objects differ after\n%s", plan)
		p.holds(strings.Contains(plan, "not deleted with its owner Deployment web-4"), "the old ReplicaSet is not left out in\n%s", plan)
	})
	t.part("a deleted definition comes back with its objects", func(p *part) {
		widgets := "/apis/example.com/v1/namespaces/" + t.namespace + "/widgets"
		p.create(a, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", literal(`{"metadata": {"name": "widgets.example.com"},
			"spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget", "shortNames": ["wd"]},
			"versions": [{"name": "v1", "served": true, "storage": true,
			"schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`))
		served := func() bool { return p.send(a, "GET", widgets, nil).code == 200 }
		p.await(requestLimit, "the definition is served", served)
		for i := range 50 {
			p.create(a, widgets, literal(`{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w%d"}, "spec": %[1]d}`, i))
		}
		before, to := p.essence(a, widgets), must(c.store.revision(p.ctx))
		kubectl(p, "", "delete crd widgets.example.com")
		p.holds(strings.Contains(p.sternpost(c, "history wd/w7"+n), "deleted\nto undo "), "the short name finds no deletion")
		p.sternpost(c, fmt.Sprint("undo crd/widgets.example.com --yes --to ", to))
		p.awaitQuiet(c)
		p.await(requestLimit, "the definition is served again", served)
		p.holds(len(before) == 50 && maps.Equal(before, p.essence(a, widgets)), "the objects differ")
	})
	t.part("a namespace that is stuck terminating comes back by the printed steps", func(p *part) {
		kubectl(p, "", `patch cm/web-3 -p {"metadata":{"finalizers":["example.com/stuck"]}}`)
		to := must(c.store.revision(p.ctx))
		kubectl(p, "", "delete --wait=false ns "+t.namespace)
		kubectl(p, "", "wait --timeout=2m --for=condition=NamespaceFinalizersRemaining ns/"+t.namespace)
		said, exit := p.undo(fmt.Sprint("--endpoints ", c.store.url, n, "--to ", to))
		p.holds(exit == 1 && strings.Contains(said, "a finalizer holds"), "the exit code is %d after\n%s", exit, said)
		p.must(manager.Process.Kill(), "the end of kube-controller-manager")
		_ = manager.Wait()
		p.startControllers(c, s, config)
		_, rest, _ := strings.Cut(said[strings.Index(said, "to finish, restart kube-controller-manager"):], "\n  sternpost ")
		listing, _, _ := strings.Cut(rest, " --endpoints ")
		if _, rest, isMissing := strings.Cut(p.sternpost(c, listing), "\n  sternpost undo "); isMissing {
			rest, _, _ = strings.Cut(rest, "\n")
			said, exit = p.undo(rest)
			p.holds(exit == 0, "the exit code is %d after\n%s", exit, said)
		}
		p.awaitRest(a)
		p.holds(p.get(a, t.in("configmaps/web-3")).text("metadata", "deletionTimestamp") == "", "it is still terminating")
	})
}

func (t *test) deployments() string {
	return "/apis/apps/v1/namespaces/" + t.namespace + "/deployments"
}

func literal(format string, args ...any) (o object) {
	must(0, json.Unmarshal(fmt.Appendf(nil, format, args...), &o))
	return o
}

// writeKubeconfig writes a file with which kubectl and controllers call the apiserver as its admin.
func (p *part) writeKubeconfig(c *cluster, s *apiserver, config string) {
	pki := c.world.pki
	p.must(os.WriteFile(config, fmt.Appendf(nil, `{"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
		"clusters": [{"name": "c", "cluster": {"server": %q, "certificate-authority": %q}}],
		"users": [{"name": "c", "user": {"client-certificate": %q, "client-key": %q}}]}`,
		s.admin.base, pki.path("ca.crt"), pki.path("admin.crt"), pki.path("admin.key")), 0o600), "the kubeconfig")
}

// startControllers runs the kube-controller-manager that lies beside the apiserver, until the check ends.
func (p *part) startControllers(c *cluster, s *apiserver, config string, flags ...string) *exec.Cmd {
	p.writeKubeconfig(c, s, config)
	cmd := exec.CommandContext(p.ctx, filepath.Join(filepath.Dir(os.Getenv("APISERVER_BINARY")), "kube-controller-manager"),
		"--kubeconfig="+config, "--secure-port=0", "--leader-elect=false", "--kube-api-qps=200", "--flex-volume-plugin-dir="+filepath.Join(c.dir, "flex"))
	cmd.Args = append(cmd.Args, flags...)
	cmd.Stderr, cmd.SysProcAttr = must(os.Create(filepath.Join(c.dir, "controllers.log"))), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p.must(cmd.Start(), "kube-controller-manager, which conda-forge has for 1.34")
	return cmd
}

func (p *part) stock(a *api, count int) {
	for i := range count {
		named := func(rest string) object {
			return literal("%s", strings.ReplaceAll(`{"metadata": {"name": "NAME"}, `+rest+`}`, "NAME", fmt.Sprint("web-", i)))
		}
		p.create(a, p.t.in("configmaps"), named(`"data": {"on": "no", "time": "1:30", "text": "a: b\n  # c\n", "evil": "\u001b[2J\n---\n\u0085"}`))
		p.create(a, p.t.in("secrets"), named(`"data": {"key": "AP8="}`))
		p.create(a, p.t.in("services"), named(`"spec": {"selector": {"app": "NAME"}, "ports": [{"port": 80, "targetPort": "http"}]}`))
		p.create(a, p.t.deployments(), named(`"spec": {"strategy": {"type": "Recreate"}, "selector": {"matchLabels": {"app": "NAME"}}, "template": {
			"metadata": {"labels": {"app": "NAME"}}, "spec": {"automountServiceAccountToken": false, "volumes": [{"name": "v", "configMap": {"name": "NAME"}}],
			"containers": [{"name": "nginx", "image": "nginx:1.25", "resources": {"limits": {"cpu": "100m"}}, "livenessProbe": {"httpGet": {"port": 80}}}]}}}`))
	}
}

// essence is the uid and the content of each object.
func (p *part) essence(a *api, paths ...string) map[string]string {
	all := map[string]string{}
	for _, path := range paths {
		for _, o := range p.get(a, path).items() {
			all[o.text("metadata", "uid")] = fmt.Sprint(o.name(), o["spec"], o["data"])
		}
	}
	return all
}

// awaitRest returns when each Deployment has its pod and its controller has seen its generation.
func (p *part) awaitRest(a *api) {
	p.awaitEvery(200*time.Millisecond, 2*time.Minute, "the controllers are at rest", func() bool {
		lags := func(o object) bool {
			return o.number("status", "observedGeneration") != o.number("metadata", "generation")
		}
		return !slices.ContainsFunc(p.get(a, p.t.deployments()).items(), lags) && len(p.get(a, p.t.in("pods")).items()) == shops
	})
}

// awaitQuiet returns when nothing was written for two seconds.
func (p *part) awaitQuiet(c *cluster) time.Time {
	var last int64
	p.awaitEvery(2*time.Second, time.Minute, "the writes end", func() bool {
		before := last
		last = must(c.store.revision(p.ctx))
		return last == before
	})
	return time.Now()
}
