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
	// The streams of a client with all endpoints go to any member. Among so many, some meet the fault.
	clientsWithAllEndpoints = 5
)

// check tells after the event why a client has not survived it.
type check func(context.Context) error

// use begins to use a client. The prefix is its own.
type use func(ctx context.Context, client *clientv3.Client, prefix string) (check, error)

// uses reports the renewals of the short lease to a receiver that waits for one.
func uses(renewed chan<- struct{}) map[string]use {
	return map[string]use{
		"a watch":                        watch,
		"a watch that requires a leader": requiringLeader(watch),
		"a lease of 6 s":                 keepAlive(6, renewed),
		"a lease that requires a leader": requiringLeader(keepAlive(60, nil)),
		"a mutex":                        mutex,
		"an election":                    election,
	}
}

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

// openAll starts every client. It returns the long-lived ones; the cluster keeps the writers and holders.
func (c *cluster) openAll(course course) (clients []openClient, err error) {
	if err := c.openWriters(); err != nil {
		return nil, err
	}
	if course != writersOnly {
		if clients, err = c.openClients(); err != nil {
			return nil, err
		}
	}
	// The holders come last, so that the lease of the crashed one is still running when the event begins.
	return clients, c.openHolders()
}

func (c *cluster) openClients() ([]openClient, error) {
	places := append(c.singlePlaces(), place{"all endpoints", c.members[:1], second})
	if len(c.members) > 1 {
		places = append(places, slices.Repeat([]place{{"all endpoints", c.members, 0}}, clientsWithAllEndpoints-1)...)
	}

	opened := make([][]openClient, len(places))
	err := inParallel(len(places), func(i int) error {
		client, err := c.connect("app", places[i].autoSync, places[i].members...)
		if err != nil {
			return err
		}
		var renewed chan struct{}
		if i == leader {
			renewed = c.renewedAtLeader
		}
		for name, begin := range uses(renewed) {
			// etcd refuses a new token at a member that has not applied its login yet.
			var check check
			err := c.retry(func(context.Context) (err error) {
				check, err = begin(c.ctx, client, fmt.Sprintf("/%d/%s/%d", i, name, time.Now().UnixNano()))
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			opened[i] = append(opened[i], openClient{name + " at " + places[i].name, check})
		}
		return nil
	})

	for _, m := range c.members {
		go c.keepWriting(m)
	}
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

// A lease survives if the client goes on renewing it, and the server has it.
func keepAlive(ttl int64, renewed chan<- struct{}) use {
	return func(ctx context.Context, client *clientv3.Client, _ string) (check, error) {
		lease, err := client.Grant(ctx, ttl)
		if err != nil {
			return nil, err
		}
		renewals, err := client.KeepAlive(ctx, lease.ID)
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
				select {
				case renewed <- struct{}{}:
				default:
				}
			}
		}()

		return func(ctx context.Context) error {
			select {
			case <-givenUp:
				return errors.New("the client has given it up")
			default:
				_, err := client.KeepAliveOnce(ctx, lease.ID)
				return err
			}
		}, nil
	}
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
