// The list of checks, and what each of them is given: parts of which every one is a line and a test.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"sync"
	"time"
)

// checkLimit bounds one check that names no limit of its own, requestLimit what is to be answered at once.
const (
	checkLimit   = 5 * time.Minute
	requestLimit = 30 * time.Second
)

// check is one subject.
type check struct {
	name  string // for --checks; also a part of its namespace
	title string
	run   func(t *test)
	limit time.Duration // of time; 0 is checkLimit
	long  bool          // runs only when asked for by name
}

var checks = []check{
	{name: "revisions", title: "revisions", run: revisions},
	{name: "conflicts", title: "conflicts", run: conflicts},
	{name: "creation", title: "creation and deletion", run: creation},
	{name: "patches", title: "patches", run: patches},
	{name: "lists", title: "lists", run: lists},
	{name: "pages", title: "pages", run: pages},
	{name: "watches", title: "watches", run: watches},
	{name: "generations", title: "generation, status and scale", run: generations},
	{name: "sizes", title: "sizes", run: sizes},
	{name: "expiry", title: "events that expire", run: expiry},
	{name: "cache-comparison", title: "the cache's own comparison with the store", run: comparison, limit: 15 * time.Minute, long: true},
	{name: "two-apiservers", title: "two apiservers", run: pair},
	{name: "kills", title: "a store that is killed", run: kills, limit: 15 * time.Minute, long: true},
	{name: "links", title: "links to the store", run: links},
	{name: "storms", title: "much that comes and goes", run: storms, limit: 30 * time.Minute, long: true},
	{name: "cache-fill", title: "filling the cache", run: fills, limit: 30 * time.Minute, long: true},
	{name: "streams", title: "streamed lists", run: streams},
	{name: "leader-kills", title: "three members, the leader killed", run: leaderKills, limit: 5 * time.Minute},
	{name: "decoding", title: "stored objects as JSON", run: decoding},
	{name: "undo", title: "history and undo", run: undoing, limit: 10 * time.Minute, long: true},
	{name: "moves", title: "to etcd and back", run: moves},
	{name: "kine", title: "from kine", run: fromKine, limit: 10 * time.Minute, long: true},
	{name: "top", title: "top and recent deletions", run: top},
	{name: "backup", title: "restored from a backup", run: backups, long: true},
	{name: "overrides", title: "leases and events in stores of their own", run: overrides},
	{name: "flood", title: "a full quota, and undo after it", run: flood, limit: 10 * time.Minute, long: true},
	{name: "data-model", title: "the page on the data model", run: dataModel, long: true},
	{name: "undo-controllers", title: "undo under controllers", run: underControllers(""), limit: 10 * time.Minute, long: true},
	{name: "undo-secrets", title: "undo under controllers, Secrets encrypted", run: underControllers("secrets"), limit: 10 * time.Minute, long: true},
	{name: "undo-all-encrypted", title: "undo under controllers, all encrypted", run: underControllers("*.*"), limit: 10 * time.Minute, long: true},
	{name: "disks", title: "accidents of the disk", run: diskAccidents, long: true},
	{name: "undo-edits", title: "the undo of a bad edit", run: badEdits, limit: 10 * time.Minute, long: true},
	{name: "undo-owners", title: "the undo of custom resources that own Deployments", run: ownedDeployments, limit: 10 * time.Minute, long: true},
	{name: "undo-encrypted-owners", title: "the undo of encrypted workloads with owners", run: encryptedWorkloads, limit: 10 * time.Minute, long: true},
	{name: "undo-random", title: "the undo of random edits, judged by the apiserver", run: randomReversals, limit: 14 * time.Minute, long: true},
	{name: "undo-helm", title: "the undo of a bad apply and a bad Helm upgrade", run: badBatches, limit: 10 * time.Minute, long: true},
}

// test is what a check gets.
type test struct {
	ctx            context.Context
	world          *world
	random         *rand.Rand
	namespace      string // a name that no other check uses
	name           string // of the check
	scale          float64
	env            []string // of the programs that the check runs, beside the judge's
	passed, failed int64
}

// part is one thing that holds or does not. What it needs and does not get ends it; the check goes on.
type part struct {
	ctx context.Context
	t   *test
	saw string
}

// errEnd ends a part.
var errEnd = errors.New("end of part")

// part runs one part and prints its line.
func (t *test) part(name string, run func(p *part)) {
	p := &part{ctx: t.ctx, t: t}
	began, verdict := time.Now(), "ok"
	func() {
		defer func() {
			if reason := recover(); reason == errEnd {
				verdict = "FAILED"
			} else if reason != nil {
				panic(reason)
			}
		}()
		run(p)
	}()
	if verdict == "ok" {
		t.passed++
	} else {
		t.failed++
	}
	fmt.Printf("%-6s %s %5.1f s  %s: %s\n", verdict, t.name, time.Since(began).Seconds(), name, p.saw)
}

// sees notes what the line is to show.
func (p *part) sees(format string, args ...any) { p.saw = fmt.Sprintf(format, args...) }

// holds ends the part if something does not.
func (p *part) holds(holds bool, format string, args ...any) {
	if !holds {
		p.sees(format, args...)
		panic(errEnd)
	}
}

// must ends the part on an error.
func (p *part) must(err error, format string, args ...any) {
	p.holds(err == nil, "%s: %v", fmt.Sprintf(format, args...), err)
}

// await repeats until what it asks is true, at most limit.
func (p *part) await(limit time.Duration, what string, ask func() bool) {
	p.awaitEvery(20*time.Millisecond, limit, what, ask)
}

// awaitEvery is await for what is dear to ask.
func (p *part) awaitEvery(pause, limit time.Duration, what string, ask func() bool) {
	deadline := time.Now().Add(limit)
	for !ask() {
		p.holds(time.Now().Before(deadline) && p.ctx.Err() == nil, "%s: not within %v", what, limit)
		time.Sleep(pause)
	}
}

// scaled is a number of things, or the part of it that --scale asks for.
func (t *test) scaled(n int) int { return max(1, int(float64(n)*t.scale)) }

// each runs n functions at the same time, and returns the first error once all have returned.
func each(n int, run func(i int) error) error {
	failures := make([]error, n)
	var group sync.WaitGroup
	for i := range n {
		group.Go(func() { failures[i] = run(i) })
	}
	group.Wait()
	for _, err := range failures {
		if err != nil {
			return err
		}
	}
	return nil
}

// runCheck runs one check in a namespace of its own; if anything failed, it shows what the servers wrote last.
func runCheck(ctx context.Context, w *world, c check, seed uint64, scale float64) (passed, failed int64) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.limit, checkLimit))
	defer cancel()
	began := time.Now()
	t := &test{
		ctx: ctx, world: w, random: rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(c.name))))),
		namespace: "check-" + c.name, name: c.name, scale: scale,
	}
	func() {
		defer func() {
			if reason := recover(); reason != nil && reason != errEnd {
				panic(reason)
			}
		}()
		c.run(t)
	}()
	fmt.Printf("       %s %5.1f s  %s: %d ok, %d failed\n", c.name, time.Since(began).Seconds(), c.title, t.passed, t.failed)
	if t.failed > 0 {
		w.showLogs()
	}
	return t.passed, t.failed
}
