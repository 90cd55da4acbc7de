// This file draws the requests of a random program.
package main

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/crypto/bcrypt"
)

var (
	users = []string{"root", "ann", "Bob", "zoë \"z\""}
	roles = []string{"root", "reader", "Writer", "rôle/3"}
	// keys are sorted. The last one needs "+" and "/" in base64.
	keys = []string{"a", "a\x00", "a1", "b", "b1", "c", "d", "m", "\xfb\xff\xfe"}
	// The keys of locks and elections lie between the other keys.
	contests = []string{"bl", "e"}
)

const hashedWord = "hashed by the client"

var hashedPassword = base64.StdEncoding.EncodeToString(must(bcrypt.GenerateFromPassword([]byte(hashedWord), bcrypt.MinCost)))

// draws holds every call of the API at least once, and frequent calls more often.
var draws = func() (all []string) {
	more := map[string]int{
		"Range": 12, "RangeStream": 2, "Put": 20, "DeleteRange": 5, "Txn": 20, "Watch": 6, "LeaseGrant": 5, "LeaseRevoke": 1,
		"LeaseKeepAlive": 3, "LeaseTimeToLive": 3, "LeaseLeases": 1, "Authenticate": 2, "UserAdd": 4, "UserGet": 1, "UserGrantRole": 6,
		"RoleAdd": 4, "RoleGet": 2, "RoleGrantPermission": 12, "RoleRevokePermission": 2, "Downgrade": 1,
		"Lock": 2, "Unlock": 1, "Campaign": 4, "Proclaim": 3, "Leader": 2, "Observe": 1, "Resign": 1,
	}
	for _, name := range slices.Sorted(maps.Keys(methods)) {
		all = append(all, slices.Repeat([]string{name}, 1+more[name])...)
	}
	return all
}()

func pick[T any](g *program, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *program) one(in int) bool { return g.IntN(in) == 0 }

func (g *program) name(names []string) string {
	if g.one(15) {
		return ""
	}
	return pick(g, names...)
}

func (g *program) lease() int64 { return pick[int64](g, 1, 2, 255, 1<<62+1) }

func (g *program) value() []byte { return []byte(pick(g, "", "1", "22", "\xff\xef\xbe")) }

// span adds a key or a range to the fields. No range is empty: docs/reference/etcd-compatibility.md.
func (g *program) span(fields object, open bool) object {
	i := g.IntN(len(keys))
	fields["key"] = []byte(keys[i])
	switch n := g.IntN(12); {
	case n < 5 && i+1 < len(keys):
		fields["range_end"] = []byte(pick(g, keys[i+1:]...))
	case n == 5 && open:
		fields["range_end"] = []byte{0}
	case n == 6 && open && g.one(2):
		fields["key"], fields["range_end"] = []byte{0}, []byte{0}
	case n == 7 && g.one(10):
		delete(fields, "key")
	}
	return fields
}

func (g *program) read() object {
	r := g.span(object{"limit": g.IntN(4), "keys_only": g.one(5), "count_only": g.one(6), "serializable": g.one(3)}, true)
	if g.one(8) {
		r["revision"] = pick(g, 1, g.revision, 1<<40)
	}
	return r
}

func (g *program) put() object {
	r := object{"key": []byte(pick(g, keys...)), "value": g.value(), "prev_kv": g.one(4)}
	switch g.IntN(12) {
	case 0: // With prev_kv, etcd asks for READ too.
		delete(r, "value")
		r["ignore_value"], r["prev_kv"] = true, true
	case 1:
		r["ignore_lease"] = true
	case 2, 3, 4, 5:
		r["lease"] = g.lease()
	}
	return r
}

func (g *program) txn(depth int) object {
	r := object{}
	add := func(list string, item object) { r[list] = append(at[[]any](r, list), item) }
	for range g.IntN(2) {
		compare := pick(g, object{"version": g.IntN(3)}, object{"target": "VALUE", "value": g.value()},
			object{"target": "CREATE", "create_revision": 0}, object{"target": "LEASE", "lease": g.lease()})
		compare["result"] = pick(g, "EQUAL", "GREATER", "LESS", "NOT_EQUAL")
		add("compare", g.span(compare, true))
	}
	for range g.IntN(4) {
		switch list := pick(g, "success", "failure"); g.IntN(5 + min(depth, 2)) {
		case 0, 1:
			add(list, object{"request_range": g.read()})
		case 2, 3:
			add(list, object{"request_put": g.put()})
		case 4: // A deletion without an end, followed by a put, can end etcd.
			add(list, object{"request_delete_range": g.span(object{"prev_kv": g.one(3)}, false)})
		default:
			add(list, object{"request_txn": g.txn(depth - 1)})
		}
	}
	return r
}

// request draws a request for the call, or nil if the call would wait.
func (g *program) request(method string) object {
	member := pick(g, ownID, ownID, "0", "5")
	switch method {
	case "Range", "RangeStream":
		return g.read()
	case "Put":
		return g.put()
	case "DeleteRange":
		return g.span(object{"prev_kv": g.one(3)}, true)
	case "Txn":
		return g.txn(3)
	case "Compact":
		return object{"revision": pick(g, max(1, g.revision-3), 1<<40), "physical": true}
	case "Watch":
		return object{"create_request": g.span(object{"watch_id": g.IntN(3), "prev_kv": g.one(2), "filters": pick(g, []any{}, []any{"NODELETE"})}, true)}
	case "LeaseGrant":
		return object{"ID": g.lease(), "TTL": 7200}
	case "LeaseRevoke", "LeaseKeepAlive":
		return object{"ID": g.lease()}
	case "LeaseTimeToLive":
		return object{"ID": g.lease(), "keys": !g.one(3)}
	case "Alarm":
		return pick(g, object{}, object{"action": "ACTIVATE"}, object{"action": "DEACTIVATE", "alarm": "NOSPACE", "memberID": member})
	case "MemberAdd": // A second member would cost etcd its quorum.
		return object{"peerURLs": pick(g, []any{}, []any{"nonsense"}, []any{g.peerURL + "/path"}), "isLearner": g.one(2)}
	case "MemberRemove", "MemberPromote":
		return object{"ID": member}
	case "MemberUpdate":
		return object{"ID": member, "peerURLs": []any{pick(g, g.peerURL, g.peerURL, "nonsense")}}
	case "MemberList":
		return object{"linearizable": g.one(2)}
	case "MoveLeader":
		return object{"targetID": member}
	case "Downgrade":
		return object{"action": pick(g, "VALIDATE", "VALIDATE", "VALIDATE", "CANCEL"), "version": pick(g, "3.6", "3.6.4", "3.5", "3.7.0", "3", "x", "")}
	case "Lock", "Unlock", "Campaign", "Proclaim", "Leader", "Observe", "Resign":
		return g.contestRequest(method)
	}
	return g.authRequest(method)
}

func (g *program) contestRequest(method string) object {
	name := pick(g, contests...)
	r := object{"name": []byte(name)}
	held := at[[]any](g.peek("Range", object{"key": []byte(name + "/"), "range_end": []byte(name + "0")}), "kvs")
	switch method {
	case "Lock", "Campaign":
		if r["lease"] = g.lease(); len(held) > 0 {
			r["lease"] = at[string](held[0], "lease")
		}
	case "Unlock":
		return object{"key": fmt.Appendf(nil, "%s/%x", name, g.lease())}
	case "Observe":
		if len(held) == 0 {
			return nil
		}
	case "Proclaim", "Resign":
		if r = (object{}); len(g.leaders) > 0 && !g.one(10) {
			r["leader"] = pick(g, g.leaders...)
		}
	}
	if method == "Campaign" || method == "Proclaim" {
		r["value"] = g.value()
	}
	return r
}

func (g *program) authRequest(method string) object {
	user, role := g.name(users), g.name(roles)
	switch method {
	case "Authenticate":
		return object{"name": user, "password": pick(g, g.passwords[user], g.passwords[user], "first", "wrong", "")}
	case "UserAdd", "UserChangePassword":
		r := object{"name": user, "password": pick(g, "first", "zwei ü\n", strings.Repeat("x", 72))}
		switch n := g.IntN(14); {
		case user == "root": // Root must be able to log in.
		case n == 0:
			r["password"] = ""
		case n == 1 && method == "UserAdd":
			r["options"] = object{"no_password": true}
		case n < 4 && method == "UserChangePassword":
			r["password"], r["hashedPassword"] = "", hashedPassword
		}
		return r
	case "UserGet", "UserDelete":
		return object{"name": user}
	case "UserGrantRole":
		if role == "root" && !g.one(8) {
			role = pick(g, roles[1:]...)
		}
		return object{"user": user, "role": role}
	case "UserRevokeRole":
		return object{"name": user, "role": role}
	case "RoleAdd":
		return object{"name": role}
	case "RoleGet", "RoleDelete":
		return object{"role": role}
	case "RoleGrantPermission":
		// etcd's sort of a role's permissions is not stable above 12.
		if g.one(20) || len(g.permissions(role)) >= 12 {
			return object{"name": role}
		}
		permission := g.span(object{"permType": pick(g, "READ", "WRITE", "READWRITE", "READWRITE")}, true)
		if g.one(8) {
			permission["range_end"] = []byte(pick(g, keys...))
		}
		return object{"name": role, "perm": permission}
	case "RoleRevokePermission":
		if granted := g.permissions(role); len(granted) > 0 && !g.one(4) {
			permission := pick(g, granted...)
			return object{"role": role, "key": at[string](permission, "key"), "range_end": at[string](permission, "range_end")}
		}
		return g.span(object{"role": role}, true)
	}
	return object{}
}

func (g *program) permissions(role string) []any {
	return at[[]any](g.peek("RoleGet", object{"role": role}), "perm")
}
