// The comparisons of etcd and its replica: events, keys, hashes and leases.
package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
)

// span is a range of revisions, with both ends.
type span struct{ First, Last int64 }

func (s span) overlaps(other span) bool { return s.First <= other.Last && other.First <= s.Last }

// change is a key's version, or its deletion, which has the version 0.
type change struct {
	Key                              string
	Revision, Create, Version, Lease int64
	ValueCRC                         uint32
	IsDeletion                       bool
}

func changeOf(kv *mvccpb.KeyValue) change {
	return change{string(kv.Key), kv.ModRevision, kv.CreateRevision, kv.Version, kv.Lease, crc32.ChecksumIEEE(kv.Value), false}
}

// recording has the events of a watch of all keys, which is resumed after each failure.
type recording struct {
	sync.Mutex
	next   int64
	events []change
	// gaps are the revisions that were compacted before the watch had them.
	gaps []span
}

// record watches all these nodes. Of several nodes, the first that delivers a revision counts.
func (t *trial) record(from int64, nodes ...*node) *recording {
	r := &recording{next: from}
	for _, n := range nodes {
		go func() {
			for ; t.ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				r.watch(t.ctx, n, len(nodes) > 1)
			}
		}()
	}
	return r
}

func (r *recording) watch(ctx context.Context, n *node, isShared bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := n.Watch(ctx, grpc.WaitForReady(true))
	if err != nil {
		return
	}
	create := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: r.reached() + 1}
	// Recv reports a failure too.
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	for {
		response, err := stream.Recv()
		if err != nil || !r.add(response, isShared) {
			return
		}
	}
}

// add is false if the watch must begin again.
func (r *recording) add(response *pb.WatchResponse, isShared bool) bool {
	r.Lock()
	defer r.Unlock()
	if response.CompactRevision > 0 && !isShared {
		gap := span{r.next, response.CompactRevision}
		if last := len(r.gaps) - 1; last >= 0 && r.gaps[last].Last == r.next-1 {
			// Another compaction came before the new watch.
			gap.First = r.gaps[last].First
			r.gaps = r.gaps[:last]
		}
		r.gaps = append(r.gaps, gap)
		r.next = gap.Last + 1
	}

	known := r.next - 1
	for _, event := range response.Events {
		c := changeOf(event.Kv)
		c.IsDeletion = event.Type == mvccpb.DELETE
		if isShared && c.Revision <= known {
			continue
		}
		if isShared && c.Revision > r.next {
			// Some versions of etcd lose events.
			return false
		}
		r.events = append(r.events, c)
		r.next = c.Revision + 1
	}
	return !response.Canceled
}

func (r *recording) reached() int64 {
	r.Lock()
	defer r.Unlock()
	return r.next - 1
}

// recreatesKey is true if a revision deletes a key and then puts it.
func (r *recording) recreatesKey(revision int64) bool {
	r.Lock()
	defer r.Unlock()
	deleted := map[string]bool{}
	for _, c := range r.events {
		if c.Revision != revision {
			continue
		}
		if deleted[c.Key] {
			return true
		}
		deleted[c.Key] = c.IsDeletion
	}
	return false
}

// recorded waits for a revision, and returns the events up to it, and all gaps.
func (t *trial) recorded(r *recording, revision int64) ([]change, []span) {
	t.until(fmt.Sprint("a watch delivers revision ", revision), func() bool { return r.reached() >= revision })
	r.Lock()
	defer r.Unlock()
	return slices.DeleteFunc(slices.Clone(r.events), func(c change) bool { return c.Revision > revision }), slices.Clone(r.gaps)
}

// compareEvents returns how many events were equal, and the number of holes.
func (t *trial) compareEvents(ofEtcd, ofReplica *recording, revision int64) (int, int) {
	want, _ := t.recorded(ofEtcd, revision)
	got, gaps := t.recorded(ofReplica, revision)
	holes := t.awaitStatus("following").Replica.Holes
	for _, gap := range gaps {
		holds(slices.ContainsFunc(holes, gap.overlaps), "the replica's watch has lost the revisions %v, and its holes are %v", gap, holes)
		want = slices.DeleteFunc(want, func(c change) bool { return gap.overlaps(span{c.Revision, c.Revision}) })
	}

	if *falsify {
		got[len(got)/2].Version++
	}
	expectEqual("event", want, got)
	return len(got), len(holes)
}

func expectEqual(what string, want, got []change) {
	for at := range min(len(want), len(got)) {
		if want[at] != got[at] {
			panic(fmt.Sprintf("%s %d differs: etcd has %#v, the replica %#v", what, at, want[at], got[at]))
		}
	}
	holds(len(want) == len(got), "etcd has %d %ss, the replica %d", len(want), what, len(got))
}

// keys reads a revision, which the node must have reached. It does not involve the rest of the cluster.
func (t *trial) keys(n *node, revision int64) (keys []change) {
	for _, kv := range ask(t, n.Range, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision, Serializable: true}).Kvs {
		keys = append(keys, changeOf(kv))
	}
	return keys
}

// compareStores writes a key, compares keys and hashes at that revision, and returns it. Nothing may compact meanwhile.
func (t *trial) compareStores() int64 {
	t.expectNoAlarm()
	revision := t.put("compared", "", 0)
	holds(t.revision(t.replica) >= revision, "a linearizable read lacks revision %d", revision)
	expectEqual("key", t.keys(t.members[0], revision), t.keys(t.replica, revision))

	// The replica learns of a compaction within a second, and etcd's hash is in flux while it compacts.
	t.await(fmt.Sprint("equal hashes at revision ", revision), func(ctx context.Context) error {
		var hashes []string
		for _, n := range append(t.members, t.replica) {
			reply, err := n.HashKV(ctx, &pb.HashKVRequest{Revision: revision})
			if err != nil {
				return err
			}
			hashes = append(hashes, fmt.Sprintf("%d compacted at %d", reply.Hash, reply.CompactRevision))
		}
		if len(slices.Compact(slices.Clone(hashes))) > 1 {
			return fmt.Errorf("the members have %q, the replica %q", hashes[:3], hashes[3])
		}
		return nil
	})

	status := t.awaitStatus("following", "--compare-hashes")
	holds(status.Replica.Hashes == "equal" && !status.hasFailed, "status --compare-hashes: %+v", status)
	t.expectNoAlarm()
	return revision
}

// expectNoAlarm reads the log, which also has the alarms that have passed.
func (t *trial) expectNoAlarm() {
	alarm := regexp.MustCompile(`.*(stops following|replica differ|are unequal|it is cluster).*`).FindString(t.replicaLog())
	holds(alarm == "", "a false alarm: %s", alarm)
}

// leases are the granted TTLs by id, as the API has them. A replica asks etcd for those.
func (t *trial) leases(n *node) map[int64]int64 {
	// A member lists its leases without asking the leader.
	t.revision(n)
	granted := map[int64]int64{}
	for _, lease := range ask(t, n.LeaseLeases, &pb.LeaseLeasesRequest{}).Leases {
		granted[lease.ID] = ask(t, n.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: lease.ID}).GrantedTTL
	}
	return granted
}

// storedLeases are those of the replica's snapshot, which a restore would get.
func (t *trial) storedLeases() map[int64]int64 {
	file := filepath.Join(t.dir, "leases.db")
	t.await("a snapshot of the replica", func(ctx context.Context) error {
		_, err := command(ctx, t.version.Etcdctl, "--endpoints", t.replica.Endpoint, "snapshot", "save", file)
		return err
	})
	db := must(bbolt.Open(file, 0o600, &bbolt.Options{ReadOnly: true}))
	defer db.Close()

	granted := map[int64]int64{}
	check(db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("lease")).ForEach(func(_, row []byte) error {
			var lease leasepb.Lease
			err := proto.Unmarshal(row, &lease)
			granted[lease.ID] = lease.TTL
			return err
		})
	}))
	return granted
}

// awaitLeases waits until these leases are etcd's. Leases may expire meanwhile, and the replica lists them every 10 seconds.
func (t *trial) awaitLeases(ofReplica func() map[int64]int64) {
	t.await("equal leases and granted TTLs", func(context.Context) error {
		want := t.leases(t.members[0])
		if got := ofReplica(); !maps.Equal(want, got) {
			time.Sleep(300 * time.Millisecond)
			return fmt.Errorf("etcd has %v, the replica %v", want, got)
		}
		return nil
	})
}
