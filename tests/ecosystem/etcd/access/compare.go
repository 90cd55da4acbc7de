// This file compares two answers field by field, and proves that it notices a falsified field.
package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ownValues are fields whose values each server chooses: docs/reference/etcd-compatibility.md. Presence and JSON type are compared.
var ownValues = []string{
	"raft_term", "raftTerm", "raftIndex", "raftAppliedIndex", "dbSize", "dbSizeInUse", "storageVersion",
	"token", "peerURLs", "blob",
}

var keysOnly = regexp.MustCompile(`"(keys_only|keysOnly)":\s*true`)

// hasOwnLease is true for a key whose lease etcd leaves out: docs/reference/etcd-compatibility.md, "a keys-only Range".
func hasOwnLease(c call, name string, fields object) bool {
	return name == "kvs" && fields["value"] == nil && keysOnly.MatchString(c.body)
}

func ownValue(c call, name string) bool {
	return slices.Contains(ownValues, name) ||
		name == "hash" || // differ compares the value of HashKV
		c.method == "LeaseTimeToLive" && name == "TTL" || // and the remaining time
		c.method == "Snapshot" && name == "version" ||
		c.method == malformed && name == "message"
}

// normal returns a copy of the tree without the server's identity.
func (s *side) normal(c call, name string, tree any) any {
	switch tree := tree.(type) {
	case object:
		fields := object{}
		for name, value := range tree {
			fields[name] = s.normal(c, name, value)
		}
		if hasOwnLease(c, name, tree) {
			delete(fields, "lease")
		}
		return fields
	case []any:
		list := []any{}
		for _, value := range tree {
			list = append(list, s.normal(c, name, value))
		}
		if name == "keys" || name == "leases" { // in the order of a hash map, and of remaining times
			slices.SortFunc(list, func(a, b any) int { return strings.Compare(show(a), show(b)) })
		}
		return list
	}
	if ownValue(c, name) {
		return fmt.Sprintf("a %T", tree)
	}
	switch tree {
	case s.member:
		return ownID
	case s.cluster:
		return "CLUSTER"
	case "http://" + s.Endpoint:
		return "URL"
	}
	return tree
}

// difference returns the path of the first field that differs, or is empty.
func (p *pair) difference(c call, answers [2]object) string {
	if answers[etcd]["broken"] != nil {
		return "no answer"
	}
	return firstDifference("answer", p.sides[etcd].normal(c, "", answers[etcd]), p.sides[sternpost].normal(c, "", answers[sternpost]))
}

func firstDifference(path string, a, b any) string {
	if show(a) == show(b) {
		return ""
	}
	x, y := at[object](a), at[object](b)
	for _, name := range append(slices.Sorted(maps.Keys(x)), slices.Sorted(maps.Keys(y))...) {
		if found := firstDifference(path+"."+name, x[name], y[name]); found != "" {
			return found
		}
	}
	return path
}

// prove falsifies every field of an answer that has compared equal. Each falsification must be a difference.
func (p *pair) prove(c call, answers [2]object) {
	for _, wrong := range falsified(c, "", answers[sternpost]) {
		if p.difference(c, [2]object{answers[etcd], wrong.(object)}) == "" {
			p.fail("a falsified answer went unnoticed", fmt.Sprintf("%v\n  %.1500s", c, show(wrong)))
		} else {
			p.add(&p.noticed)
		}
	}
}

// falsified returns copies of the tree with one fault each: a field or element is missing, added, or has another type or value.
func falsified(c call, name string, tree any) (all []any) {
	switch tree := tree.(type) {
	case object:
		with := func(name string, value any) object {
			copied := maps.Clone(tree)
			copied[name] = value
			all = append(all, copied)
			return copied
		}
		with("added", nil)
		ownLease := hasOwnLease(c, name, tree)
		for name, value := range tree {
			if ownLease && name == "lease" {
				continue
			}
			delete(with(name, nil), name)
			for _, wrong := range falsified(c, name, value) {
				with(name, wrong)
			}
		}
	case []any:
		if len(tree) > 0 {
			all = append(all, tree[1:])
			for _, wrong := range falsified(c, name, tree[0]) {
				all = append(all, append([]any{wrong}, tree[1:]...))
			}
		}
	case string:
		number, _ := strconv.ParseFloat(tree, 64)
		if all = append(all, number); !ownValue(c, name) {
			all = append(all, tree+"1")
		}
	case float64:
		if all = append(all, fmt.Sprint(tree)); !ownValue(c, name) {
			all = append(all, tree+1)
		}
	case bool:
		all = append(all, !tree)
	}
	return all
}
