// Writers at every member, and the ledger of what they were told.
package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// ledger has the revision of each acknowledged write. Every write makes a new key.
type ledger struct {
	mutex        sync.Mutex
	revisions    map[string]int64
	last         time.Time
	longestPause time.Duration

	end     context.CancelFunc
	writers sync.WaitGroup
}

// writer makes one key, and returns its revision.
type writer func(ctx context.Context, key string) (int64, error)

// startWriters runs each writer in a loop. A failed write is not repeated.
func (t *trial) startWriters(writers []writer, pace time.Duration) *ledger {
	ctx, end := context.WithCancel(t.ctx)
	l := &ledger{revisions: map[string]int64{}, end: end}
	for number, write := range writers {
		l.writers.Go(func() {
			for turn := 0; ctx.Err() == nil; turn++ {
				key := fmt.Sprintf("load-%d-%d", number, turn)
				limited, cancel := context.WithTimeout(ctx, 3*time.Second)
				revision, err := write(limited, key)
				cancel()
				if err == nil {
					l.record(key, revision)
				} else {
					time.Sleep(50 * time.Millisecond)
				}
				time.Sleep(pace)
			}
		})
	}
	return l
}

// startLoad gives each member a writer of puts and one of transactions.
func (c cluster) startLoad() *ledger {
	var writers []writer
	for _, n := range c {
		writers = append(writers, n.writePut, n.writeTxn)
	}
	return c[0].t.startWriters(writers, 5*time.Millisecond)
}

func (n *node) writePut(ctx context.Context, key string) (int64, error) {
	reply, err := n.kv().Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(key)})
	return reply.GetHeader().GetRevision(), err
}

func (n *node) writeTxn(ctx context.Context, key string) (int64, error) {
	isNew := &pb.Compare{Key: []byte(key), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(key)}}}
	reply, err := n.kv().Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{isNew}, Success: []*pb.RequestOp{put}})
	return reply.GetHeader().GetRevision(), err
}

func (l *ledger) record(key string, revision int64) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if !l.last.IsZero() {
		l.longestPause = max(l.longestPause, time.Since(l.last))
	}
	l.last = time.Now()
	l.revisions[key] = revision
}

func (l *ledger) count() int {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return len(l.revisions)
}

// takePause returns the longest time between two acknowledgements since the last call.
func (l *ledger) takePause() time.Duration {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	longest := l.longestPause
	l.longestPause = 0
	return longest.Round(100 * time.Millisecond)
}

func (t *trial) awaitWrites(l *ledger) {
	before := l.count()
	t.until("writes go on", func() bool { return l.count() >= before+30 })
}

func (l *ledger) stop() {
	l.end()
	l.writers.Wait()
}

// expectAll compares a stopped ledger with the revisions that a store has.
func (t *trial) expectAll(l *ledger, store string, stored map[string]int64) {
	for key, revision := range l.revisions {
		t.holds(stored[key] == revision, "%s was acknowledged at revision %d, and %s has it at %d", key, revision, store, stored[key])
	}
}

// expectLedger stops the writers, and expects all members to have their writes, in one history.
func (c cluster) expectLedger(l *ledger) {
	l.stop()
	for _, n := range c {
		stored := map[string]int64{}
		for _, kv := range n.read("load-").Kvs {
			stored[string(kv.Key)] = kv.ModRevision
		}
		n.t.expectAll(l, n.name, stored)
	}
	c.expectHistory(c[0].history())
}
