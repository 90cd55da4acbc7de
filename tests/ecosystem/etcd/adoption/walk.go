// Walks a seeded sequence of starts, kills, hand-backs and their undoing on three members. An operator who follows the
// advice of the messages must then get one cluster with every acknowledged write.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

const (
	walkSteps = 30
	// adviceRoundsMax bounds the messages that the operator follows before all members serve.
	adviceRoundsMax = 5
	wasHandedBack   = "it was handed back to etcd; start etcd on all members"
)

// walk knows only what an operator knows: the commands that ran, and the logs.
type walk struct {
	t      *trial
	c      cluster
	random *rand.Rand
	// steps is the sequence so far, for the verdict.
	steps []string
	// written has the revision of each acknowledged key.
	written map[string]int64
	// latest is the latest hand-back; nil before the first.
	latest *wayBack
}

// wayBack is one hand-back of the cluster, which may have reached only some members.
type wayBack struct {
	snapshot string
	// clusterID is what every run of the command must print.
	clusterID string
	done      map[*node]bool
	// firstProcess is the number of processes that were started before it.
	firstProcess int
}

func walks(versions []servers.Version, seed uint64, count int) []story {
	var stories []story
	for i := range count {
		own := seed + uint64(i)
		version := versions[own%uint64(len(versions))]
		stories = append(stories, story{fmt.Sprintf("walk %d with %s", own, version.Name), func(t *trial) { takeWalk(t, version, own) }})
	}
	return stories
}

func takeWalk(t *trial, version servers.Version, seed uint64) {
	w := &walk{t: t, c: t.startEtcds(version, 3), random: rand.New(rand.NewPCG(seed, 0)), written: map[string]int64{}}
	defer func() {
		if why := recover(); why != nil {
			panic(failure(fmt.Sprintf("%v\nafter %s", why, strings.Join(w.steps, ", "))))
		}
	}()
	// As in the README.
	w.c.each(func(n *node) { n.flags = append(n.flags, "--initial-cluster-state=existing") })
	w.mustWrite()

	for range walkSteps {
		w.step()
		// The pause awaits nothing. It decides how far a start gets before the next step.
		time.Sleep(time.Duration(w.random.IntN(40)*w.random.IntN(40)) * time.Millisecond)
		w.tryWrite()
	}

	w.migrate()
	w.beginHandBack()
	w.returnToEtcd()
	t.note("%d writes; %s", len(w.written), w.adviceTaken())
}

func (w *walk) record(format string, values ...any) {
	w.steps = append(w.steps, fmt.Sprintf(format, values...))
}

func (w *walk) adviceTaken() string {
	counts := map[string]int{}
	for _, step := range w.steps {
		if advice, found := strings.CutPrefix(step, "advice: "); found {
			kind, _, _ := strings.Cut(advice, " on ")
			counts[kind]++
		}
	}
	return "advice taken: " + strings.TrimPrefix(fmt.Sprint(counts), "map")
}

// step takes one action on some members. Their choice takes the same random numbers whatever state they are in.
func (w *walk) step() {
	some := slices.Clone(w.c)
	w.random.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })
	some = some[:1+w.random.IntN(len(some))]
	killAfter := time.Duration(w.random.IntN(600)) * time.Millisecond
	var names []string
	some.each(func(n *node) { names = append(names, n.name) })

	switch w.random.IntN(14) {
	case 0, 1, 2:
		w.record("sternpost on %v", names)
		some.each(func(n *node) { n.kill(); n.startSternpost() })
	case 3, 4:
		w.record("etcd on %v", names)
		some.each(func(n *node) { n.kill(); n.startEtcd() })
	case 5:
		w.record("kill %v", names)
		some.each((*node).kill)
	case 6:
		w.record("terminate %v", names)
		some.each((*node).terminate)
	case 7:
		w.record("hand back %v, killed after %v", names, killAfter)
		w.handBackSome(some, killAfter)
	case 8, 9:
		w.record("hand back %v, killed after %v, and start etcd there", names, killAfter)
		w.handBackSome(some, killAfter)
		some.each((*node).startEtcd)
		if len(some) > 1 {
			some[0].awaitReads()
		}
	case 10:
		w.record("undo on %v", names)
		w.undoSome(some)
	case 11, 12:
		w.record("give a migration up")
		w.giveMigrationUp()
	default:
		w.migrate()
	}
}

// giveMigrationUp kills all members as soon as one has taken over, and starts etcd again.
func (w *walk) giveMigrationUp() {
	if !slices.ContainsFunc(w.c, (*node).isEtcds) {
		w.beginHandBack()
		w.returnToEtcd()
	}
	w.c.each((*node).kill)
	w.c.each((*node).startSternpost)
	w.t.until("a member has taken over, or gives advice", func() bool {
		return w.advice() != nil || slices.ContainsFunc(w.c, func(n *node) bool { return !n.isEtcds() })
	})
	w.c.each((*node).kill)

	unmoved := slices.DeleteFunc(slices.Clone(w.c), func(n *node) bool { return !n.isEtcds() })
	w.c.each((*node).startEtcd)
	// Before that, the files may be from different hand-backs, and form no quorum.
	if len(unmoved) > 1 && w.hasEtcdServed() {
		unmoved[0].awaitReads()
	}
}

// tryWrite puts a key through each member that runs, whichever cluster that member is in.
func (w *walk) tryWrite() {
	for _, n := range w.c {
		if n.hasEnded() {
			continue
		}
		key := fmt.Sprintf("walk/%d/%s", len(w.steps), n.name)
		ctx, cancel := context.WithTimeout(w.t.ctx, 300*time.Millisecond)
		if reply, err := n.kv().Put(ctx, &pb.PutRequest{Key: []byte(key)}); err == nil {
			w.written[key] = reply.Header.Revision
		}
		cancel()
	}
}

func (w *walk) mustWrite() {
	key := fmt.Sprintf("walk/%d/settled", len(w.steps))
	w.c[0].put(key, "")
	w.written[key] = w.c[0].read(key).Kvs[0].ModRevision
}

// expectOneCluster checks that all members serve the same history, with each acknowledged write at its revision.
func (w *walk) expectOneCluster() {
	w.mustWrite()
	id := w.c[0].read("nothing").Header.ClusterId
	for _, n := range w.c {
		reply := n.read("walk/")
		w.t.holds(reply.Header.ClusterId == id, "%s is in another cluster", n.name)
		found := map[string]int64{}
		for _, kv := range reply.Kvs {
			found[string(kv.Key)] = kv.ModRevision
		}
		for key, revision := range w.written {
			w.t.holds(found[key] == revision, "%s has %s at revision %d, not %d", n.name, key, found[key], revision)
		}
	}
	w.c.expectHistory(w.c[0].history())
}

// hasEtcdServed is true if an etcd has led since the latest hand-back, or if there was none.
func (w *walk) hasEtcdServed() bool {
	if w.latest == nil {
		return true
	}
	return slices.ContainsFunc(w.t.processes[w.latest.firstProcess:], func(p *process) bool {
		return strings.HasPrefix(p.name, "etcd") && strings.Contains(p.log(), "became leader at term")
	})
}

// handBackSome goes on with a hand-back that etcd has served, or else begins a new one.
func (w *walk) handBackSome(some cluster, killAfter time.Duration) {
	w.c.each((*node).kill)
	w.undoSome(w.c)
	if w.hasEtcdServed() && len(w.leftOut()) == 0 && slices.ContainsFunc(w.c, (*node).isEtcds) {
		w.migrate()
	}
	if !slices.ContainsFunc(w.c, (*node).isEtcds) {
		w.beginHandBack()
	}

	for _, n := range some {
		if w.latest.done[n] {
			continue
		}
		doomed := w.t.start("hand-back "+n.name, w.t.sternpost, w.handBackArguments(n)...)
		select {
		case <-doomed.ended:
		case <-time.After(killAfter):
			doomed.stop(syscall.SIGKILL)
		}
		n.expectGuard()
		w.handBack(n)
	}
}

func (w *walk) beginHandBack() {
	w.c.each((*node).kill)
	w.latest = &wayBack{snapshot: w.c.furthestExport(), done: map[*node]bool{}, firstProcess: len(w.t.processes)}
}

// acceptUnacknowledged lets a member drop writes that it has logged without a quorum. The furthest export has all others.
const acceptUnacknowledged = "--accept-lost-writes"

func (w *walk) handBackArguments(n *node) []string {
	return []string{"hand-back", "--data-dir", n.dataDir, "--snapshot", w.latest.snapshot, acceptUnacknowledged}
}

// handBack runs the command to its end. A second run after a complete one only tidies up.
func (w *walk) handBack(n *node) {
	w.latest.done[n] = true
	if n.isEtcds() {
		w.t.awaitRefusal(w.t.start("hand-back "+n.name, w.t.sternpost, w.handBackArguments(n)...), "so start etcd")
		return
	}

	id := n.handBack("--snapshot", w.latest.snapshot, acceptUnacknowledged)
	w.t.holds(w.latest.clusterID == "" || w.latest.clusterID == id, "%s is handed back to another cluster", n.name)
	w.latest.clusterID = id
}

// leftOut lists the members that the latest hand-back has not reached.
func (w *walk) leftOut() cluster {
	return slices.DeleteFunc(slices.Clone(w.c), func(n *node) bool { return w.latest == nil || w.latest.done[n] })
}

// undoSome takes the second way that a refused start names, if its condition holds.
func (w *walk) undoSome(some cluster) {
	for _, n := range w.c {
		if n.isEtcds() {
			n.kill()
		}
	}
	if w.hasEtcdServed() {
		return
	}

	for _, n := range some {
		if !w.latest.done[n] {
			continue
		}
		listing := func() string { return w.t.command("find", n.dataDir, "-printf", "%p %s %T@\n") }
		before := listing()
		n.startSternpost()
		w.t.awaitRefusal(n.process, "only if etcd has served on no member since, undo the hand-back")
		w.t.holds(listing() == before, "the refused start has changed the directory of %s", n.name)

		w.record("advice: undo the hand-back on %s", n.name)
		n.replaceFolder("sternpost-data")
		delete(w.latest.done, n)
	}
}

// replaceFolder gives a kept folder the name `member`.
func (n *node) replaceFolder(kept string) {
	check(os.RemoveAll(filepath.Join(n.dataDir, "member")))
	check(os.Rename(filepath.Join(n.dataDir, kept), filepath.Join(n.dataDir, "member")))
}

// returnToEtcd completes the latest hand-back, and starts etcd on all members until they are healthy.
func (w *walk) returnToEtcd() {
	w.c.each((*node).kill)
	w.leftOut().each(w.handBack)
	w.c.each((*node).startEtcd)
	w.expectOneCluster()
}

// migrate starts Sternpost on all members, and follows each message until all serve.
func (w *walk) migrate() {
	w.record("migrate")
	for range adviceRoundsMax {
		w.c.each((*node).kill)
		w.c.each((*node).startSternpost)

		var follow func()
		w.t.until("all members serve, or one gives advice", func() bool {
			follow = w.advice()
			return follow != nil || !slices.ContainsFunc(w.c, func(n *node) bool { return !n.isReady() })
		})
		if follow == nil {
			w.expectOneCluster()
			return
		}
		w.c.each((*node).kill)
		follow()
	}
	w.t.holds(false, "the advice leads in a circle")
}

func (n *node) isReady() bool {
	ctx, cancel := context.WithTimeout(n.t.ctx, time.Second)
	defer cancel()
	return n.probe(ctx, "/readyz") == nil
}

// advice is the action that a member's log asks for; nil if there is none yet.
func (w *walk) advice() func() {
	for _, n := range w.c {
		hasEnded := n.hasEnded()
		log := n.log()
		switch {
		case strings.Contains(log, wasHandedBack), strings.Contains(log, "if it was left out of a hand-back") && len(w.leftOut()) > 0:
			return w.endHandBack
		case strings.Contains(log, "to keep those writes, go back to etcd on all members"):
			return func() { w.endPartialMigration(n) }
		}
		w.t.holds(!hasEnded, "%s has ended without a known advice", n.name)
	}
	return nil
}

func (w *walk) endHandBack() {
	if !w.hasEtcdServed() {
		w.undoSome(w.c)
		return
	}
	w.record("advice: start etcd")
	w.returnToEtcd()
}

// endPartialMigration undoes a migration that never had a quorum. After one that had, it replaces the late member.
func (w *walk) endPartialMigration(late *node) {
	migrated := slices.DeleteFunc(slices.Clone(w.c), (*node).isEtcds)
	if len(migrated) == 1 {
		w.record("advice: undo the migration on %s", migrated[0].name)
		migrated[0].replaceFolder("etcd-member")
		w.returnToEtcd()
		return
	}

	w.record("advice: rejoin on %s", late.name)
	check(os.RemoveAll(late.dataDir))
	migrated.each((*node).startSternpost)
	migrated.each((*node).awaitReads)
	late.process = w.t.start("sternpost "+late.name, w.t.sternpost, slices.Concat(late.flags, []string{"--adopt-etcd-data", "--rejoin"})...)
	late.awaitReads()
}
