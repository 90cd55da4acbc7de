// The long-lived clients, and what it means for each to survive.
package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	watchedKey = "/watched"
	lastValue  = "last"
)

// check tells after the event why a client has not survived it.
type check func(context.Context) error

// use begins to use a client. The prefix is its own.
type use func(ctx context.Context, client *clientv3.Client, prefix string) (check, error)

var uses = map[string]use{
	"a watch":                        watch,
	"a watch that requires a leader": requiringLeader(watch),
	"a lease that requires a leader": requiringLeader(longLease),
	"a mutex":                        mutex,
	"an election":                    election,
}

// Whether a short lease outlasts a fault depends on the time since its last renewal. So these begin together, just before the
// event, however long the other clients have taken.
var lastUses = map[string]use{"a lease of 6 s": shortLease}

type openClient struct {
	kind  string
	check check
}

// place is the endpoints of a client.
type place struct {
	name     string
	members  []*member
	autoSync time.Duration
}

func (c *cluster) singlePlaces() []place {
	var places []place
	for role, m := range c.members {
		places = append(places, place{name: roleNames[role], members: []*member{m}})
	}
	return places
}

// longLivedPlaces has one place with all endpoints for each member, which is listed first.
func (c *cluster) longLivedPlaces() []place {
	places := append(c.singlePlaces(), place{"all endpoints", c.members[:1], second})
	if len(c.members) == 1 {
		return places
	}
	for first := range c.members {
		places = append(places, place{"all endpoints", slices.Concat(c.members[first:], c.members[:first]), 0})
	}
	return places
}

// openAll starts every client. It returns the long-lived ones; the cluster keeps the writers and holders.
func (c *cluster) openAll(course course) ([]openClient, error) {
	if err := c.openWriters(); err != nil {
		return nil, err
	}
	if course == writersOnly {
		return nil, c.openHolders()
	}

	// gRPC would open each stream at any endpoint, so chance would decide whether one meets the fault. A client therefore
	// learns its other endpoints only when its streams are open.
	places := c.longLivedPlaces()
	clients := make([]*clientv3.Client, len(places))
	err := inParallel(len(places), func(i int) (err error) {
		clients[i], err = c.connect("app", places[i].autoSync, places[i].members[0])
		return err
	})
	if err != nil {
		return nil, err
	}

	opened, err := c.beginUses(uses, places, clients)
	if err != nil {
		return nil, err
	}
	for _, m := range c.members {
		go c.keepWriting(m)
	}
	// The holders come late, so that the lease of the crashed one is still running when the event begins.
	if err := c.openHolders(); err != nil {
		return nil, err
	}
	last, err := c.beginUses(lastUses, places, clients)

	for i, p := range places {
		if len(p.members) > 1 {
			clients[i].SetEndpoints(endpoints(p.members)...)
		}
	}
	return slices.Concat(opened, last), err
}

// beginUses begins each use with the client of each place.
func (c *cluster) beginUses(uses map[string]use, places []place, clients []*clientv3.Client) ([]openClient, error) {
	opened := make([][]openClient, len(places))
	err := inParallel(len(places), func(i int) error {
		for name, begin := range uses {
			// etcd refuses a new token at a member that has not applied its login yet.
			var check check
			err := c.retry(func(context.Context) (err error) {
				check, err = begin(c.ctx, clients[i], fmt.Sprintf("/%d/%s/%d", i, name, time.Now().UnixNano()))
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			opened[i] = append(opened[i], openClient{name + " at " + places[i].name, check})
		}
		return nil
	})
	return slices.Concat(opened...), err
}

// keepWriting gives disks and watches something to do.
func (c *cluster) keepWriting(m *member) {
	for ; c.ctx.Err() == nil; time.Sleep(second * 3 / 4) {
		ctx, cancel := context.WithTimeout(c.ctx, second)
		_, _ = m.admin.Put(ctx, watchedKey, "")
		cancel()
	}
}

// check waits until all members take writes. A kind of client has survived if all of its instances have.
func (c *cluster) check(clients []openClient) (outcome, error) {
	for _, m := range c.members {
		err := c.retry(func(ctx context.Context) error {
			_, err := m.admin.Put(ctx, watchedKey, lastValue)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("no write after the event: %w\n%s", err, m.LogTail())
		}
	}

	clients = append(clients, c.readers...)
	for _, w := range c.writers {
		clients = append(clients, openClient{w.kind, w.check})
	}
	clients = append(clients,
		openClient{noEarlyExpiry, c.holders.checkExpiries},
		openClient{oneHolder, c.holders.checkLocks},
		openClient{noLostWrite, c.checkWrites},
	)

	ctx, cancel := context.WithTimeout(c.ctx, 15*second)
	defer cancel()
	losses := make([]error, len(clients))
	_ = inParallel(len(clients), func(i int) error {
		losses[i] = clients[i].check(ctx)
		return nil
	})

	result := outcome{}
	for i, client := range clients {
		if result[client.kind] == nil {
			result[client.kind] = losses[i]
		}
	}
	return result, nil
}

func requiringLeader(begin use) use {
	return func(ctx context.Context, client *clientv3.Client, prefix string) (check, error) {
		return begin(clientv3.WithRequireLeader(ctx), client, prefix)
	}
}

// A watch survives if it gets every version up to the last.
func watch(ctx context.Context, client *clientv3.Client, _ string) (check, error) {
	answers := client.Watch(ctx, watchedKey, clientv3.WithRev(1), clientv3.WithCreatedNotify())
	if first := <-answers; !first.Created {
		return nil, fmt.Errorf("it was not created: %v", first.Err())
	}

	return inBackground(func() error {
		var version int64
		for answer := range answers {
			if err := answer.Err(); err != nil {
				return err
			}
			for _, event := range answer.Events {
				if version++; event.Kv.Version != version {
					return fmt.Errorf("version %d in place of %d", event.Kv.Version, version)
				}
				if string(event.Kv.Value) == lastValue {
					return nil
				}
			}
		}
		return errors.New("its channel was closed without an error")
	}), nil
}

func longLease(ctx context.Context, client *clientv3.Client, _ string) (check, error) {
	return keepAlive(ctx, client, 60)
}

// shortLease has a stream of its own, which sends the first renewal at once. An open one would take up to half a second.
func shortLease(ctx context.Context, client *clientv3.Client, _ string) (check, error) {
	leases := clientv3.NewLease(client)
	context.AfterFunc(ctx, func() { _ = leases.Close() })
	return keepAlive(ctx, leases, 6)
}

// A lease survives if the client goes on renewing it, and the server has it.
func keepAlive(ctx context.Context, leases clientv3.Lease, ttl int64) (check, error) {
	lease, err := leases.Grant(ctx, ttl)
	if err != nil {
		return nil, err
	}
	renewals, err := leases.KeepAlive(ctx, lease.ID)
	if err != nil {
		return nil, err
	}
	if <-renewals == nil {
		return nil, errors.New("no first renewal")
	}

	givenUp := make(chan struct{})
	go func() {
		defer close(givenUp)
		for range renewals {
		}
	}()

	return func(ctx context.Context) error {
		select {
		case <-givenUp:
			return errors.New("the client has given it up")
		default:
			_, err := leases.KeepAliveOnce(ctx, lease.ID)
			return err
		}
	}, nil
}

func mutex(ctx context.Context, client *clientv3.Client, prefix string) (check, error) {
	return contest(ctx, client, prefix, func(session *concurrency.Session) (check, check) {
		lock := concurrency.NewMutex(session, prefix)
		return lock.Lock, lock.Unlock
	})
}

func election(ctx context.Context, client *clientv3.Client, prefix string) (check, error) {
	return contest(clientv3.WithRequireLeader(ctx), client, prefix, func(session *concurrency.Session) (check, check) {
		e := concurrency.NewElection(session, prefix)
		return func(ctx context.Context) error { return e.Campaign(ctx, "") }, e.Resign
	})
}

// A contest survives if the holder keeps its place, and the standby gets it afterwards.
func contest(
	ctx context.Context, client *clientv3.Client, prefix string, join func(*concurrency.Session) (take, leave check),
) (check, error) {
	holder, holderErr := concurrency.NewSession(client, concurrency.WithTTL(20))
	standby, standbyErr := concurrency.NewSession(client, concurrency.WithTTL(20))
	if err := errors.Join(holderErr, standbyErr); err != nil {
		return nil, err
	}
	take, leave := join(holder)
	if err := take(ctx); err != nil {
		return nil, err
	}
	follow, _ := join(standby)
	followed := inBackground(func() error { return follow(ctx) })

	hasBoth := func(ctx context.Context) error {
		found, err := client.Get(ctx, prefix+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && found.Count != 2 {
			return fmt.Errorf("%d of 2 keys are left", found.Count)
		}
		return err
	}
	// etcd may refuse the standby's new token. The caller then begins again.
	for deadline := time.Now().Add(10 * second); hasBoth(ctx) != nil; time.Sleep(second / 20) {
		if time.Now().After(deadline) {
			return nil, errors.New("the standby has not joined")
		}
	}
	// The first renewal of a session is up to half a second away.
	_, holderErr = client.KeepAliveOnce(ctx, holder.Lease())
	_, standbyErr = client.KeepAliveOnce(ctx, standby.Lease())

	return func(ctx context.Context) error {
		return errors.Join(holder.Ctx().Err(), hasBoth(ctx), leave(ctx), followed(ctx))
	}, errors.Join(holderErr, standbyErr)
}

// inBackground begins work, and returns the wait for its end.
func inBackground(work func() error) check {
	done := make(chan error, 1)
	go func() { done <- work() }()
	return func(ctx context.Context) error {
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return errors.New("it hangs")
		}
	}
}
