// This file runs a random program: several users call both servers while root changes their rights.
package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"

	"sternpost/tests/ecosystem/etcd/servers"
)

const restartEvery = 1500

// program knows only enough of the state to draw useful calls. etcd decides which answers are right.
type program struct {
	*pair
	*rand.Rand
	signed    bool // jwt, not simple tokens
	enabled   bool
	diverged  bool
	revision  int
	passwords map[string]string
	logins    []*credential
	current   map[string]*credential // logins since the last change of users or roles
	leaders   []object
	peerURL   string
}

func runProgram(t *tally, seed uint64) {
	g := &program{
		Rand: rand.New(rand.NewPCG(seed, 0)), signed: seed%2 == 1, peerURL: "http://" + must(servers.FreePort()),
		passwords: map[string]string{}, current: map[string]*credential{},
	}
	flags := []string{"--auth-token-ttl=3600"}
	if g.signed {
		dir := must(servers.Scratch())
		defer os.RemoveAll(dir)
		flags = []string{tokenFlag(dir, "HS256", secret)}
	}
	withPair(t, fmt.Sprint("-only program -seed ", seed), flags, func(p *pair) {
		g.pair = p
		g.begin()
		for step := 1; step <= *steps && !g.diverged; step++ {
			if step%restartEvery == 0 {
				g.restartAndAudit()
			}
			g.step()
		}
		g.audit()
	})
}

func (g *program) begin() {
	g.do(nil, "Put", object{"key": []byte("a")})
	g.do(nil, "AuthEnable", object{})
	for i, user := range users {
		g.do(nil, "UserAdd", object{"name": user, "password": "first"})
		g.do(nil, "RoleAdd", object{"name": roles[i]})
	}
	g.do(nil, "AuthEnable", object{})
	for i, user := range users {
		g.do(nil, "UserGrantRole", object{"user": user, "role": roles[i]})
	}
}

func (g *program) step() {
	if !g.enabled && g.one(12) {
		g.do(nil, "UserAdd", object{"name": "root", "password": "again"})
		g.do(nil, "UserGrantRole", object{"user": "root", "role": "root"})
		g.do(nil, "AuthEnable", object{})
	}
	method := pick(g, draws...)
	if request := g.request(method); request != nil {
		g.do(g.caller(method), method, request)
	}
}

func (g *program) caller(method string) *credential {
	switch n := g.IntN(20); {
	case n < 2:
		return nil
	case n < 4:
		token := pick(g, "nonsense", "AAAAAAAAAAAAAAAA.1", "a.b.c", "x.y")
		return &credential{tokens: [2]string{token, token}, revoked: true}
	case n < 7 && len(g.logins) > 0:
		return pick(g, g.logins...)
	case n < 9 || n < 16 && !slices.Contains(byPermission, method):
		return g.login("root")
	}
	return g.login(pick(g, users[1:]...))
}

// login returns a fresh credential, or nil if the user cannot log in.
func (g *program) login(user string) *credential {
	if password, known := g.passwords[user]; known && g.enabled && g.current[user] == nil {
		g.do(nil, "Authenticate", object{"name": user, "password": password})
	}
	return g.current[user]
}

// peek reads etcd's state as root.
func (g *program) peek(method string, request object) object {
	return at[object](g.sides[etcd].send(call{method: method, via: overGRPC, body: show(request), who: g.login("root")}), "body")
}

// invalidContent are the refusals that etcd gives before it looks at credentials.
var invalidContent = []string{
	"etcdserver: key is not provided", "etcdserver: duplicate key given in txn request",
	"etcdserver: given member URLs are invalid", `"leader" field must be provided`,
}

// do sends a request over a random transport. The cases before the comparison are rows of docs/reference/etcd-compatibility.md.
func (g *program) do(who *credential, method string, request object) {
	if g.diverged {
		return
	}
	c := g.dress(call{method: method, who: who}, request)
	if g.enabled && g.signed && who != nil && who.user != "" && who.revoked {
		if !*twin && method != "Authenticate" && method != "AuthStatus" {
			g.expect(c, refusal(g.sides[sternpost].send(c)), oldToken)
		}
		return
	}
	answers := g.ask(c)
	text, ours := refusal(answers[etcd]), refusal(answers[sternpost])
	switch invalid := g.enabled && slices.Contains(invalidContent, text); {
	case invalid && who == nil:
		g.deliberately(c, ours, noName)
	case invalid && who.revoked:
		g.deliberately(c, ours, badToken)
	case invalid && (ours == denied && who.user != "root" || ours == oldToken && who != g.current[who.user]):
		// Two reasons for a refusal apply.
	case (method == "Txn" || method == "UserGet") && g.enabled && who == nil:
		g.deliberately(c, ours, noName) // even without a key, or for the empty name
		text = ours
	case method == "Txn" && !strings.Contains(show(request), `"key"`) && ours == oldToken && who != g.current[who.user]:
		text = ours // etcd checks the age of a token only at a key
	case method == "Observe" && (text == "EOF" || answers[etcd]["body"] == nil):
		// etcd ends the stream without a reason; its Leader gives the reason.
		g.deliberately(c, ours, refusal(g.sides[etcd].send(call{method: "Leader", via: overGRPC, body: show(request), who: who})))
	case method == "Authenticate" && strings.HasSuffix(text, "no password user"):
		g.deliberately(c, ours, loginFailed)
	default:
		g.judge(c, answers)
	}
	g.diverged = (text == "") != (ours == "") && slices.Contains(changing, method) ||
		answers[etcd]["broken"] != nil || answers[sternpost]["broken"] != nil
	switch {
	case !g.enabled:
	case who == nil:
		g.see(method + " by nobody")
	case who.revoked:
		g.see(method + " by an invalid token")
	case who.user != "root":
		g.see(method + " by a user")
		g.see(method + " by a user: " + text)
	}
	if text == "" && ours == "" {
		g.learn(method, request, answers)
	}
}

var changingRights = []string{
	"AuthEnable", "AuthDisable", "UserAdd", "UserDelete", "UserChangePassword", "UserGrantRole", "UserRevokeRole",
	"RoleAdd", "RoleDelete", "RoleGrantPermission", "RoleRevokePermission",
}

// changing are the calls after which the servers hold different states if only one has refused.
var changing = append([]string{
	"Put", "DeleteRange", "Txn", "Compact", "LeaseGrant", "LeaseRevoke", "Lock", "Unlock", "Campaign", "Proclaim", "Resign",
}, changingRights...)

func (g *program) learn(method string, request object, answers [2]object) {
	revision, _ := strconv.Atoi(at[string](answers[etcd], "body", "header", "revision"))
	g.revision = max(g.revision, revision)
	if slices.Contains(changingRights, method) {
		clear(g.current)
	}
	switch user := at[string](request, "name"); method {
	case "AuthEnable":
		g.enabled = true
	case "AuthDisable":
		g.enabled = false
		g.revoke(users...)
	case "UserAdd", "UserChangePassword":
		g.passwords[user] = at[string](request, "password")
		if request["hashedPassword"] != nil {
			g.passwords[user] = hashedWord
		}
		g.revoke(user)
	case "UserDelete":
		delete(g.passwords, user)
		g.revoke(user)
	case "Authenticate":
		g.current[user] = issued(user, answers)
		g.logins = append(g.logins[max(0, len(g.logins)-20):], g.current[user])
	case "Campaign":
		g.leaders = append(g.leaders[max(0, len(g.leaders)-1):], at[object](answers[etcd], "body", "leader"))
	}
}

func (g *program) revoke(names ...string) {
	for _, login := range g.logins {
		login.revoked = login.revoked || slices.Contains(names, login.user)
	}
	clear(g.current)
}

func (g *program) restartAndAudit() {
	// A write after the last login keeps etcd from replaying that login.
	g.do(g.login("root"), "Put", object{"key": []byte("a")})
	if err := g.restart(g.one(2)); err != nil {
		g.fail("restart", err.Error())
		g.diverged = true
	}
	g.see("restart")
	if !g.signed {
		g.revoke(users...)
	}
	g.audit()
}

// audit compares all users, roles, leases and keys.
func (g *program) audit() {
	root := g.login("root")
	for _, method := range []string{"AuthStatus", "UserList", "RoleList", "LeaseLeases"} {
		g.do(root, method, object{})
	}
	for i, user := range users {
		g.do(root, "UserGet", object{"name": user})
		g.do(root, "RoleGet", object{"role": roles[i]})
		g.login(user)
	}
	g.do(root, "Range", object{"key": []byte{0}, "range_end": []byte{0}})
}
