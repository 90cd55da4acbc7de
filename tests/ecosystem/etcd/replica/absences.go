// The checks of a replica that lacks many revisions.
package main

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A watch catches up on the first number of revisions, and a snapshot on the second.
const shortAbsence, longAbsence = 6_500, 32_500

// writeMany makes at least so many revisions, with deletions among them.
func (t *trial) writeMany(revisions int64) {
	etcd := t.members[0]
	goal := t.revision(etcd) + revisions
	var writers sync.WaitGroup
	for writer := range 128 {
		writers.Go(func() {
			key := fmt.Appendf(nil, "many/%d", writer)
			for n := 0; t.ctx.Err() == nil; n++ {
				if n%7 == 0 {
					_, _ = etcd.DeleteRange(t.ctx, &pb.DeleteRangeRequest{Key: key})
				}
				reply, err := etcd.Put(t.ctx, &pb.PutRequest{Key: key, Value: fmt.Append(nil, n)})
				if err == nil && reply.Header.Revision >= goal {
					return
				}
			}
		})
	}
	writers.Wait()
}

// whileWriting has etcd make revisions with new leases all through `work`.
func (t *trial) whileWriting(work func()) {
	var isDone atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for n := 0; !isDone.Load(); n++ {
			lease, _ := t.members[0].LeaseGrant(t.ctx, &pb.LeaseGrantRequest{TTL: 1000})
			_, _ = t.members[0].Put(t.ctx, &pb.PutRequest{Key: fmt.Append(nil, "meanwhile/", n), Lease: lease.GetID()})
			// Without a pause, this writer would take the cores from the copy.
			time.Sleep(10 * time.Millisecond)
		}
	})
	defer writer.Wait()
	defer isDone.Store(true)
	work()
}

func (t *trial) countInLog(pattern string) int {
	return len(regexp.MustCompile(pattern).FindAllString(t.replicaLog(), -1))
}

func catchesUpAfterAbsences(t *trial) {
	const spooled = `during the copy.* revisions=[1-9]`
	t.startEtcd()
	// A copy must take seconds, or etcd might make no revision during it.
	for n := range 100 {
		t.put(fmt.Sprint("large/", n), noise(n, 1<<20), 0)
	}
	t.whileWriting(func() {
		t.spawnReplica()
		t.revision(t.replica)
	})
	holds(t.countInLog(spooled) == 1, "the first copy has kept no changes")
	from := t.compareStores() + 1
	ofEtcd := t.record(from, t.members[0])

	for snapshots, revisions := range []int64{shortAbsence, longAbsence} {
		kill(t.replica)
		t.writeMany(revisions)
		t.whileWriting(func() { t.restart(t.replica) })
		t.compareStores()
		holds(t.countInLog("applied a snapshot") == snapshots, "%d revisions did not take %d snapshots", revisions, snapshots)
		holds(t.countInLog(spooled) == 1+snapshots, "a copy has kept no changes")
	}

	t.awaitLeases(t.storedLeases)
	events, holes := t.compareEvents(ofEtcd, t.record(from, t.replica), t.compareStores())
	holds(events > shortAbsence+longAbsence && holes == 0, "%d events have arrived, with %d holes", events, holes)
}

// A copy ignores the quota, so a full replica would fetch one snapshot after another.
func fullReplicaFetchesNoSnapshot(t *trial) {
	t.start("--quota-backend-bytes=1000000")
	for n := 0; !strings.Contains(t.replicaLog(), "the replica is full"); n++ {
		holds(n < 2000, "the replica does not fill up")
		t.put(fmt.Sprint("large/", n), noise(n, 50_000), 0)
	}
	kill(t.replica)
	t.writeMany(longAbsence)
	before := t.countInLog("the replica is full")

	check(t.replica.Spawn())
	t.until("the replica has tried each member", func() bool { return t.countInLog("the replica is full") >= before+len(t.members) })
	holds(t.countInLog("fetching a snapshot") == 1, "a full replica has fetched a snapshot")
}

// noise is a value that does not compress.
func noise(seed, size int) string {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(value)
	return string(value)
}
