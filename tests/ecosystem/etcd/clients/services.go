// This file holds the scenarios of the lock and election services in which a caller waits.
package main

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc/status"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

// reply lets a call with two results stand in one check: reply(call()).of(t).
func reply[T any](value T, err error) outcome[T] { return outcome[T]{value, err} }

type outcome[T any] struct {
	value T
	err   error
}

func (o outcome[T]) of(t *test) T {
	t.must(o.err, "%T", o.value)
	return o.value
}

// says checks the text of an error.
func (t *test) says(err error, want string) {
	t.ok(status.Convert(err).Message() == want, "want %q, got %v", want, err)
}

func (t *test) newLease() int64 { return int64(reply(t.client.Grant(t.ctx, 600)).of(t).ID) }

// queue starts a call that waits under a name, and returns once the call's key exists.
func (t *test) queue(name []byte, call func(lease int64) error) (lease int64, ended chan error, events clientv3.WatchChan) {
	lease, ended = t.newLease(), make(chan error, 1)
	events = t.client.Watch(t.ctx, fmt.Sprintf("%s/%x", name, lease), clientv3.WithCreatedNotify())
	<-events
	go func() { ended <- call(lease) }()
	t.ok(len((<-events).Events) == 1, "no key of the waiting call")
	return lease, ended, events
}

func lockService(t *test) {
	locks, name := lockpb.NewLockClient(t.client.ActiveConnection()), []byte(t.prefix+"lock")
	lock := func(ctx context.Context) func(int64) error {
		return func(lease int64) error {
			return reply(locks.Lock(ctx, &lockpb.LockRequest{Name: name, Lease: lease})).err
		}
	}
	first := reply(locks.Lock(t.ctx, &lockpb.LockRequest{Name: name})).of(t)
	own := reply(t.client.Get(t.ctx, string(first.Key))).of(t).Kvs[0].Lease
	t.ok(reply(t.client.TimeToLive(t.ctx, clientv3.LeaseID(own))).of(t).GrantedTTL == 60, "a lock without a lease gets one of 60 s")
	session := reply(concurrency.NewSession(t.client)).of(t)
	defer session.Close()
	t.is(concurrency.NewMutex(session, string(name)).TryLock(t.ctx), concurrency.ErrLocked, "the library's mutex of the same name")

	impatient, leave := context.WithCancel(t.ctx)
	_, _, events := t.queue(name, lock(impatient))
	lost, lostEnded, _ := t.queue(name, lock(t.ctx))
	second, secondEnded, _ := t.queue(name, lock(t.ctx))
	third, thirdEnded, _ := t.queue(name, lock(t.ctx))
	leave()
	gone := (<-events).Events
	t.ok(len(gone) == 1 && gone[0].Type == clientv3.EventTypeDelete, "a caller that leaves keeps its key")
	reply(t.client.Revoke(t.ctx, clientv3.LeaseID(lost))).of(t)
	t.ok(len(secondEnded)+len(thirdEnded) == 0, "two holders")
	reply(locks.Unlock(t.ctx, &lockpb.UnlockRequest{Key: first.Key})).of(t)
	t.says(<-lostEnded, "mutex: session is expired")
	t.must(<-secondEnded, "the second in line")
	t.ok(len(thirdEnded) == 0, "the third overtook the second")
	reply(t.client.Revoke(t.ctx, clientv3.LeaseID(second))).of(t)
	t.must(<-thirdEnded, "the third in line")
	reply(t.client.Revoke(t.ctx, clientv3.LeaseID(third))).of(t)

	t.put("count", "0")
	count := func() int {
		return reply(strconv.Atoi(string(reply(t.client.Get(t.ctx, t.prefix+"count")).of(t).Kvs[0].Value))).of(t)
	}
	t.each(6, func(int) {
		lease := t.newLease()
		for range 10 {
			held := reply(locks.Lock(t.ctx, &lockpb.LockRequest{Name: name, Lease: lease})).of(t)
			t.put("count", strconv.Itoa(count()+1))
			reply(locks.Unlock(t.ctx, &lockpb.UnlockRequest{Key: held.Key})).of(t)
		}
	})
	t.ok(count() == 60, "increments under the lock were lost")
}

func electionService(t *test) {
	elections, name := electionpb.NewElectionClient(t.client.ActiveConnection()), []byte(t.prefix+"seat")
	campaign := func(ctx context.Context, lease int64, value string) outcome[*electionpb.CampaignResponse] {
		return reply(elections.Campaign(ctx, &electionpb.CampaignRequest{Name: name, Lease: lease, Value: []byte(value)}))
	}
	observer := reply(elections.Observe(t.ctx, &electionpb.LeaderRequest{Name: name})).of(t)
	leads := func(want string) {
		seen := reply(observer.Recv()).of(t).Kv
		asked := reply(elections.Leader(t.ctx, &electionpb.LeaderRequest{Name: name})).of(t).Kv
		t.ok(string(seen.Value) == want && seen.ModRevision == asked.ModRevision, "want leader %s, observed %v, asked %v", want, seen, asked)
	}
	first := campaign(t.ctx, t.newLease(), "first").of(t).Leader
	leads("first")
	impatient, leave := context.WithCancel(t.ctx)
	_, _, events := t.queue(name, func(lease int64) error { return campaign(impatient, lease, "never").err })
	second, elected, _ := t.queue(name, func(lease int64) error { return campaign(t.ctx, lease, "second").err })
	leave()
	t.ok(len((<-events).Events) == 1, "a candidate that leaves keeps its key")
	reply(elections.Proclaim(t.ctx, &electionpb.ProclaimRequest{Leader: first, Value: []byte("still")})).of(t)
	leads("still")
	t.ok(len(elected) == 0, "two leaders")
	reply(elections.Resign(t.ctx, &electionpb.ResignRequest{Leader: first})).of(t)
	t.must(<-elected, "the second candidate")
	leads("second")
	t.says(reply(elections.Proclaim(t.ctx, &electionpb.ProclaimRequest{Leader: first})).err, "election: not leader")
	reply(t.client.Revoke(t.ctx, clientv3.LeaseID(second))).of(t)
	t.says(reply(elections.Leader(t.ctx, &electionpb.LeaderRequest{Name: name})).err, "election: no leader")
	campaign(t.ctx, 0, "third").of(t)
	leads("third")
}
