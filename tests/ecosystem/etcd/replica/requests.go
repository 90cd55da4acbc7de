// Random requests to etcd, and the linearizable reads at the replica that follow them.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// requestTimeout gives up a request that a fault has swallowed.
const requestTimeout = 2 * time.Second

// writer sends one request at a time. A request may fail, because etcd's watch says what has happened.
type writer struct {
	t      *trial
	rng    *rand.Rand
	ofEtcd *recording
	// leases were asked for and not revoked.
	leases    []int64
	lastLease int64

	sent, acknowledged, compactions atomic.Int64

	// compacting is held during a compaction, and by a fault that allows none. It guards compacted.
	compacting sync.Mutex
	compacted  int64

	reading   sync.WaitGroup
	readsLock sync.Mutex
	reads     []read
}

// read is the replica's answer for a key, which was asked for after etcd had acknowledged a revision.
type read struct {
	key          string
	acknowledged int64
	reply        *pb.RangeResponse
}

func (w *writer) write(requests int) {
	for range requests {
		member := w.t.members[w.sent.Add(1)%3]
		if up := slices.IndexFunc(w.t.members, func(n *node) bool { return !n.isDown.Load() }); member.isDown.Load() && up >= 0 {
			member = w.t.members[up]
		}
		key := w.key()
		isRead := w.rng.IntN(4) == 0

		ctx, cancel := context.WithTimeout(w.t.ctx, requestTimeout)
		header := w.request(ctx, member, key)
		cancel()
		if header == nil {
			// Otherwise an election would use up all requests.
			time.Sleep(20 * time.Millisecond)
			continue
		}
		w.acknowledged.Add(1)
		if isRead {
			w.reading.Go(func() { w.read(key, header.Revision) })
		}
	}
}

// request returns the header of the reply; nil after a failure.
func (w *writer) request(ctx context.Context, member *node, key []byte) *pb.ResponseHeader {
	switch n := w.rng.IntN(100); {
	case n < 2:
		return w.compact(ctx, member, int64(w.rng.IntN(2)*w.rng.IntN(40)), w.rng.IntN(2) == 0)
	case n < 7:
		w.lastLease++
		w.leases = append(w.leases, w.lastLease)
		ttl := []int64{1, 2, 1000 + w.rng.Int64N(5000)}[w.rng.IntN(3)]
		reply, _ := member.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: w.lastLease, TTL: ttl})
		return reply.GetHeader()
	case n < 10 && len(w.leases) > 0:
		at := w.rng.IntN(len(w.leases))
		reply, _ := member.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: w.leases[at]})
		w.leases = slices.Delete(w.leases, at, at+1)
		return reply.GetHeader()
	case n < 20:
		reply, _ := member.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key})
		return reply.GetHeader()
	case n < 23:
		reply, _ := member.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key, RangeEnd: w.key()})
		return reply.GetHeader()
	case n < 45:
		reply, _ := member.Txn(ctx, w.txn(key))
		return reply.GetHeader()
	default:
		reply, _ := member.Put(ctx, w.put(key).GetRequestPut())
		return reply.GetHeader()
	}
}

func (w *writer) key() []byte {
	return fmt.Appendf(nil, "%s%02d", []string{"\x00\xff", "/registry/pods/a/", "k"}[w.rng.IntN(3)], w.rng.IntN(15))
}

func (w *writer) put(key []byte) *pb.RequestOp {
	value := strings.Repeat(fmt.Sprintf("%08x", w.rng.Uint32()), []int{0, 1, 8, 100, 1000}[w.rng.IntN(5)])
	put := &pb.PutRequest{Key: key, Value: []byte(value)}
	if w.rng.IntN(4) == 0 && len(w.leases) > 0 {
		put.Lease = w.leases[len(w.leases)-1-w.rng.IntN(min(len(w.leases), 3))]
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}

func deletion(key, end []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key, RangeEnd: end}}}
}

func nested(ops ...*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: ops}}}
}

// txn may change a key twice. etcd's check for that overlooks a later nested deletion, and a range without an end.
func (w *writer) txn(key []byte) *pb.TxnRequest {
	switch w.rng.IntN(8) {
	case 0, 1:
		return &pb.TxnRequest{Success: []*pb.RequestOp{nested(w.put(key)), nested(deletion(key, nil))}}
	case 2:
		return &pb.TxnRequest{Success: []*pb.RequestOp{deletion(key, []byte{0}), nested(w.put(key))}}
	}

	exists := &pb.Compare{Key: key, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Version{}}
	txn := &pb.TxnRequest{Compare: []*pb.Compare{exists}, Success: []*pb.RequestOp{deletion(key, nil)}}
	for _, n := range w.rng.Perm(6)[:1+w.rng.IntN(6)] {
		put := w.put(fmt.Appendf(nil, "%s/%d", key, n))
		txn.Success = append(txn.Success, put)
		txn.Failure = append(txn.Failure, nested(put))
	}
	return txn
}

// compact stays so many revisions behind the head. It takes the head from etcd's watch, which therefore loses no event.
func (w *writer) compact(ctx context.Context, member *node, behind int64, isPhysical bool) *pb.ResponseHeader {
	if !w.compacting.TryLock() {
		return nil
	}
	defer w.compacting.Unlock()
	revision := w.ofEtcd.reached() - behind
	// A compaction at such a revision corrupts etcd: it drops the key's row, and the next read of the key ends the member.
	for w.ofEtcd.recreatesKey(revision) {
		revision--
	}
	if revision <= w.compacted {
		return nil
	}

	w.compacted = revision
	reply, err := member.Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: isPhysical})
	if err == nil {
		w.compactions.Add(1)
	}
	return reply.GetHeader()
}

func (w *writer) read(key []byte, acknowledged int64) {
	ctx, cancel := context.WithTimeout(w.t.ctx, 5*requestTimeout)
	defer cancel()
	if reply, err := w.t.replica.Range(ctx, &pb.RangeRequest{Key: key}); err == nil {
		w.readsLock.Lock()
		defer w.readsLock.Unlock()
		w.reads = append(w.reads, read{string(key), acknowledged, reply})
	}
}

// checkReads compares each answer with etcd's events up to the answer's revision. No read may be under way.
func (w *writer) checkReads(events []change) {
	for _, r := range w.reads {
		revision := r.reply.Header.Revision
		holds(revision >= r.acknowledged, "a linearizable read has revision %d, after etcd had acknowledged %d", revision, r.acknowledged)

		var want, got change
		for _, c := range events {
			if c.Key == r.key && c.Revision <= revision {
				want = c
			}
		}
		if want.IsDeletion {
			want = change{}
		}
		for _, kv := range r.reply.Kvs {
			got = changeOf(kv)
		}
		holds(want == got, "a linearizable read at revision %d has %#v, and etcd had %#v", revision, got, want)
	}
}
