// The table of events.
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type action func(*cluster) error

type event struct {
	name   string
	course course
	setups []setup
	happen action
}

// course says how far chance decides what an event does to the clients.
type course int

const (
	// The faults and their length are the same in each run, so one loss counts.
	fixed course = iota
	// Random losses or election timeouts shape the event. A loss counts only if it recurs in every round.
	varying
	// Like varying, but without the long-lived clients. Only the writers and the guarantees are judged.
	writersOnly
)

// The members, by their roles before the event.
const (
	leader = iota
	follower
	other
)

var roleNames = []string{"the leader", "the follower", "the other follower"}

const (
	second = time.Second
	hung   = time.Hour
)

var (
	plain    = layouts(open, 3)
	three    = slices.Concat(plain, layouts(guarded, 3))
	both     = slices.Concat(layouts(open, 1), layouts(guarded, 1), three)
	withAuth = layouts(guarded, 1, 3)
)

func layouts(a access, sizes ...int) []setup {
	var setups []setup
	for _, size := range sizes {
		setups = append(setups, setup{members: size, access: a})
	}
	return setups
}

// withLearner adds three members beside a learner that is down.
func withLearner(setups []setup) []setup {
	return slices.Concat(setups, []setup{{members: 3, access: open, hasLearner: true}})
}

// Those that lose clients on both servers come first, because they take longest. Each event begins just after a renewal of
// the leases of 6 s, and the next follows after 2 or 2.5 s.
var events = []event{
	{"the leader's link has a small MTU", varying, plain, sickLink(smallMTU, leader, follower, other)},
	{"a follower is silent, and the leader's link has a small MTU", varying, plain, degraded},
	// On both servers, this outage may outlast any lease.
	{"the leader dies beside a slow voter", writersOnly, plain, slowVoter},
	{"a follower catches up slowly", varying, plain, catchUp},
	{"the leader sends, but receives nothing", varying, plain, sickLink(deaf, leader, follower, other)},
	// A member of etcd receives over connections that it has opened, so it follows the new leader. Sternpost's has no leader.
	{"the leader calls, but cannot be called", writersOnly, plain, sickLink(uncallable, leader, follower, other)},
	{"the leader is cut off for 7 s, just after a renewal", fixed, plain, during(7*second, links(cut, leader))},
	{"the leader is cut off for 6.5 s, between two renewals", fixed, three, during(second*13/2, wait(second*3/4), links(cut, leader))},
	{"the leader is cut off for 5.5 s, just before a renewal", fixed, plain, during(second*11/2, wait(second*7/4), links(cut, leader))},
	// With a member down, a cut-off leader renews no lease. A cut as long as the TTL would leave the verdict to etcd's luck.
	{"the leader is cut off for 9 s", varying, withLearner(nil), during(9*second, links(cut, leader))},
	{"a follower is cut off for 7 s", fixed, plain, during(7*second, links(cut, follower))},
	{"the leader's process pauses for 7 s", fixed, plain, during(7*second, paused(leader))},
	{"all certificates expire, and the leader moves", fixed, layouts(expiring, 3), during(second, awaitExpiry, moveLeader)},
	{"a follower's link has a small MTU", varying, plain, sickLink(smallMTU, follower, leader, other)},
	{"the leader's link drops 10 % of the packets", varying, plain, sickLink(lossy(0.1), leader, leader, follower, other)},
	{"all disks pause for 15 s", fixed, both, during(15*second, disks(hung, leader, follower, other))},
	{"all disks pause for 9 s, the leader's first", fixed, three, during(9*second, disks(hung, leader), put(follower), disks(hung, follower, other))},
	{"both followers' disks pause for 12 s", fixed, three, during(12*second, disks(hung, follower, other))},
	{"the disks of leader and follower pause for 8 s", fixed, three, during(8*second, disks(hung, leader, follower))},
	{"the leader's disk pauses for 10 s", fixed, three, during(0, disks(hung, leader), atLeast(10*second, served(follower, other)))},
	{"a follower's disk pauses for 10 s, and the others compact", fixed, three, during(0, disks(hung, follower), atLeast(10*second, served(leader, other)), compact)},
	{"all disks are slow for 8 s", fixed, three, during(8*second, disks(second/2, leader, follower, other))},
	{"both followers' disks are slow for 6 s", fixed, plain, during(6*second, disks(second*9/10, follower, other))},
	{"the leader's disk is slow for 8 s", fixed, plain, during(8*second, disks(second*9/10, leader))},
	{"the leader moves beside a slow disk", fixed, three, during(6*second, disks(second*9/10, follower), moveLeader)},
	{"the leader restarts", fixed, withLearner(both), restart(leader)},
	{"a follower restarts", fixed, three, restart(follower)},
	{"the leader moves", fixed, three, moveLeader},
	{"a compaction and a defragmentation run", fixed, layouts(open, 1, 3), inOrder(compact, defragment)},
	{"authentication is enabled", fixed, layouts(prepared, 1, 3), during(2*second, enableAuth)},
	{"authentication is disabled", fixed, withAuth, during(2*second, disableAuth)},
	{"authentication is disabled and enabled", fixed, withAuth, during(2*second, disableAuth, enableAuth)},
	{"the same password is set again", fixed, withAuth, during(2*second, setPassword)},
	{"the user gets another role in place of its own", fixed, withAuth, during(2*second, swapRole)},
	{"all certificates are renewed", fixed, layouts(certified, 1, 3), during(2*second, renewCertificates)},
	{"all certificates are renewed, and the leader restarts", fixed, layouts(certified, 3), during(second, renewCertificates, restart(leader))},
}

var moveLeader = leadershipTo(other)

// slowVoter leaves a quorum in which only the follower can win, and needs a vote whose fsync takes 1.6 election timeouts.
var slowVoter = inOrder(
	during(0, disks(second*8/5, other), linkedOnlyTo(follower, other), acknowledgedPut(follower), kill(leader), served(follower)),
	start(leader),
)

// degraded leaves a quorum that can commit no large put, whoever leads. It outlasts the 5 s after which a leader may
// resign, and ends well before the sessions at the silent member expire.
var degraded = during(0,
	links(cut, other), links(smallMTUOutbound, leader), noReadFails(8*second, leader, follower), noPutPasses(leader),
)

// catchUp starts a follower whose link needs a minute for the writes that it has missed.
var catchUp = during(0,
	kill(follower), writeBacklog(4<<20), links(narrow(64<<10), follower), startUntilListening(follower),
	noPutFails(3*second, leader, other), newGrpcioClients(follower), noPutFails(3*second, leader, other), stillBehind(follower),
)

// sickLink expects service at the serving members twice, so that the sick one may not take the leadership back. The fault
// clearly outlasts the lease of 6 s, because the speed of an election would otherwise decide that lease's fate.
func sickLink(fault linkFault, sick int, serving ...int) action {
	return during(0, links(fault, sick), atLeast(6*second, served(serving...)), wait(3*second), served(serving...))
}

// inOrder takes the steps, and stops at the first that fails.
func inOrder(steps ...action) action {
	return func(c *cluster) error {
		for _, step := range steps {
			if err := step(c); err != nil {
				return err
			}
		}
		return nil
	}
}

// during takes the steps, and heals all faults after that time.
func during(length time.Duration, steps ...action) action {
	return inOrder(inOrder(steps...), wait(length), heal)
}

// atLeast takes the step, and waits for the rest of that time.
func atLeast(length time.Duration, step action) action {
	return func(c *cluster) error {
		end := time.Now().Add(length)
		err := step(c)
		time.Sleep(time.Until(end))
		return err
	}
}

func wait(length time.Duration) action {
	return func(*cluster) error {
		time.Sleep(length)
		return nil
	}
}

func heal(c *cluster) (err error) {
	for _, m := range c.members {
		m.disk.delay.set(0)
		m.link.fault.Store(nil)
		if m.Alive() {
			err = errors.Join(err, syscall.Kill(m.Pid(), syscall.SIGCONT))
		}
	}
	return err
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

// links impairs all connections between a member and the others.
func links(fault linkFault, role int) action {
	return func(c *cluster) error {
		c.members[role].link.fault.Store(&fault)
		return nil
	}
}

// linkedOnlyTo cuts a member off from all but that peer.
func linkedOnlyTo(peer, role int) action {
	return func(c *cluster) error {
		return links(dropping(func(p packet) bool { return p.peer() != c.members[peer] }), role)(c)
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

func acknowledgedPut(role int) action {
	return func(c *cluster) error {
		return c.retry(func(ctx context.Context) error {
			_, err := c.members[role].admin.Put(ctx, watchedKey, "")
			return err
		})
	}
}

func writeBacklog(bytes int) action {
	return func(c *cluster) error {
		value := strings.Repeat("v", 128<<10)
		for i := range bytes / len(value) {
			err := c.retry(func(ctx context.Context) error {
				_, err := c.members[leader].admin.Put(ctx, fmt.Sprint("/backlog/", i), value)
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// stillBehind fails if the member has caught up, because the event has then shown nothing.
func stillBehind(role int) action {
	return func(c *cluster) error {
		m := c.members[role]
		// A new client, because the admin may still be waiting to reconnect.
		client, err := c.connect("", 0, m)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(c.ctx, second/2)
		defer cancel()
		if _, err := client.Get(ctx, watchedKey); err == nil || !m.Alive() {
			return fmt.Errorf("%s is not catching up any more\n%s", roleNames[role], m.LogTail())
		}
		return nil
	}
}

// noPutPasses fails if the member commits a large put, because the event has then shown nothing.
func noPutPasses(role int) action {
	return func(c *cluster) error {
		ctx, cancel := context.WithTimeout(c.ctx, second/2)
		defer cancel()
		if _, err := c.members[role].admin.Put(ctx, watchedKey, writtenValue); err == nil {
			return fmt.Errorf("%s commits large puts", roleNames[role])
		}
		return nil
	}
}

// newGrpcioClients adds clients that list that member first. The earlier ones may have settled on another.
func newGrpcioClients(first int) action {
	return func(c *cluster) error {
		c.addGrpcioWriters("a new client of Python's gRPC", first)
		return nil
	}
}

func paused(role int) action {
	return func(c *cluster) error { return syscall.Kill(c.members[role].Pid(), syscall.SIGSTOP) }
}

func kill(role int) action {
	return func(c *cluster) error { return c.members[role].Kill() }
}

func start(role int) action {
	return func(c *cluster) error { return c.members[role].start(c.ctx) }
}

func restart(role int) action { return inOrder(kill(role), start(role)) }

// startUntilListening waits only for the client port. Both servers open it before they have caught up.
func startUntilListening(role int) action {
	return func(c *cluster) error {
		m := c.members[role]
		if err := m.spawn(); err != nil {
			return err
		}
		return c.retry(func(ctx context.Context) error {
			connection, err := new(net.Dialer).DialContext(ctx, "tcp", m.Endpoint)
			if err != nil {
				return err
			}
			return connection.Close()
		})
	}
}

// leadershipTo makes that member the leader, unless it is already.
func leadershipTo(role int) action {
	return func(c *cluster) error {
		return c.retry(func(ctx context.Context) error {
			successor, err := c.members[role].status(ctx)
			if err != nil || successor.Leader == successor.Header.MemberId {
				return err
			}
			for _, m := range c.members {
				if status, err := m.status(ctx); err == nil && status.Leader == status.Header.MemberId {
					_, err = m.admin.MoveLeader(ctx, successor.Header.MemberId)
					return err
				}
			}
			return errors.New("no member leads")
		})
	}
}

// compact discards every version but a new one.
func compact(c *cluster) error {
	admin := c.members[leader].admin
	written, err := admin.Put(c.ctx, watchedKey, "")
	if err != nil {
		return err
	}
	_, err = admin.Compact(c.ctx, written.Header.Revision, clientv3.WithCompactPhysical())
	return err
}

func defragment(c *cluster) (err error) {
	for _, m := range c.members {
		_, failure := m.admin.Defragment(c.ctx, m.Endpoint)
		err = errors.Join(err, failure)
	}
	return err
}
