// Rounds of random requests, each with one fault and all comparisons.
package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// batch is the number of requests before a fault, during it, and after it.
const batch = 100

// round has what a fault needs.
type round struct {
	*trial
	writer    *writer
	ofReplica *recording
	// meanwhile sends the requests that belong between a fault and its repair.
	meanwhile func()
}

var faults = []struct {
	name   string
	strike func(round)
}{
	{"a kill of the followed member", func(r round) {
		member := r.followed()
		kill(member)
		r.meanwhile()
		r.restart(member)
	}},
	{"a kill of all members", func(r round) {
		kill(r.members...)
		r.restart(r.members...)
		r.meanwhile()
	}},
	{"a kill of the replica", func(r round) { r.killReplica(func() {}) }},
	{"a hole", func(r round) {
		var head int64
		r.killReplica(func() {
			head = r.put("hole", "", 0)
			r.recorded(r.writer.ofEtcd, head)
			r.compact(head)
			r.writer.compacted = head
		})
		holes := r.awaitStatus("following").Replica.Holes
		holds(slices.ContainsFunc(holes, span{head, head}.overlaps), "the holes %v lack revision %d", holes, head)
	}},
	{"a partition of the followed member", func(r round) {
		member := r.followed()
		defer pause(member)()
		r.meanwhile()
		r.until("the replica follows another member", func() bool { return r.followed() != member })
	}},
	{"a partition of the other members", func(r round) {
		member := r.followed()
		resume := pause(slices.DeleteFunc(slices.Clone(r.members), func(n *node) bool { return n == member })...)
		r.awaitStatus("interrupted")
		resume()
		r.meanwhile()
	}},
	{"a partition of the replica", func(r round) {
		defer pause(r.replica)()
		r.meanwhile()
	}},
	{"a comparison of hashes", func(r round) {
		r.awaitStatus("following", "--compare-hashes")
		r.meanwhile()
	}},
}

// killReplica allows no random compaction until the replica's watch is back, which would rightly end that watch.
func (r round) killReplica(beforeRestart func()) {
	r.writer.compacting.Lock()
	defer r.writer.compacting.Unlock()
	r.recorded(r.ofReplica, r.writer.compacted)

	kill(r.replica)
	r.meanwhile()
	beforeRestart()
	r.restart(r.replica)
	r.recorded(r.ofReplica, r.revision(r.replica))
}

func (t *trial) compact(revision int64) {
	once(t, t.members[0].Compact, &pb.CompactionRequest{Revision: revision}, rpctypes.ErrGRPCCompacted)
}

func followsRandomRequests(t *trial) {
	t.start()
	ofEtcd := t.record(2, t.members...)
	ofReplica := t.record(2, t.replica)
	w := &writer{t: t, rng: rand.New(rand.NewPCG(*seed, 1)), ofEtcd: ofEtcd, compacted: 1}
	rng := rand.New(rand.NewPCG(*seed, 2))
	order := rng.Perm(len(faults))

	var events, holes int
	for number := range *rounds {
		fault := faults[order[number%len(order)]]
		began := time.Now()
		isUnderLoad := rng.IntN(3) > 0
		t.note = fmt.Sprintf("seed %d, round %d, %s, under load %v: ", *seed, number+1, fault.name, isUnderLoad)

		// Under load, the fault and its repair each meet a batch that is under way.
		var writing sync.WaitGroup
		begin := func() {
			writing.Wait()
			sent := w.sent.Load()
			writing.Go(func() { w.write(batch) })
			t.until("the requests begin", func() bool { return w.sent.Load() >= sent+batch/4 })
			if !isUnderLoad {
				writing.Wait()
			}
		}
		begin()
		fault.strike(round{t, w, ofReplica, begin})
		begin()
		writing.Wait()
		w.reading.Wait()

		revision := t.compareStores()
		events, holes = t.compareEvents(ofEtcd, ofReplica, revision)
		all, _ := t.recorded(ofEtcd, revision)
		w.checkReads(all)
		t.awaitLeases(func() map[int64]int64 { return t.leases(t.replica) })
		fmt.Printf("      etcd %s: %srevision %d, %d holes, %.1f s\n", t.version.Name, t.note, revision, holes, time.Since(began).Seconds())
	}

	t.awaitLeases(t.storedLeases)
	t.compareStores()
	holds(len(w.reads) > 0, "the replica has answered no read")
	t.note = fmt.Sprintf("%d faults, %d requests, %d acknowledged, %d compactions, %d equal events, %d holes, %d fresh reads; ",
		*rounds, w.sent.Load(), w.acknowledged.Load(), w.compactions.Load(), events, holes, len(w.reads))
}
