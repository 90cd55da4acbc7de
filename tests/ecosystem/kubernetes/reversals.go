// The check `undo-random`: the undo of a random edit writes what the apiserver makes of the undo's patch, and withholds what it refuses.
package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// editedKind is a type with its first version and its edits. In an edit, # stands for a random digit from 1 to 3.
type editedKind struct {
	group, resource, first string
	edits                  []string
}

var metadataEdits = []string{
	`"metadata": {"labels": {"l#": "v#"}}`, `"metadata": {"labels": {"l#": null}}`,
	`"metadata": {"annotations": {"example.com/a#": "it's $HOME \\ \"#\"\n\u001b <é>"}}`, `"metadata": {"finalizers": ["example.com/f#"]}`,
}

const firstPod = `"volumes": [{"name": "v1", "emptyDir": {}}], "containers": [{"name": "c1", "image": "i", "env": [{"name": "E1", "value": "0"}, {"name": "E2"}]}]`

func wrapped(format string, edits ...string) (all []string) {
	for _, edit := range edits {
		all = append(all, fmt.Sprintf(format, edit))
	}
	return all
}

func editedKinds() []editedKind {
	inSpec := func(edits ...string) []string { return wrapped(`"spec": {%s}`, edits...) }
	pod := append(wrapped(`"containers": [{"name": "c1", %s}]`,
		`"image": "i#"`, `"args": ["#", "#"]`, `"env": [{"name": "E#", "value": "#"}]`, `"env": [{"name": "E#", "$patch": "delete"}]`,
		`"ports": [{"containerPort": 8#}]`, `"resources": {"limits": {"cpu": "#"}}`, `"resources": {"requests": {"cpu": "#500m"}}`,
		`"livenessProbe": {"httpGet": {"port": "p#"}, "periodSeconds": #}`, `"volumeMounts": [{"name": "v#", "mountPath": "/m#"}]`,
		`"securityContext": {"privileged": false, "runAsUser": 0}`),
		`"containers": [{"name": "c#", "image": "i#"}]`, `"containers": [{"name": "c#", "$patch": "delete"}]`,
		`"volumes": [{"name": "v#", "configMap": {"name": "m#"}}]`, `"nodeSelector": {"n#": "#"}`, `"tolerations": [{"key": "t#", "operator": "Exists"}]`)
	template := slices.Clip(wrapped(`"spec": {"template": {"spec": {%s}}}`, pod...))
	workload := `"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": {` + firstPod + `}}}`
	job := `"spec": {"suspend": true, "template": {"spec": {"restartPolicy": "Never", ` + firstPod + `}}}`
	data := []string{`"data": {"k#": "AAA#"}`, `"data": {"k#": "", "k#": null}`, `"data": null`, `"immutable": true`}

	return []editedKind{
		{"apis/apps/v1", "deployments", workload, append(template, inSpec(`"replicas": #`, `"replicas": 0`, `"paused": true`,
			`"strategy": {"type": "Recreate", "rollingUpdate": null}`, `"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": #}}`)...)},
		{"apis/apps/v1", "daemonsets", workload, append(template, inSpec(`"minReadySeconds": #`)...)},
		{"apis/apps/v1", "statefulsets", workload, append(template, inSpec(`"replicas": #`, `"updateStrategy": {"rollingUpdate": {"partition": #}}`)...)},
		{"apis/batch/v1", "jobs", job, append(template, inSpec(`"parallelism": #`, `"suspend": false`)...)},
		{"apis/batch/v1", "cronjobs", `"spec": {"schedule": "0 0 * * *", "jobTemplate": {` + job + `}}`,
			append(wrapped(`"spec": {"jobTemplate": {%s}}`, template...), inSpec(`"schedule": "# 0 * * *"`, `"suspend": true`)...)},
		{"api/v1", "pods", `"spec": {` + firstPod + `}`, inSpec(append(pod, `"activeDeadlineSeconds": #00`)...)},
		{"api/v1", "configmaps", `"data": {"k1": "a"}`, data},
		{"api/v1", "secrets", `"data": {"k1": "AP8="}`, data},
		{"api/v1", "services", `"spec": {"ports": [{"name": "p1", "port": 81}]}`, inSpec(`"selector": {"s#": "#"}`, `"type": "NodePort"`, `"type": "ClusterIP"`,
			`"ports": [{"name": "p#", "port": 8#, "targetPort": #}]`, `"ports": [{"port": 8#, "$patch": "delete"}]`, `"sessionAffinity": "ClientIP"`)},
		{"api/v1", "persistentvolumeclaims", `"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}`,
			inSpec(`"storageClassName": "s#"`, `"volumeName": "v#"`)},
		{"api/v1", "serviceaccounts", `"secrets": []`, []string{`"imagePullSecrets": [{"name": "s#"}]`, `"automountServiceAccountToken": false`}},
		{"api/v1", "nodes", `"spec": {}`, inSpec(`"unschedulable": true`, `"providerID": "p#"`, `"taints": [{"key": "t#", "effect": "NoSchedule"}]`)},
		{"apis/autoscaling/v2", "horizontalpodautoscalers", `"spec": {"maxReplicas": 1, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "x"}}`,
			inSpec(`"minReplicas": #`, `"maxReplicas": #`)},
		{"apis/policy/v1", "poddisruptionbudgets", `"spec": {"minAvailable": 1}`, inSpec(`"minAvailable": "#0%"`, `"minAvailable": null`, `"maxUnavailable": #`)},
		{"apis/networking.k8s.io/v1", "ingresses", `"spec": {"rules": [{"host": "h1"}]}`, inSpec(`"rules": [{"host": "h#"}, {"host": "h#"}]`, `"tls": [{"secretName": "s#"}]`)},
		{"apis/networking.k8s.io/v1", "networkpolicies", `"spec": {}`, inSpec(`"ingress": [{"ports": [{"port": #}]}]`, `"ingress": [{}]`, `"podSelector": {"matchLabels": {"a#": "#"}}`)},
		{"apis/rbac.authorization.k8s.io/v1", "roles", `"rules": []`, []string{`"rules": [{"apiGroups": [""], "resources": ["r#"], "verbs": ["get"]}]`, `"rules": null`}},
		{"apis/rbac.authorization.k8s.io/v1", "rolebindings", `"roleRef": {"kind": "Role", "name": "r"}`, []string{`"subjects": [{"kind": "User", "name": "u#"}, {"kind": "Group", "name": "u#"}]`}},
		{"apis/example.com/v1", "widgets", `"apiVersion": "example.com/v1", "kind": "Widget", "spec": {"n1": 9007199254740993}`,
			inSpec(`"n#": #.5`, `"n#": null`, `"a/~b": {"k#": [#]}`, `"parts": [{"name": "p#", "size": #}, {"name": "p#"}]`)},
	}
}

func randomReversals(t *test) {
	c, server := t.livedIn(options{flags: keepsSecrets})
	s := &scene{c: c, a: server.admin, config: filepath.Join(c.dir, "kubeconfig")}
	t.part("the definition is served", func(p *part) {
		p.writeKubeconfig(c, server, s.config)
		s.defineWidgets(p)
		p.create(s.a, t.in("serviceaccounts"), literal(`{"metadata": {"name": "default"}}`))
	})

	for _, kind := range editedKinds() {
		t.part(kind.resource, func(p *part) {
			outcomes := map[string]int{}
			for round := 0; round < t.scaled(20) || outcomes["equal"] == 0; round++ {
				outcomes[s.reverseRandomEdit(p, kind, fmt.Sprint("o", round))]++
			}
			p.sees("%v", outcomes)
		})
	}

	t.part("a definition loses a new version, unless objects are stored in it", func(p *part) {
		path := "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com"
		for _, want := range []string{"equal", "refused"} {
			version := literal(`{"name": "v2", "served": true, "storage": %t, "schema": {"openAPIV3Schema": {"type": "object"}},
				"additionalPrinterColumns": [{"name": "N", "type": "string", "jsonPath": ".spec.n"}]}`, want == "refused")
			before := p.get(s.a, path)
			after := p.expect(p.patch(s.a, path, "json-patch+json", []object{{"op": "add", "path": "/spec/versions/-", "value": version},
				{"op": "add", "path": "/spec/versions/0/storage", "value": want == "equal"}}), http.StatusOK, "the new version")
			p.holds(s.judgeReversal(p, path, before, after) == want, "the outcome is not %s", want)
		}
	})
}

// editAtRandom tries edits until the apiserver accepts one that changes the object.
func (s *scene) editAtRandom(p *part, kind editedKind, path string, old object) object {
	edits, patchType := slices.Concat(kind.edits, kind.edits, metadataEdits), "strategic-merge-patch+json"
	if kind.resource == "widgets" {
		patchType = "merge-patch+json"
	}
	for {
		edit := edits[p.t.random.IntN(len(edits))]
		for strings.Contains(edit, "#") {
			edit = strings.Replace(edit, "#", fmt.Sprint(1+p.t.random.IntN(3)), 1)
		}
		got := p.patch(s.a, query(path, "fieldManager", fmt.Sprint("kubectl-", p.t.random.IntN(3))), patchType, literal("{%s}", edit))
		if got.code == http.StatusOK && substance(got.body, "generation") != substance(old, "generation") {
			return got.body
		}
	}
}

// substance is an object without its managers, its revision, and the named metadata.
func substance(o object, without ...string) string {
	o = o.copied()
	o.inner("metadata").drop(append(without, "managedFields", "resourceVersion")...)
	return string(must(json.Marshal(o)))
}

// shell runs printed commands with the check's kubectl, which gets the flags too. An error includes the complaint.
func (s *scene) shell(p *part, commands, flags string) (string, error) {
	prelude := fmt.Sprintf("kubectl() { %q --kubeconfig %q --cache-dir %q \"$@\" %s; }\n", os.Getenv("KUBECTL_BINARY"), s.config, s.c.dir, flags)
	output, err := exec.CommandContext(p.ctx, "sh", "-ec", prelude+commands).Output()
	if exit, failed := err.(*exec.ExitError); failed {
		err = fmt.Errorf("%s", exit.Stderr)
	}
	return string(output), err
}

// reverseRandomEdit makes an object, edits it, undoes one of the edits, and names the outcome.
func (s *scene) reverseRandomEdit(p *part, kind editedKind, name string) string {
	folder := fmt.Sprintf("/%s/namespaces/%s/%s", kind.group, p.t.namespace, kind.resource)
	if kind.resource == "nodes" {
		folder = "/api/v1/nodes"
	}
	path := folder + "/" + name
	versions := []object{p.create(s.a, folder, literal(`{"metadata": {"name": %q}, %s}`, name, kind.first))}
	earlier, later := p.t.random.IntN(3), p.t.random.IntN(4)
	for i := range earlier + 1 + later {
		versions = append(versions, s.editAtRandom(p, kind, path, versions[i]))
	}
	return s.judgeReversal(p, path, versions[earlier], versions[earlier+1:]...)
}

// judgeReversal undoes the edit that made the first of the later versions, and compares with the apiserver's dry run of the patch.
func (s *scene) judgeReversal(p *part, path string, before object, later ...object) string {
	after, living := later[0], later[len(later)-1]
	words := fmt.Sprintf("%d..%[1]d -A --no-wait --show-secrets --endpoints %s", after.revision(), s.c.store.url)
	story := fmt.Sprintf("\nbefore %s\nafter  %s\nliving %s\n", substance(before), substance(after), substance(living))
	plan, exit := p.undo(words + " --dry-run")
	if isConflict := strings.Contains(plan, "conflict: "); isConflict || strings.Contains(plan, "none of these changes is left") {
		touches := func(version object) bool { return overlaps(before.copied(), after.copied(), version.copied()) }
		p.holds(slices.ContainsFunc(later, touches), "no later write has touched the edit:%s%s", story, plan)
		p.holds((exit == 1) == isConflict, "the exit code is %d:%s%s", exit, story, plan)
		return "overtaken"
	}

	patch := p.program("", "STERNPOST_BINARY", strings.Fields("undo --force -o patch "+words)...)
	judged, refusal := s.shell(p, patch, "--dry-run=server -o json")
	said, exit := p.undo(words)
	story += patch + said
	written := p.get(s.a, path)
	if refusal != nil {
		p.holds(exit == 1 && strings.Contains(said, "withheld") && written.revision() == living.revision(), "the apiserver refuses: %v%s", refusal, story)
		return "refused"
	}

	// An apiserver draws a node port at random, so no write can equal its own.
	if exit == 1 && strings.Contains(said, "lacks its node port") && strings.Contains(patch, "NodePort") {
		return "left to the apiserver"
	}

	want := substance(literal("%s", judged))
	p.holds(exit == 0 && substance(written) == want, "\nwant   %s\ngot    %s%s", want, substance(written), story)
	p.holds(living.revision() > after.revision() || substance(written, "generation", "annotations") == substance(before, "generation", "annotations"), "the edit has not gone back:%s", story)
	for _, field := range []string{"labels", "annotations"} {
		for key, value := range living.inner("metadata", field) {
			isEdited := before.at("metadata", field, key) != after.at("metadata", field, key)
			p.holds(isEdited || written.at("metadata", field, key) == value, "%s is lost:%s", key, story)
		}
	}
	return "equal"
}

// overlaps tells whether two changes in a row concern the same field. A list counts as one field.
func overlaps(before, after, living object) bool {
	for _, side := range []object{before, after} {
		for name := range side {
			if slices.Contains([]string{"managedFields", "resourceVersion", "generation", "deprecated.daemonset.template.generation"}, name) {
				continue
			}
			was, became, is := before.inner(name), after.inner(name), living.inner(name)
			if was != nil && became != nil && is != nil {
				if overlaps(was, became, is) {
					return true
				}
			} else if edited := fmt.Sprint(after[name]); edited != fmt.Sprint(before[name]) && edited != fmt.Sprint(living[name]) {
				return true
			}
		}
	}
	return false
}
