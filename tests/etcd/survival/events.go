// The table of events.
package main

import (
	"context"
	"errors"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

type action func(*cluster) error

type event struct {
	name   string
	setups []setup
	happen action
}

// The members, by their roles before the event.
const (
	leader = iota
	follower
	other
)

const (
	second = time.Second
	hung   = time.Hour
)

var (
	plain    = []setup{{3, open}}
	three    = []setup{{3, open}, {3, guarded}}
	both     = append([]setup{{1, open}, {1, guarded}}, three...)
	withAuth = []setup{{1, guarded}, {3, guarded}}
)

// Those that lose clients on both servers come first, because they take longest.
var events = []event{
	{"the leader's process pauses for 7 s", plain, during(7*second, paused(leader))},
	{"the leader is cut off for 7 s, just after a renewal", plain, during(7*second, afterRenewal(0), links(hung, leader))},
	{"the leader is cut off for 6.5 s, between two renewals", three, during(second*13/2, afterRenewal(second*3/4), links(hung, leader))},
	{"the leader is cut off for 5.5 s, just before a renewal", plain, during(second*11/2, afterRenewal(second*7/4), links(hung, leader))},
	{"a follower is cut off for 7 s", plain, during(7*second, links(hung, follower))},
	{"all certificates expire, and the leader moves", []setup{{3, expiring}}, during(second, awaitExpiry, moveLeader)},
	{"all disks pause for 15 s", both, during(15*second, disks(hung, leader, follower, other))},
	{"all disks pause for 9 s, the leader's first", three, during(9*second, disks(hung, leader), put(follower), disks(hung, follower, other))},
	{"both followers' disks pause for 12 s", three, during(12*second, disks(hung, follower, other))},
	{"the disks of leader and follower pause for 8 s", three, during(8*second, disks(hung, leader, follower))},
	{"the leader's disk pauses for 10 s", three, during(10*second, disks(hung, leader))},
	{"a follower's disk pauses for 10 s", three, during(10*second, disks(hung, follower))},
	{"all disks are slow for 8 s", three, during(8*second, disks(second/2, leader, follower, other))},
	{"both followers' disks are slow for 6 s", plain, during(6*second, disks(second*9/10, follower, other))},
	{"the leader's disk is slow for 8 s", plain, during(8*second, disks(second*9/10, leader))},
	{"the leader moves beside a slow disk", three, during(6*second, disks(second*9/10, follower), moveLeader)},
	{"the leader restarts", both, restart(leader)},
	{"a follower restarts", three, restart(follower)},
	{"the leader moves", three, moveLeader},
	{"a compaction and a defragmentation run", []setup{{1, open}, {3, open}}, maintain},
	{"authentication is enabled", []setup{{1, prepared}, {3, prepared}}, during(2*second, enableAuth)},
	{"authentication is disabled", withAuth, during(2*second, disableAuth)},
	{"authentication is disabled and enabled", withAuth, during(2*second, disableAuth, enableAuth)},
	{"the same password is set again", withAuth, during(2*second, setPassword)},
	{"the user gets another role in place of its own", withAuth, during(2*second, swapRole)},
	{"all certificates are renewed", []setup{{1, certified}, {3, certified}}, during(2*second, renewCertificates)},
	{"all certificates are renewed, and the leader restarts", []setup{{3, certified}}, during(second, renewCertificates, restart(leader))},
}

// during takes the steps, and heals all faults after that time.
func during(length time.Duration, steps ...action) action {
	return func(c *cluster) error {
		var err error
		for _, step := range steps {
			err = errors.Join(err, step(c))
		}
		time.Sleep(length)

		for _, m := range c.members {
			m.disk.delay.set(0)
			m.link.set(0)
			err = errors.Join(err, syscall.Kill(m.Pid(), syscall.SIGCONT))
		}
		return err
	}
}

// afterRenewal lets an event begin at the same point between two renewals on both servers. The client renews the lease
// of 6 s every 2 or 2.5 s.
func afterRenewal(delay time.Duration) action {
	return func(c *cluster) error {
		select {
		case <-c.renewedAtLeader:
			time.Sleep(delay)
			return nil
		case <-c.ctx.Done():
			return errors.New("no renewal at the leader")
		}
	}
}

// disks delays each fsync of those members that exist.
func disks(length time.Duration, roles ...int) action {
	return func(c *cluster) error {
		for _, role := range roles {
			if role < len(c.members) {
				c.members[role].disk.delay.set(length)
			}
		}
		return nil
	}
}

// links delays all bytes between a member and the others.
func links(length time.Duration, role int) action {
	return func(c *cluster) error {
		c.members[role].link.set(length)
		return nil
	}
}

func put(role int) action {
	return func(c *cluster) error {
		ctx, cancel := context.WithTimeout(c.ctx, second/2)
		defer cancel()
		// A leader may send nothing while its disk hangs.
		_, _ = c.members[role].admin.Put(ctx, watchedKey, "")
		return nil
	}
}

func paused(role int) action {
	return func(c *cluster) error { return syscall.Kill(c.members[role].Pid(), syscall.SIGSTOP) }
}

func restart(role int) action {
	return func(c *cluster) error {
		m := c.members[role]
		return errors.Join(m.Kill(), m.start(c.ctx))
	}
}

func moveLeader(c *cluster) error {
	return c.retry(func(ctx context.Context) error {
		// The client's own Status opens a new connection, which an expired certificate prevents.
		successor := pb.NewMaintenanceClient(c.members[other].admin.ActiveConnection())
		status, err := successor.Status(ctx, &pb.StatusRequest{})
		if err != nil || status.Leader == status.Header.MemberId {
			return err
		}
		_, err = c.members[leader].admin.MoveLeader(ctx, status.Header.MemberId)
		return err
	})
}

func maintain(c *cluster) error {
	admin := c.members[leader].admin
	written, err := admin.Put(c.ctx, watchedKey, "")
	if err != nil {
		return err
	}
	_, err = admin.Compact(c.ctx, written.Header.Revision, clientv3.WithCompactPhysical())
	for _, m := range c.members {
		_, failure := m.admin.Defragment(c.ctx, m.Endpoint)
		err = errors.Join(err, failure)
	}
	return err
}
