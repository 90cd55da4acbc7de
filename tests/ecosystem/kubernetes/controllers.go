// The checks `undo-controllers`, `undo-secrets` and `undo-all-encrypted`:
// under all controllers and with each setting of encryption, an undo holds or names what does not.
package main

import (
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// settleTime is how long the controllers get to take an undo back before the cluster is compared.
const settleTime = time.Minute

// mishap is one deletion, in a namespace of its own.
type mishap struct {
	name, namespace string
	build           func(p *part, m *mishap)
	deletion        func(p *part, m *mishap)
	undo            string // the keys of the undo

	before map[string]string
	exit   int
	said   string
}

// scene is a cluster with controllers, and the programs that call it.
type scene struct {
	c      *cluster
	a      *api
	config string
	// restartControllers is set by controlledScene.
	restartControllers func(p *part)
}

// comparedTypes are the objects that must return, by their folders in the registry.
var comparedTypes = map[string]string{
	"configmaps": "/api/v1/namespaces/%s/configmaps", "secrets": "/api/v1/namespaces/%s/secrets",
	"serviceaccounts": "/api/v1/namespaces/%s/serviceaccounts", "services/specs": "/api/v1/namespaces/%s/services",
	"persistentvolumeclaims": "/api/v1/namespaces/%s/persistentvolumeclaims",
	"deployments":            "/apis/apps/v1/namespaces/%s/deployments", "replicasets": "/apis/apps/v1/namespaces/%s/replicasets",
	"example.com/widgets": "/apis/example.com/v1/namespaces/%s/widgets",
}

// underControllers gives the check for a cluster that encrypts these resources; "" encrypts none.
func underControllers(encrypted string) func(t *test) {
	return func(t *test) {
		var o options
		if encrypted == "" {
			o.flags = keepsSecrets
		}
		c, server := t.livedIn(o, encryptionFlags(t, encrypted)...)
		s := &scene{c: c, a: server.admin, config: filepath.Join(c.dir, "kubeconfig")}
		mishaps := s.mishaps()
		t.part("the objects are made", func(p *part) {
			p.startControllers(c, server, s.config, "--service-account-private-key-file="+c.world.pki.path("accounts.key"))
			for _, m := range mishaps {
				p.create(s.a, "/api/v1/namespaces", literal(`{"metadata": {"name": %q}}`, m.namespace))
				m.build(p, m)
			}
			p.await(time.Minute, "the token is issued", func() bool {
				return p.get(s.a, "/api/v1/namespaces/shop/secrets/robot-token").text("data", "token") != ""
			})
			p.awaitQuiet(c)
			p.awaitQuiet(c)
			p.endHistory(c)
		})
		if t.failed > 0 {
			return
		}

		for _, m := range mishaps {
			t.part(m.name+" is deleted, and the undo runs", func(p *part) { s.deleteAndUndo(p, m) })
		}
		time.Sleep(settleTime)
		for _, m := range mishaps {
			t.part(m.name+" is as before, or the undo has named the difference", func(p *part) {
				s.judge(p, m)
				p.holds(encrypted != "" || m.exit == 0, "an undo without encryption fails:\n%s", m.said)
			})
		}
		t.part("Helm upgrades the release", func(p *part) {
			p.holds(strings.Contains(s.helm(p, "upgrade web CHART --reuse-values"), "REVISION: 3"), "another revision")
		})
	}
}

func encryptionFlags(t *test, resources string) []string {
	if resources == "" {
		return nil
	}

	file := filepath.Join(t.world.dir, "encryption-"+t.name+".json")
	must(0, os.WriteFile(file, fmt.Appendf(nil, `{"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
		"resources": [{"resources": [%q], "providers": [{"aescbc": {"keys": [{"name": "one", "secret": %q}]}}]}]}`,
		resources, base64.StdEncoding.EncodeToString(make([]byte, 32))), 0o600))
	return []string{"--encryption-provider-config=" + file}
}

func (s *scene) mishaps() []*mishap {
	byKubectl := func(line string) func(p *part, m *mishap) {
		return func(p *part, m *mishap) { s.kubectl(p, m, line) }
	}
	uninstall := func(p *part, _ *mishap) { s.helm(p, "uninstall web") }

	return []*mishap{
		{name: "a namespace of 300 objects", namespace: "shop", build: s.buildShop, deletion: byKubectl("delete ns shop"), undo: "-n shop"},
		{name: "a Helm release", namespace: "release", build: s.buildRelease, deletion: uninstall, undo: "-n release"},
		{name: "a definition with its objects", namespace: "custom", build: s.buildWidgets,
			deletion: byKubectl("delete crd widgets.example.com"), undo: "crd/widgets.example.com"},
		{name: "a workload in the foreground", namespace: "work", build: s.buildWorkload,
			deletion: byKubectl("delete deploy web --cascade=foreground"), undo: "-n work deploy/web"},
	}
}

func (s *scene) add(p *part, m *mishap, folder, name, metadata, rest string) object {
	path := fmt.Sprintf(comparedTypes[folder], m.namespace)
	p.create(s.a, path, literal(`{"metadata": {"name": %q %s} %s}`, name, metadata, rest))
	return p.get(s.a, path+"/"+name)
}

func ownedBy(owner object) string {
	return fmt.Sprintf(`, "ownerReferences": [{"apiVersion": %q, "kind": %q, "name": %q, "uid": %q, "blockOwnerDeletion": true}]`,
		owner.text("apiVersion"), owner.text("kind"), owner.name(), owner.text("metadata", "uid"))
}

const (
	secretData = `, "stringData": {"password": "p"}`
	claimSpec  = `, "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "", "resources": {"requests": {"storage": "1Gi"}}}`
)

func deploymentSpec(name string) string {
	return fmt.Sprintf(`, "spec": {"selector": {"matchLabels": {"app": %q}}, "template": {"metadata": {"labels": {"app": %[1]q}},
		"spec": {"containers": [{"name": "app", "image": "app:1"}]}}}`, name)
}

func (s *scene) buildShop(p *part, m *mishap) {
	for i := range 20 {
		name := fmt.Sprint("web-", i)
		owner := s.add(p, m, "deployments", name, "", deploymentSpec(name))
		s.add(p, m, "secrets", name, ownedBy(owner), secretData)
		s.add(p, m, "secrets", name+"-free", "", secretData)
		s.add(p, m, "services/specs", name, "", `, "spec": {"ports": [{"port": 80}]}`)
		s.add(p, m, "persistentvolumeclaims", name, "", claimSpec)
	}
	for i := range 180 {
		s.add(p, m, "configmaps", fmt.Sprint("conf-", i), "", `, "data": {"a": "b"}`)
	}

	s.add(p, m, "serviceaccounts", "robot", "", "")
	s.add(p, m, "secrets", "robot-token", `, "annotations": {"kubernetes.io/service-account.name": "robot"}`,
		`, "type": "kubernetes.io/service-account-token"`)
}

func (s *scene) buildRelease(p *part, _ *mishap) {
	chart := filepath.Join(s.c.dir, "chart")
	p.must(os.MkdirAll(filepath.Join(chart, "templates"), 0o700), "the chart")
	for name, text := range map[string]string{
		"Chart.yaml":          "apiVersion: v2\nname: web\nversion: 1.0.0\n",
		"templates/conf.yaml": `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "conf"}, "data": {"colour": "{{ .Values.colour }}"}}`,
		"templates/web.yaml":  `{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}` + deploymentSpec("web") + "}",
	} {
		p.must(os.WriteFile(filepath.Join(chart, name), []byte(text), 0o600), "the chart")
	}

	s.helm(p, "install web CHART --set colour=red")
	s.helm(p, "upgrade web CHART --set colour=blue")
}

func (s *scene) defineWidgets(p *part) {
	p.create(s.a, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", literal(`{"metadata": {"name": "widgets.example.com"},
		"spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
		"versions": [{"name": "v1", "served": true, "storage": true,
		"schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`))
	p.await(requestLimit, "the definition is served", func() bool {
		return p.send(s.a, "GET", "/apis/example.com/v1/widgets", nil).code == 200
	})
}

func (s *scene) buildWidgets(p *part, m *mishap) {
	s.defineWidgets(p)
	for i := range 10 {
		name := fmt.Sprint("w", i)
		owner := s.add(p, m, "example.com/widgets", name, "", `, "apiVersion": "example.com/v1", "kind": "Widget", "spec": 1`)
		s.add(p, m, "secrets", name, ownedBy(owner), secretData)
		s.add(p, m, "persistentvolumeclaims", name, ownedBy(owner), claimSpec)
	}
}

func (s *scene) buildWorkload(p *part, m *mishap) {
	owner := s.add(p, m, "deployments", "web", "", deploymentSpec("web"))
	s.add(p, m, "secrets", "password", ownedBy(owner), secretData)
	s.add(p, m, "configmaps", "conf", ownedBy(owner), "")
}

func (s *scene) helm(p *part, line string) string {
	words := strings.Fields(strings.ReplaceAll(line, "CHART", filepath.Join(s.c.dir, "chart")))
	return p.program("", "HELM_BINARY", append(words, "-n", "release", "--kubeconfig", s.config)...)
}

// state is the uid and the content of each object that is neither terminating nor noise, by its key.
func (s *scene) state(p *part, m *mishap) map[string]string {
	all := map[string]string{}
	for folder, path := range comparedTypes {
		for _, o := range p.send(s.a, "GET", fmt.Sprintf(path, m.namespace), nil).body.items() {
			if o.text("metadata", "deletionTimestamp") == "" && o.name() != "noise" {
				key := fmt.Sprintf("/registry/%s/%s/%s", folder, m.namespace, o.name())
				all[key] = fmt.Sprint(o.text("metadata", "uid"), o.at("metadata", "labels"), o["spec"], o["data"])
			}
		}
	}
	return all
}

func (s *scene) deleteAndUndo(p *part, m *mishap) {
	m.before = s.state(p, m)
	m.deletion(p, m)
	// The garbage collector may take half a minute to notice a new definition.
	p.awaitEvery(time.Second, 2*time.Minute, "only the objects of every namespace are left", func() bool { return len(s.state(p, m)) <= 2 })
	p.awaitQuiet(s.c)

	m.said, m.exit = p.undo("--deleted --since 1h " + m.undo + " --endpoints " + s.c.store.url)
	// The plan is empty if it withholds an encrypted owner, whose deletion has no readable start.
	isWithheld := strings.Contains(m.said, "nothing to undo") && strings.Contains(m.said, "the start of its deletion")
	p.holds(m.exit <= 1 && (isWithheld || strings.Contains(m.said, "\nwatching ")), "the undo has not written its plan:\n%s", m.said)
	p.sees("%d objects, exit code %d", len(m.before), m.exit)
}

func (s *scene) judge(p *part, m *mishap) {
	now, differences := s.state(p, m), 0
	for _, key := range slices.Sorted(maps.Keys(m.before)) {
		if now[key] == m.before[key] {
			continue
		}

		differences++
		hasFailed := strings.Contains(m.said, "withheld  "+key+":") || strings.Contains(m.said, "not held  "+key+":")
		// An encrypted dependent cannot be told from a stranger's object, so it only gets a warning and a command.
		isOffered := strings.Contains(m.said, "warning: "+key+": it cannot be read") && strings.Contains(m.said, " "+key+" --endpoints ")
		wroteNothing := strings.Contains(m.said, "nothing to undo")
		p.holds(isOffered || (m.exit == 1 && (hasFailed || wroteNothing)), "%s differs, and the exit code is %d after\n%s", key, m.exit, m.said)
	}
	p.sees("%d differences; %d keys withheld, %d not held", differences, strings.Count(m.said, "\nwithheld  "), strings.Count(m.said, "\nnot held  "))
}
