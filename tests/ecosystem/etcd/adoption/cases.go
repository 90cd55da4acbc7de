// What operators do around an adoption: going back early and late, restoring, and making mistakes.
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"google.golang.org/grpc/metadata"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

func cases(versions []servers.Version) []story {
	var stories []story
	add := func(version servers.Version, name string, run func(*trial, servers.Version)) {
		stories = append(stories, story{name + ", etcd " + version.Name, func(t *trial) { run(t, version) }})
	}
	for _, version := range versions {
		add(version, "a killed node has what etcd recovers", killedNode)
		if version.Name != "3.4" {
			add(version, "one node, there and back twice", nodeThereAndBack)
			add(version, "three members, there and back", membersThereAndBack)
		}
	}
	newest := versions[len(versions)-1]
	add(newest, "a waiting member names the others, and can go back", waitingMember)
	add(newest, "a waiting member gives gRPC clients no connection", noConnectionWhileWaiting)
	add(newest, "a Sternpost joins no etcds, and leaves no files", addedToEtcds)
	add(newest, "writes of etcd after a take-over are not dropped", lateWrites)
	add(newest, "members that stopped with different writes do not share an etcd", differentHandBacks)
	add(newest, "restores by etcdutl", restores)
	add(newest, "with --rejoin, and a member that is damaged later", withRejoin)
	add(newest, "members with self-signed certificates", selfSigned)
	add(newest, "a learner stays one", learner)
	add(newest, "a survivor with --force-new-cluster", survivor)
	add(newest, "a log elsewhere, and a second folder of etcd", oddDirectories)
	add(newest, "a log elsewhere is replaced on the way back", handBackWithWalDir)
	add(newest, "a name of ours in etcd's directory", takenName)
	add(newest, "a rollback to a copy of the directory", rollBack)
	add(newest, "an empty directory founds nothing beside an etcd", emptyBesideEtcd)
	return stories
}

// killedNode kills etcd right after requests of every kind, some of which it refuses. A second etcd on a copy is the judge.
func killedNode(t *trial, version servers.Version) {
	n := t.newCluster(version, 1)[0]
	// etcd commits its database file only once, at the stop after the users are added.
	n.flags = append(n.flags, "--backend-batch-interval=1h")
	n.startEtcd()
	n.put("old", "value")
	n.addUsers()
	n.terminate()
	n.startEtcd()
	root, guest := n.login("root"), n.login("guest")
	leases := pb.NewLeaseClient(n.conn)
	must(n.kv().DeleteRange(root, &pb.DeleteRangeRequest{Key: []byte("old")}))
	must(leases.LeaseGrant(root, &pb.LeaseGrantRequest{ID: 1, TTL: 600}))
	must(n.kv().Put(root, &pb.PutRequest{Key: []byte("leased"), Lease: 1}))
	must(n.writeTxn(guest, "guest/allowed"))
	must(n.writeTxn(guest, "guest/allowed"))
	_, denied := n.writePut(guest, "forbidden")
	_, leaseless := n.kv().Put(root, &pb.PutRequest{Key: []byte("orphan"), Lease: 2})
	t.holds(denied != nil && leaseless != nil, "etcd refuses less than expected")
	must(n.kv().Put(root, &pb.PutRequest{Key: []byte("leased"), Value: []byte("kept"), IgnoreLease: true}))
	n.kill()
	reset := n.keep()
	state := func() string {
		ctx := n.login("root")
		all := must(n.kv().Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}))
		lease := must(leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1, Keys: true}))
		return fmt.Sprint(all.Header.MemberId, all.Header.Revision, all.Kvs, lease.GrantedTTL, lease.Keys)
	}
	n.startSternpost()
	adopted := state()
	t.holds(strings.Contains(n.log(), replayed), "the database file had everything, so this has tried nothing")
	n.kill()
	reset()
	n.startEtcd()
	t.holds(adopted == state(), "Sternpost has\n%s\nand etcd\n%s", adopted, state())
}

func (n *node) addUsers() {
	auth, ctx := pb.NewAuthClient(n.conn), n.t.ctx
	for _, name := range []string{"root", "guest"} {
		must(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		must(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: "secret", Options: &authpb.UserAddOptions{}}))
		must(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	own := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("guest/"), RangeEnd: []byte("guest0")}
	must(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "guest", Perm: own}))
	must(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
}

func (n *node) login(user string) context.Context {
	var token string
	n.await("a login", func(ctx context.Context) error {
		reply, err := pb.NewAuthClient(n.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: "secret"})
		token = reply.GetToken()
		return err
	})
	return metadata.AppendToOutgoingContext(n.t.ctx, "token", token)
}

func nodeThereAndBack(t *trial, version servers.Version) {
	c := t.startEtcds(version, 1)
	n := c[0]
	members := n.members()
	for range 2 {
		n.put("home", "etcd")
		before := n.history()
		n.changeImage(syscall.SIGTERM)
		c.expectHistory(before)
		t.holds(n.members() == members, "Sternpost lists %s for %s", n.members(), members)
		n.put("home", "sternpost")
		before = n.history()
		n.terminate()
		n.expectNoEtcd()
		n.handBack()
		n.startEtcd()
		c.expectHistory(before)
		t.holds(n.members() == members, "etcd lists %s for %s", n.members(), members)
	}
	older := must(os.Stat(filepath.Join(n.dataDir, "etcd-member.2/snap/db")))
	newer := must(os.Stat(filepath.Join(n.dataDir, "etcd-member/snap/db")))
	t.holds(newer.ModTime().After(older.ModTime()), "etcd-member is not the folder of the latest take-over")
	// The log has no entry with the old keys, so etcd must send its database file.
	c.join(t.newNode(version, "later"))[1].expect("home", "sternpost")
}

// adopted is three Sternposts that have taken over from etcds.
func adopted(t *trial, version servers.Version) cluster {
	c := t.startEtcds(version, 3)
	c[0].put("home", "etcd")
	c.each((*node).kill)
	c.each((*node).startSternpost)
	c.each(func(n *node) { n.expect("home", "etcd") })
	return c
}

func membersThereAndBack(t *trial, version servers.Version) {
	c := adopted(t, version)
	c[0].put("home", "sternpost")
	before, members := c[0].history(), c[0].members()
	c.expectHistory(before)
	c.each((*node).terminate)
	c.each((*node).expectNoEtcd)
	first := c[0].handBack()
	t.holds(c[1].handBack() == first && c[2].handBack() == first, "members with the same writes print different clusters")
	c.each((*node).startEtcd)
	c.expectHistory(before)
	c[2].put("home", "etcd again")
	c[0].expect("home", "etcd again")
	t.holds(c[0].members() == members, "the members were\n%s\nand are\n%s", members, c[0].members())
}

// selfSigned has etcd make its keys on P-521, which a member of Sternpost leaves unused.
func selfSigned(t *trial, version servers.Version) {
	c := t.newCluster(version, 3)
	for _, n := range c {
		for _, peer := range c {
			for i, flag := range n.flags {
				n.flags[i] = strings.ReplaceAll(flag, peer.peerURL, strings.Replace(peer.peerURL, "http", "https", 1))
			}
		}
		n.flags = append(n.flags, "--peer-auto-tls")
	}
	c.each((*node).startEtcd)
	c.each((*node).awaitStored)
	c[0].put("home", "etcd")
	c.each((*node).terminate)
	c.each((*node).startSternpost)
	c.each(func(n *node) { n.expect("home", "etcd") })
	must(os.Stat(filepath.Join(c[0].dataDir, "fixtures/peer/key.sternpost.pem")))
}

func waitingMember(t *trial, version servers.Version) {
	c := t.startEtcds(version, 3)
	c[0].terminate()
	listing := func() string { return t.command("find", c[0].dataDir, "-printf", "%p %s %T@\n") }
	before := listing()
	c[0].changeImage(syscall.SIGTERM)
	t.awaitLine(c[0].process, waiting)
	for _, other := range c[1:] {
		c[0].await("/readyz names "+other.name, func(ctx context.Context) error {
			if err := c[0].probe(ctx, "/readyz?verbose"); err == nil || !strings.Contains(err.Error(), other.name+" at "+other.peerURL) {
				return fmt.Errorf("it says %v", err)
			}
			return nil
		})
	}
	c[1].put("written", "meanwhile")
	c[0].terminate()
	t.holds(listing() == before, "the directory has changed from\n%s\nto\n%s", before, listing())
	c[0].startEtcd()
	c[0].expect("written", "meanwhile")
}

// lateWrites lets one member take over, while the others go back to their old directories and take a write.
func lateWrites(t *trial, version servers.Version) {
	c := t.startEtcds(version, 3)
	c[0].put("home", "etcd")
	c.each((*node).kill)
	resets := []func(){c[1].keep(), c[2].keep()}
	c.each((*node).startSternpost)
	t.awaitLine(c[0].process, tookOver)
	c.each((*node).kill)
	for i, n := range c[1:] {
		resets[i]()
		n.startEtcd()
	}
	c[1].put("home", "etcd, later")
	c[1:].each((*node).terminate)
	c.each((*node).startSternpost)
	for _, n := range c[1:] {
		t.until(n.name+" ends", n.hasEnded)
		t.holds(n.isEtcds(), "%s has given its directory up", n.name)
	}
	c[1:].each((*node).startEtcd)
	c[2].expect("home", "etcd, later")
}

func differentHandBacks(t *trial, version servers.Version) {
	c := adopted(t, version)
	c[2].terminate()
	c[0].put("home", "two of three")
	c[1].expect("home", "two of three")
	c.each((*node).terminate)
	furthest := c.furthestExport()
	first := c[0].handBack()
	t.holds(c[1].handBack() == first && c[2].handBack() != first, "the ids of the clusters do not follow the writes")
	check(os.RemoveAll(filepath.Join(c[2].dataDir, "member")))
	t.holds(c[2].handBack("--snapshot", furthest) == first, "the snapshot gives another cluster")
	c.each((*node).startEtcd)
	c.each(func(n *node) { n.expect("home", "two of three") })
}

func restores(t *trial, version servers.Version) {
	source := t.newNode(version, "source")
	source.flags = append(source.flags, cluster{source}.initialCluster())
	source.startEtcd()
	var files []string
	for _, colour := range []string{"red", "blue"} {
		source.put("colour", colour)
		files = append(files, filepath.Join(t.dir, colour))
		t.command(version.Etcdctl, "--endpoints", source.client, "snapshot", "save", filepath.Join(t.dir, colour))
	}
	source.kill()
	c := t.newCluster(version, 3)
	restore := func(n *node, file string) {
		check(os.RemoveAll(n.dataDir))
		t.command(version.Etcdutl, "snapshot", "restore", file, "--data-dir", n.dataDir, "--name", n.name, c.initialCluster(),
			"--initial-advertise-peer-urls", n.peerURL, "--bump-revision=1000", "--mark-compacted")
		n.startSternpost()
	}
	restore(c[2], files[1])
	restore(c[0], files[0])
	restore(c[1], files[0])
	c[0].put("shape", "round")
	c[1].expect("colour", "red")
	t.holds(c[1].history().revision > 1000, "the revision is not raised")
	t.awaitLine(c[2].process, "give all members the same snapshot")
	t.holds(c[2].probe(t.ctx, "/readyz") != nil, "the member with the other snapshot is ready")
	c[2].kill()
	restore(c[2], files[0])
	c[2].expect("shape", "round")
	c.expectHistory(c[0].history())
}

func withRejoin(t *trial, version servers.Version) {
	c := t.startEtcds(version, 3)
	c[0].put("home", "etcd")
	for _, n := range c {
		n.flags = append(n.flags, "--rejoin")
		n.changeImage(syscall.SIGKILL)
	}
	c.each(func(n *node) { n.expect("home", "etcd") })
	c[2].kill()
	check(os.WriteFile(filepath.Join(c[2].dataDir, "member/identity"), []byte("damaged"), 0o600))
	c[2].startSternpost()
	c[2].expect("home", "etcd")
	c[2].kill()
	check(os.RemoveAll(filepath.Join(c[2].dataDir, "member")))
	c[2].startSternpost()
	c[2].expect("home", "etcd")
	c.expectHistory(c[0].history())
}

func learner(t *trial, version servers.Version) {
	c := t.startEtcds(version, 1)
	n := t.newNode(version, "learner")
	c.add(n)
	n.startEtcd()
	published := func() bool { return strings.Contains(c[0].members(), n.client) }
	t.until("the learner has started", published)
	// Before this line, SIGTERM kills etcd.
	t.awaitLine(n.process, "notifying init daemon")
	members := c[0].members()
	n.changeImage(syscall.SIGTERM)
	c[0].put("home", "etcd")
	c[0].changeImage(syscall.SIGTERM)
	c[0].expect("home", "etcd")
	t.until("the learner has started again", published)
	t.holds(c[0].members() == members, "the members were\n%s\nand are\n%s", members, c[0].members())
}

func survivor(t *trial, version servers.Version) {
	c := t.startEtcds(version, 3)
	c[0].put("home", "etcd")
	c.each((*node).kill)
	c[0].flags = append(c[0].flags, "--force-new-cluster")
	c[0].startSternpost()
	c[0].expect("home", "etcd")
	t.holds(!strings.Contains(c[0].members(), "\n"), "the members are\n%s", c[0].members())
}

func oddDirectories(t *trial, version servers.Version) {
	n := t.newCluster(version, 1)[0]
	without := n.flags
	with := append(without[:len(without):len(without)], "--wal-dir="+filepath.Join(t.dir, "wal"))
	n.flags = with
	n.startEtcd()
	n.awaitStored()
	n.put("home", "etcd")
	n.kill()
	t.awaitRefusal(t.start("sternpost without the flag", t.sternpost, with...), "--adopt-etcd-data")
	n.flags = without
	n.startSternpost()
	t.awaitRefusal(n.process, "--wal-dir")
	n.flags = with
	n.startSternpost()
	n.expect("home", "etcd")
	n.put("home", "sternpost")
	n.kill()
	// Some runbooks replace only the folder `member` by a restored one.
	check(os.RemoveAll(filepath.Join(n.dataDir, "member")))
	check(os.Rename(filepath.Join(n.dataDir, "etcd-member"), filepath.Join(n.dataDir, "member")))
	n.startSternpost()
	n.expect("home", "etcd")
}

func handBackWithWalDir(t *trial, version servers.Version) {
	n := t.newCluster(version, 1)[0]
	walDir := "--wal-dir=" + filepath.Join(t.dir, "wal")
	n.flags = append(n.flags, walDir)
	n.startEtcd()
	n.put("home", "etcd")
	n.changeImage(syscall.SIGTERM)
	n.put("home", "sternpost")
	n.terminate()
	t.awaitRefusal(t.start("hand-back without the flag", t.sternpost, "hand-back", "--data-dir", n.dataDir), "--wal-dir")
	n.handBack(walDir)
	n.startEtcd()
	n.expect("home", "sternpost")
}

func takenName(t *trial, version servers.Version) {
	n := t.startEtcds(version, 1)[0]
	n.put("home", "etcd")
	n.terminate()
	taken := filepath.Join(n.dataDir, "segments")
	check(os.MkdirAll(filepath.Join(taken, "of-the-user"), 0o700))
	n.startSternpost()
	n.expect("home", "etcd")
	must(os.Stat(filepath.Join(taken, "of-the-user")))
}

// rollBack copies the directory before an upgrade. Then it deletes `member`, and copies the backup over the rest.
func rollBack(t *trial, version servers.Version) {
	n := t.startEtcds(version, 1)[0]
	for i, startOld := range []func(){n.startEtcd, n.startSternpost} {
		backup := fmt.Sprint(n.dataDir, ".backup", i)
		n.put("home", backup)
		n.terminate()
		t.command("cp", "-r", n.dataDir, backup)

		n.startSternpost()
		// More than two segments of the WAL.
		for range 10 {
			n.put("home", strings.Repeat("x", 1<<20))
		}
		n.terminate()

		check(os.RemoveAll(filepath.Join(n.dataDir, "member")))
		t.command("cp", "-rT", backup, n.dataDir)
		startOld()
		n.expect("home", backup)
		n.changeImage(syscall.SIGTERM)
	}
}

func emptyBesideEtcd(t *trial, version servers.Version) {
	n := t.startEtcds(version, 3)[0]
	n.kill()
	check(os.RemoveAll(n.dataDir))
	n.startSternpost()
	t.awaitRefusal(n.process, "it holds no data for --adopt-etcd-data")

	asImage := append([]string{"ETCD_ADOPT_ETCD_DATA=true", t.sternpost}, n.flags...)
	t.awaitRefusal(t.start("sternpost with the variable", "env", asImage...), "an etcd runs as member")
}
