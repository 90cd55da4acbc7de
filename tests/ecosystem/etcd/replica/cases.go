// The checks with a fixed story: restores, users, a large revision and an old etcd.
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"sternpost/tests/ecosystem/etcd/servers"
)

func (t *trial) grant(id, ttl int64) {
	once(t, t.members[0].LeaseGrant, &pb.LeaseGrantRequest{ID: id, TTL: ttl}, rpctypes.ErrGRPCLeaseExist)
}

func (t *trial) revoke(id int64) {
	once(t, t.members[0].LeaseRevoke, &pb.LeaseRevokeRequest{ID: id}, rpctypes.ErrGRPCLeaseNotFound)
}

// leasePatience is four of the intervals at which the replica lists etcd's leases.
const leasePatience = 40 * time.Second

func dropsRevokedLease(t *trial) {
	t.patience = leasePatience
	t.start()
	t.grant(7, 1000)
	t.put("leased", "", 7)
	t.compareStores()
	t.revoke(7)
	t.awaitLeases(t.storedLeases)
}

// A client may choose the id of a lease, and use it again with another TTL.
func followsLeaseGrantedAgain(t *trial) {
	t.patience = leasePatience
	t.start()
	for _, ttl := range []int64{1000, 2000} {
		t.revoke(7)
		t.grant(7, ttl)
		t.put("leased", "", 7)
		t.compareStores()
		t.awaitLeases(t.storedLeases)
	}
}

// etcd keeps only the last change of a key in its compacted revision, and Sternpost keeps all. Random requests seldom get there.
func followsCompactionOfRepeatedKey(t *trial) {
	t.start()
	key := []byte("twice")
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{nested(put), nested(deletion(key, nil))}}
	for _, isInHole := range []bool{false, true} {
		t.put(string(key), "", 0)
		if isInHole {
			kill(t.replica)
		}
		t.compact(ask(t, t.members[0].Txn, txn).Header.Revision)
		if isInHole {
			t.restart(t.replica)
		}
		holds(t.awaitStatus("following", "--compare-hashes").Replica.Hashes == "equal", "the hashes differ at the compacted revision")
		t.compareStores()

		kill(t.members...)
		t.restart(t.members...)
		t.compareStores()
	}
}

func neverWrites(t *trial) {
	t.start()
	kill(t.replica)
	t.grant(7, 1000)
	t.compact(t.put("leased", "", 7))
	head := t.put("later", "", 0)
	etcd := t.members[0]
	state := func() string {
		return fmt.Sprintf("revision %d, compacted at %d, leases %v, alarms %v", t.revision(etcd),
			ask(t, etcd.HashKV, &pb.HashKVRequest{}).CompactRevision, t.leases(etcd), ask(t, etcd.Alarm, &pb.AlarmRequest{}).Alarms)
	}
	before := state()

	t.restart(t.replica)
	holds(len(t.awaitStatus("following").Replica.Holes) == 1, "the replica has not copied anew")
	member := t.followed()
	kill(member)
	t.until("the replica follows another member", func() bool { return t.followed() != member })
	t.restart(member)
	holds(t.awaitStatus("following", "--compare-hashes").Replica.Hashes == "equal", "the hashes differ")

	for _, write := range []string{"put a b", "del later", "lease grant 100", "lease revoke 7", fmt.Sprint("compact ", head)} {
		_, err := t.sternpost(t.ctx, strings.Fields(write)...)
		holds(err != nil && strings.Contains(err.Error(), etcd.Endpoint), "%s is not refused with etcd's URL: %v", write, err)
	}
	after := state()
	holds(before == after, "etcd had %s, and has %s", before, after)
}

// The replica is paused, so it never sees etcd at a lower revision.
func stopsAfterRestore(t *trial) {
	t.loseWrites(func(snapshot string, last int64) {
		defer pause(t.replica)()
		t.restore(t.version.Etcdutl, snapshot)
		for t.put("new", "", 0) < last+10 {
		}
	})
}

func stopsAfterBumpedRestore(t *trial) {
	t.loseWrites(func(snapshot string, _ int64) {
		// The etcdutl of 3.5.1 cannot bump.
		t.restore(os.Getenv("ETCDUTL_BINARY"), snapshot, "--bump-revision", "1000000000", "--mark-compacted")
		t.put("new", "", 0)
	})
}

// loseWrites takes a snapshot, writes on, and has etcd go back. The replica must stop and say why, also after a restart.
func (t *trial) loseWrites(goBack func(snapshot string, last int64)) {
	t.start()
	t.put("kept", "old", 0)
	snapshot := filepath.Join(t.dir, "old.db")
	t.await("a snapshot of etcd", func(ctx context.Context) error {
		_, err := command(ctx, t.version.Etcdctl, "--endpoints", t.members[0].Endpoint, "snapshot", "save", snapshot)
		return err
	})
	t.put("kept", "lost", 0)
	t.put("lost", "lost", 0)
	last := t.compareStores()
	want := t.keys(t.members[0], last)

	goBack(snapshot, last)
	for range 2 {
		status := t.awaitStatus("stopped")
		holds(status.hasFailed && strings.Contains(fmt.Sprint(status.Problems), "etcd was restored"), "status: %+v", status)
		t.expectMetric("sternpost_replica_stopped 1")
		expectEqual("key", want, t.keys(t.replica, 0))
		_, err := t.replica.Range(t.ctx, &pb.RangeRequest{Key: []byte("lost")})
		holds(err != nil, "a stopped replica has answered a linearizable read")

		kill(t.replica)
		check(t.replica.Spawn())
	}
}

// restore keeps the names and URLs of the members, and therefore the cluster's id.
func (t *trial) restore(etcdutl, snapshot string, flags ...string) {
	kill(t.members...)
	for _, member := range t.members {
		check(os.RemoveAll(member.DataDir))
		args := append([]string{"snapshot", "restore", snapshot}, flags...)
		for _, name := range []string{"--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls"} {
			args = append(args, name, member.Flag(name))
		}
		must(command(t.ctx, etcdutl, args...))
	}
	t.restart(t.members...)
}

func followsUsers(t *trial) {
	file := filepath.Join(t.dir, "user")
	check(os.WriteFile(file, []byte("root:secret\n"), 0o600))
	t.start("--replica-user-file", file)

	// expect repeats a command of etcdctl until its output or its error matches.
	expect := func(n *node, line, pattern string) {
		t.await(line, func(ctx context.Context) error {
			said, err := command(ctx, t.version.Etcdctl, append(strings.Fields(line), "--endpoints", n.Endpoint)...)
			if answer := fmt.Sprint(said, err); !regexp.MustCompile(pattern).MatchString(answer) {
				return fmt.Errorf("%q does not match %q", answer, pattern)
			}
			return nil
		})
	}
	change := func(lines ...string) {
		for _, line := range lines {
			// The errors show that an earlier try has succeeded.
			expect(t.members[0], line+" --user root:secret", `<nil>$|already exists|not granted|not found`)
		}
	}

	change("user add root:secret", "role add root", "user grant-role root root", "user add ann:one", "user add bob:two", "role add reader",
		"role grant-permission reader read a", "user grant-role ann reader", "auth enable", "put a first", "put b hidden")
	expect(t.replica, "get a --user ann:one", "^a\nfirst\n")
	expect(t.replica, "get a --consistency s", "user name is empty")
	expect(t.replica, "get b --user ann:one", "permission denied")
	expect(t.replica, "get a --user ann:wrong", "authentication failed")

	change("user revoke-role ann reader", "user grant-role bob reader", "user add eve:three", "user grant-role eve reader",
		"user delete bob", "put a second")
	expect(t.replica, "get a --user eve:three", "^a\nsecond\n")
	expect(t.replica, "get a --user ann:one", "permission denied")
	expect(t.replica, "get a --user bob:two", "authentication failed")

	status := t.awaitStatus("following", "--compare-hashes", "--user", "root:secret")
	holds(status.Replica.Hashes == "equal" && !status.hasFailed, "status --compare-hashes: %+v", status)
	t.expectNoAlarm()
}

func followsLargeRevision(t *trial) {
	const keys, keysInTxn = 500_000, 10_000
	t.patience = 8 * time.Minute
	t.startEtcd()
	for first := 0; first < keys; first += keysInTxn {
		txn := &pb.TxnRequest{}
		for n := range keysInTxn {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "/registry/events/default/event-%07d", first+n)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		ask(t, t.members[0].Txn, txn)
	}
	t.spawnReplica()
	from := t.revision(t.replica) + 1
	ofEtcd := t.record(from, t.members[0])
	ofReplica := t.record(from, t.replica)

	began := time.Now()
	ask(t, t.members[0].DeleteRange, &pb.DeleteRangeRequest{Key: []byte("/"), RangeEnd: []byte("0")})
	t.revision(t.replica)
	t.note = fmt.Sprintf("applied %v after the request; ", time.Since(began).Round(time.Second))
	events, holes := t.compareEvents(ofEtcd, ofReplica, t.compareStores())
	holds(events > keys && holes == 0, "%d events have arrived, with %d holes", events, holes)
}

func refusesOldEtcd(t *trial) {
	t.members = []*node{t.connect(must(servers.StartBinary(t.ctx, servers.Etcd, t.version.Etcd, t.dir)))}
	t.spawnReplica()
	t.until("the replica ends", func() bool { return !t.replica.Alive() })
	version := ask(t, t.members[0].Status, &pb.StatusRequest{}).Version
	holds(strings.Contains(t.replicaLog(), "etcd "+version), "the refusal does not name etcd %s", version)
}
