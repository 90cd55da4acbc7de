// The check `decoding`: `sternpost show` prints every stored object as the apiserver does.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"reflect"
	"slices"
	"strings"
)

func decoding(t *test) {
	c, s := t.alone(options{kind: "sternpost"})
	t.part("every stored object decodes to the apiserver's JSON", func(p *part) {
		p.stock(s.admin, 2)
		p.compareAll(c, s.admin, 0)
	})
}

// program runs a command that must succeed, and gives its output.
func (p *part) program(input, binary string, args ...string) string {
	cmd := exec.CommandContext(p.ctx, os.Getenv(binary), args...)
	var complaint bytes.Buffer
	cmd.Stdin, cmd.Stderr, cmd.Env = strings.NewReader(input), &complaint, append(os.Environ(), p.t.env...)
	output, err := cmd.Output()
	p.must(err, "%v: %s", args, &complaint)
	return string(output)
}

func (p *part) sternpost(c *cluster, line string) string {
	return p.program("", "STERNPOST_BINARY", append(strings.Fields(line), "--endpoints", c.store.url)...)
}

// compareAll finds each object that the apiserver lists by kubectl's name for it, at its resourceVersion or, if that
// is older, at the revision floor.
func (p *part) compareAll(c *cluster, a *api, floor int64) {
	versions, objects, kinds := []string{"/api/v1"}, 0, map[string]bool{}
	for _, group := range objectsAt(p.get(a, "/apis"), "groups") {
		// Both are stored in another version than they are served in.
		if !slices.Contains([]string{"events.k8s.io", "apiextensions.k8s.io"}, group.text("name")) {
			versions = append(versions, "/apis/"+group.text("preferredVersion", "groupVersion"))
		}
	}
	for _, version := range versions {
		for _, resource := range objectsAt(p.get(a, version), "resources") {
			if !slices.Contains(resource["verbs"].([]any), any("watch")) {
				continue
			}
			for _, served := range p.get(a, path.Join(version, resource.text("name"))).items() {
				var shown object
				line := "show -o json --namespace=" + served.text("metadata", "namespace") + " " + resource.text("name") + "/" + served.name()
				p.must(json.Unmarshal([]byte(p.sternpost(c, fmt.Sprint(line, " --at ", max(floor, served.revision())))), &shown), "%s", line)
				p.holds(shown.text("kind") == resource.text("kind"), "%s: %v", line, shown)
				for _, o := range []object{served, shown} {
					delete(o, "kind")
					delete(o, "apiVersion")
					delete(o.inner("metadata"), "resourceVersion")
				}
				p.holds(reflect.DeepEqual(pruned(served), pruned(shown)), "%s:\n%v\n%v", line, served, shown)
				objects, kinds[resource.text("kind")] = objects+1, true
			}
		}
	}
	p.holds(objects >= 150 && len(kinds) >= 15, "only %d objects of %d kinds", objects, len(kinds))
	p.sees("%d objects of %d kinds", objects, len(kinds))
}

func objectsAt(o object, field string) []object { return object{"items": o[field]}.items() }

// pruned removes null and empty lists: `show` writes a required list that the apiserver leaves null.
func pruned(value any) any {
	switch value := value.(type) {
	case object:
		return pruned(map[string]any(value))
	case map[string]any:
		for name, inner := range value {
			if pruned(inner) == nil {
				delete(value, name)
			}
		}
	case []any:
		if len(value) == 0 {
			return nil
		}
		for _, item := range value {
			pruned(item)
		}
	}
	return value
}
