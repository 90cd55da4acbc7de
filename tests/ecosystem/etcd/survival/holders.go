// Holders of locks, which show that no lease expires early and that no lock has two holders.
//
// A grant or a renewal promises a lease for its TTL, counted from the moment when the client sent it. A holder relies on its lock
// for that long. A rival at the next member waits for the lock, and watches another key of the lease. It learns of either event
// only after the event has happened, so a slow machine can hide a violation, but cannot invent one.
package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// TTLs in seconds.
const (
	// Shorter than most faults.
	shortTTL = 3
	// Longer than a trial.
	longTTL = 600
)

type holder struct {
	name   string
	client *clientv3.Client
	lease  clientv3.LeaseID
	// The prefix of the lock, the holder's key below it, and the key that only shows whether the lease exists.
	lock, lockKey, leaseKey string

	promisedUntil atomic.Pointer[time.Time]
	// When the rival saw the lease end, and when it got the lock; nil before that.
	expired, replaced atomic.Pointer[time.Time]
}

// holders are all those of one cluster.
type holders struct {
	// One at each member renews a short lease, for as long as it can.
	renewing []*holder
	// Its lease expires in every trial.
	crashed *holder
	// Its lease expires in no trial.
	lasting *holder
}

func (c *cluster) openHolders() error {
	size := len(c.members)
	clients := make([]*clientv3.Client, size)
	err := inParallel(size, func(role int) (err error) {
		clients[role], err = c.connect("app", 0, c.members[role])
		return err
	})
	if err != nil {
		return err
	}

	hold := func(name string, role int, ttl int64) (*holder, error) {
		h := &holder{name: name + " at " + roleNames[role], client: clients[role]}
		rival := clients[(role+1)%size]
		if err := c.retry(func(ctx context.Context) error { return h.acquire(ctx, ttl) }); err != nil {
			return nil, fmt.Errorf("%s: %w", h.name, err)
		}
		go note(c.ctx, &h.expired, func() error { return h.awaitExpiry(c.ctx, rival) })
		go note(c.ctx, &h.replaced, func() error { return h.replace(c.ctx, rival) })
		return h, nil
	}

	if c.holders.lasting, err = hold("the holder of a long lease", leader, longTTL); err != nil {
		return err
	}
	for role := range size {
		h, err := hold("the holder", role, shortTTL)
		if err != nil {
			return err
		}
		c.holders.renewing = append(c.holders.renewing, h)
		go h.keepRenewing(c.ctx)
	}
	c.holders.crashed, err = hold("the crashed holder", leader, shortTTL)
	return err
}

// acquire takes a new lock with a new lease.
func (h *holder) acquire(ctx context.Context, ttl int64) error {
	sent := time.Now()
	lease, err := h.client.Grant(ctx, ttl)
	if err != nil {
		return err
	}
	h.lease = lease.ID
	h.promise(sent, lease.TTL)
	h.lock = fmt.Sprintf("/locks/%x", lease.ID)
	h.leaseKey = fmt.Sprintf("/leased/%x", lease.ID)

	session, err := concurrency.NewSession(h.client, concurrency.WithLease(lease.ID))
	if err != nil {
		return err
	}
	// The session would renew the lease without saying when it has sent each renewal.
	session.Orphan()
	lock := concurrency.NewMutex(session, h.lock)
	if err := lock.Lock(ctx); err != nil {
		return err
	}
	h.lockKey = lock.Key()

	_, err = h.client.Put(ctx, h.leaseKey, "", clientv3.WithLease(lease.ID))
	return err
}

func (h *holder) promise(sent time.Time, ttl int64) {
	h.promisedUntil.Store(new(sent.Add(time.Duration(ttl) * second)))
}

func (h *holder) keepRenewing(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(second / 2) {
		attempt, cancel := context.WithTimeout(ctx, shortTTL*second)
		sent := time.Now()
		if renewal, err := h.client.KeepAliveOnce(attempt, h.lease); err == nil {
			h.promise(sent, renewal.TTL)
		}
		cancel()
	}
}

// note repeats the wait until it succeeds, and stores that moment.
func note(ctx context.Context, moment *atomic.Pointer[time.Time], await func() error) {
	for ; ctx.Err() == nil; time.Sleep(second / 5) {
		if await() == nil {
			moment.Store(new(time.Now()))
			return
		}
	}
}

func (h *holder) awaitExpiry(ctx context.Context, rival *clientv3.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found, err := rival.Get(ctx, h.leaseKey)
	if err != nil || found.Count == 0 {
		return err
	}

	for answer := range rival.Watch(ctx, h.leaseKey, clientv3.WithRev(found.Header.Revision+1), clientv3.WithFilterPut()) {
		if len(answer.Events) > 0 {
			return nil
		}
	}
	return errors.New("the watch has ended")
}

// replace waits until the rival has the lock.
func (h *holder) replace(ctx context.Context, rival *clientv3.Client) error {
	session, err := concurrency.NewSession(rival, concurrency.WithTTL(longTTL), concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	session.Orphan()

	// The key of a failed attempt would block the lock for the next one, so all attempts use the same lease.
	for ; ctx.Err() == nil; time.Sleep(second / 5) {
		if concurrency.NewMutex(session, h.lock).Lock(ctx) == nil {
			return nil
		}
	}
	return ctx.Err()
}

func (all *holders) list() []*holder {
	return slices.Concat(all.renewing, []*holder{all.crashed, all.lasting})
}

// tooEarly compares what the rival has seen with the holder's last promise.
func (h *holder) tooEarly(seen *time.Time, what string) error {
	until := h.promisedUntil.Load()
	if seen == nil || !seen.Before(*until) {
		return nil
	}
	return fmt.Errorf("%w: %s %s %.2f s before the promised end", errViolation, h.name, what, until.Sub(*seen).Seconds())
}

func (all *holders) checkExpiries(ctx context.Context) error {
	errs := []error{awaitNote(ctx, &all.crashed.expired, "the lease of the crashed holder has not expired")}
	for _, h := range all.list() {
		errs = append(errs, h.tooEarly(h.expired.Load(), "lost its lease"))
	}
	return errors.Join(errs...)
}

func (all *holders) checkLocks(ctx context.Context) error {
	errs := []error{awaitNote(ctx, &all.crashed.replaced, "the lock of the crashed holder has not passed to its rival")}
	for _, h := range all.list() {
		errs = append(errs, h.tooEarly(h.replaced.Load(), "had to share its lock"))
	}
	return errors.Join(errs...)
}

func awaitNote(ctx context.Context, moment *atomic.Pointer[time.Time], complaint string) error {
	for ; moment.Load() == nil; time.Sleep(second / 20) {
		if ctx.Err() != nil {
			return errors.New(complaint)
		}
	}
	return nil
}
