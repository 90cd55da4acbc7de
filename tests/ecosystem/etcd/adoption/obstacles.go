// What could stop a migration or lose data in it: check-migration, requests at the end of etcd's log, failing members.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

const (
	// tooLarge makes the server need more space for its WAL than any volume has.
	tooLarge = "--recent-bytes=1000000000000000"
	// rareCommits keeps what follows out of etcd's database file, unless etcd stops in order.
	rareCommits = "--backend-batch-interval=1h"
)

func obstacles(versions []servers.Version) []story {
	var stories []story
	add := func(version servers.Version, name string, run func(*trial, servers.Version)) {
		stories = append(stories, story{name + ", etcd " + version.Name, func(t *trial) { run(t, version) }})
	}
	for _, version := range versions {
		add(version, "the check reads etcds under load", checkUnderLoad)
		add(version, "a member has moved", func(t *trial, v servers.Version) { movedMember(t, v, 0) })
		if version.Name <= "3.5" {
			add(version, "a member has moved before a snapshot", func(t *trial, v servers.Version) { movedMember(t, v, 60) })
			add(version, "v2 keys go only with consent", v2Keys)
		}
		if version.Name != "3.4" {
			add(version, "requests without a quorum block nobody", requestsWithoutQuorum)
			add(version, "a killed leader's new member blocks nobody", killedLeadersAddition)
			add(version, "users, alarms and permissions count as in etcd", accessInTheLog)
		}
	}
	newest := versions[len(versions)-1]
	add(newest, "the check and the start name the same obstacles", sameObstacles)
	add(newest, "the check accepts a peer CA on P-256", peerCA(elliptic.P256(), 0, "ok +peers .*accepts connections"))
	add(newest, "the check accepts a peer CA on P-521", peerCA(elliptic.P521(), 0, "ok +peers .*accepts connections"))
	add(newest, "the check refuses a peer CA on P-224", peerCA(elliptic.P224(), 1, "obstacle +peers .*P-224"))
	add(newest, "peers with TLS need a CA", peersWithoutCA)
	add(newest, "--force-new-cluster is an obstacle beside running members", leftoverForce)
	add(newest, "a second WAL is an obstacle", secondWal)
	add(newest, "a member that lost its log costs no write", lostLog)
	add(newest, "an equal member replaces one that fails", failingSupplier)
	add(newest, "an equal member replaces one that died in its import", interruptedSupplier)
	add(newest, "a killed leader's CORRUPT alarm takes effect", killedLeadersAlarm)
	add(newest, "a member that lost its log costs no removal", lostRemoval)
	add(newest, "a supplier that is gone is removed as the log says", goneSupplier)
	add(newest, "an absent member keeps its name and client URLs", absentMember)
	return stories
}

// expectCheck runs check-migration with the member's flags.
func (n *node) expectCheck(code int, pattern string, more ...string) {
	p := n.t.start("check "+n.name, n.t.sternpost, slices.Concat([]string{"check-migration"}, n.flags, more)...)
	n.t.until("the check ends", p.hasEnded)
	got := p.cmd.ProcessState.ExitCode()
	n.t.holds(got == code && regexp.MustCompile(pattern).MatchString(p.log()), "exit code %d, not %d with %q", got, code, pattern)
}

func (t *trial) startEtcdsWith(version servers.Version, size int, flags ...string) cluster {
	c := t.newCluster(version, size)
	c.each(func(n *node) { n.flags = append(n.flags, flags...) })
	c.each((*node).startEtcd)
	c.each(func(n *node) { t.awaitLine(n.process, "enabled capabilities for version") })
	c[0].put("home", "etcd")
	c.each((*node).awaitStored)
	return c
}

func (n *node) setAlarm(ctx context.Context, action pb.AlarmRequest_AlarmAction, kind pb.AlarmType) error {
	_, err := pb.NewMaintenanceClient(n.conn).Alarm(ctx, &pb.AlarmRequest{Action: action, MemberID: 1, Alarm: kind})
	return err
}

func checkUnderLoad(t *trial, version servers.Version) {
	c := t.startEtcdsWith(version, 3)
	load := c.startLoad()
	for _, n := range c {
		t.awaitWrites(load)
		n.expectCheck(0, `(?s)ok +version +etcd 3\..*`+n.name+" at "+n.peerURL+`.*about \d+ s`)
	}
	if version.Name <= "3.5" {
		c[0].expectCheck(0, "warning +clients .*Patroni")
	}
	c.expectLedger(load)

	c[2].kill()
	c[0].expectCheck(1, "obstacle +peers .*"+c[2].peerURL)

	listing := func() string { return t.command("find", c[2].dataDir, "-printf", "%p %s %T@\n") }
	before := listing()
	c[2].expectCheck(0, "warning +peers .*member update", "--initial-advertise-peer-urls=http://"+c[2].probes)
	c[2].expectCheck(0, "warning +flags .*--pre-vote", "--pre-vote=false")
	c[0].expectCheck(1, "(?s)obstacle +flags .*--proxy.*--peer-cert-file.*obstacle +peers ", "--proxy=on", "--peer-cert-file=/c")
	t.holds(listing() == before, "the check has changed the directory from\n%s\nto\n%s", before, listing())
}

func sameObstacles(t *trial, version servers.Version) {
	n := t.startEtcdsWith(version, 1)[0]
	n.expectCheck(1, "no data of etcd", "--data-dir="+t.dir)
	n.expectCheck(1, "--proxy", "--proxy=on")
	n.expectCheck(0, "warning +space .*--quota-backend-bytes", "--quota-backend-bytes=10")
	n.expectCheck(1, "obstacle +space", tooLarge)
	n.terminate()
	short := t.start("sternpost", t.sternpost, slices.Concat(n.flags, []string{"--adopt-etcd-data", tooLarge})...)
	t.awaitRefusal(short, "free space is needed")

	n.startEtcd()
	n.expect("home", "etcd")
	check(n.setAlarm(t.ctx, pb.AlarmRequest_ACTIVATE, pb.AlarmType_CORRUPT))
	must(pb.NewMaintenanceClient(n.conn).Hash(t.ctx, &pb.HashRequest{}))
	n.expectCheck(1, "obstacle +alarms .*CORRUPT")
	n.terminate()
	n.startSternpost()
	t.awaitRefusal(n.process, "CORRUPT")
}

// peerCA checks two etcds whose peer certificate is signed with a key on this curve.
func peerCA(curve elliptic.Curve, code int, pattern string) func(*trial, servers.Version) {
	return func(t *trial, version servers.Version) {
		root := servers.SelfSigned("root", servers.AsAuthority)
		issuer := root.IssueFor(must(ecdsa.GenerateKey(curve, rand.Reader)), "issuer", servers.AsAuthority)
		peer := issuer.Issue("peer", servers.ForLocalhost)
		var flags []string
		for name, text := range map[string][]byte{"trusted-ca": issuer.ChainPEM(), "cert": peer.ChainPEM(), "key": peer.KeyPEM()} {
			path := filepath.Join(t.dir, name+".pem")
			check(os.WriteFile(path, text, 0o600))
			flags = append(flags, "--peer-"+name+"-file="+path)
		}

		c := t.newCluster(version, 2)
		c.each(func(n *node) { n.peerURL = strings.Replace(n.peerURL, "http:", "https:", 1) })
		for _, n := range c {
			urls := []string{"--listen-peer-urls=" + n.peerURL, "--initial-advertise-peer-urls=" + n.peerURL, c.initialCluster()}
			n.flags = slices.Concat(n.flags, flags, urls)
			n.startEtcd()
		}
		c.each((*node).awaitStored)

		c[0].expectCheck(code, pattern)
		c[0].changeImage(syscall.SIGTERM)
		if code != 0 {
			t.awaitLine(c[0].process, "needs another certificate or CA")
			return
		}
		t.awaitLine(c[0].process, "it runs etcd")
		t.holds(!strings.Contains(c[0].log(), "certificate"), "a normal wait blames certificates")
	}
}

func movedMember(t *trial, version servers.Version, laterPuts int) {
	c := t.startEtcdsWith(version, 3, "--snapshot-count=50").leaderFirst()
	n := c[2]
	id := n.status().Header.MemberId
	n.terminate()

	n.peerURL = "http://" + must(servers.FreePort())
	n.flags = append(n.flags, "--listen-peer-urls="+n.peerURL, "--initial-advertise-peer-urls="+n.peerURL)
	must(pb.NewClusterClient(c[0].conn).MemberUpdate(t.ctx, &pb.MemberUpdateRequest{ID: id, PeerURLs: []string{n.peerURL}}))
	n.startEtcd()
	for range laterPuts {
		n.put("later", "value")
	}
	c.each((*node).awaitStored)
	members := c[0].members()

	c.each((*node).kill)
	c.each((*node).startSternpost)
	c.each(func(n *node) { n.expect("home", "etcd") })
	t.holds(c[0].members() == members, "the members were\n%s\nand are\n%s", members, c[0].members())
}

func v2Keys(t *trial, version servers.Version) {
	n := t.startEtcdsWith(version, 1, "--enable-v2", "--snapshot-count=20")[0]
	call := func(method, path string) {
		response := must(http.DefaultClient.Do(must(http.NewRequest(method, "http://"+n.client+"/v2/keys/"+path, nil))))
		check(response.Body.Close())
		t.holds(response.StatusCode < 300, "%s %s: %s", method, path, response.Status)
		// A single etcd may answer before it has written its log, but not twice.
		n.put("home", "etcd")
	}
	for i := range 15 {
		call("PUT", fmt.Sprintf("old/%d?value=x", i))
	}
	n.expectCheck(1, "obstacle +v2-keys .* 15 keys .* /old/0")
	call("DELETE", "old?recursive=true")
	n.expectCheck(0, "ok +v2-keys")

	call("PUT", "last?value=x")
	n.terminate()
	n.startSternpost()
	t.awaitRefusal(n.process, "/last")
	n.flags = append(n.flags, "--v2-deprecation=write-only-drop-data")
	n.startSternpost()
	n.expect("home", "etcd")
	t.awaitLine(n.process, "the migration drops")
}

// awaitLogged waits until etcd's only WAL file has this text near its beginning.
func (n *node) awaitLogged(text string) {
	file := must(os.Open(must(filepath.Glob(filepath.Join(n.dataDir, "member/wal/*.wal")))[0]))
	defer file.Close()
	head := make([]byte, 64<<10)
	n.t.until("etcd logs "+text, func() bool { return bytes.Contains(head[:must(file.ReadAt(head, 0))], []byte(text)) })
}

func requestsWithoutQuorum(t *trial, version servers.Version) {
	// The leader takes requests until its election timeout is over.
	c := t.startEtcdsWith(version, 3, "--election-timeout=3000").leaderFirst()
	members := c[0].members()
	move := &pb.MemberUpdateRequest{ID: c[1].status().Header.MemberId, PeerURLs: []string{"http://" + must(servers.FreePort())}}
	c[1:].each((*node).kill)

	ctx, cancel := context.WithCancel(t.ctx)
	go c[0].setAlarm(ctx, pb.AlarmRequest_ACTIVATE, pb.AlarmType_NOSPACE)
	go pb.NewAuthClient(c[0].conn).RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "unanswered"})
	go pb.NewClusterClient(c[0].conn).MemberUpdate(ctx, move)
	c[0].awaitLogged("unanswered")
	c[0].awaitLogged(move.PeerURLs[0])
	cancel()

	c[0].terminate()
	c.each((*node).startSternpost)
	c.each(func(n *node) { n.expect("home", "etcd") })
	c[1].put("home", "sternpost")
	t.awaitLine(c[0].process, "leaves out a change of members")
	t.holds(c[0].members() == members, "the members were\n%s\nand are\n%s", members, c[0].members())
}

// startLenientEtcds starts three etcds that log any change of members, and returns the leader first.
func (t *trial) startLenientEtcds(version servers.Version, flag string) cluster {
	c := t.startEtcdsWith(version, 3, flag, "--strict-reconfig-check=false")
	// Sternpost refuses that flag.
	c.each(func(n *node) { n.flags = n.flags[:len(n.flags)-1] })
	return c.leaderFirst()
}

// leaderAlone are etcds of which only the first runs. It takes requests until its election timeout is over.
func (t *trial) leaderAlone(version servers.Version) cluster {
	c := t.startLenientEtcds(version, "--election-timeout=3000")
	c[1:].each((*node).kill)
	return c
}

func killedLeadersAddition(t *trial, version servers.Version) {
	c := t.leaderAlone(version)
	added := t.newNode(version, "added")
	go pb.NewClusterClient(c[0].conn).MemberAdd(t.ctx, &pb.MemberAddRequest{PeerURLs: []string{added.peerURL}})
	c[0].awaitLogged(added.peerURL)
	c[0].kill()

	c.each((*node).startSternpost)
	t.awaitLine(c[0].process, "applies a change of members")
	c[1].put("home", "sternpost")

	added.flags = append(added.flags, append(slices.Clone(c), added).initialCluster(), "--initial-cluster-state=existing")
	added.startSternpost()
	added.expect("home", "sternpost")
}

func killedLeadersAlarm(t *trial, version servers.Version) {
	c := t.leaderAlone(version)
	go c[0].setAlarm(t.ctx, pb.AlarmRequest_ACTIVATE, pb.AlarmType_CORRUPT)
	// That request in protobuf.
	c[0].awaitLogged("\x52\x06\x08\x01\x10\x01\x18\x02")
	c[0].kill()

	c.each((*node).startSternpost)
	t.awaitLine(c[0].process, "applies a CORRUPT alarm")
	c[1].await("the alarm", func(ctx context.Context) error {
		reply, err := pb.NewMaintenanceClient(c[1].conn).Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_GET})
		t.holds(err != nil || len(reply.Alarms) == 1, "the alarms are %v", reply)
		return err
	})
	c[1].await("disarm", func(ctx context.Context) error {
		return c[1].setAlarm(ctx, pb.AlarmRequest_DEACTIVATE, pb.AlarmType_CORRUPT)
	})
	c.each(func(n *node) { n.expect("home", "etcd") })
}

// lostRemoval leaves an acknowledged removal in the WAL of the killed leader, and nowhere else.
func lostRemoval(t *trial, version servers.Version) {
	c := t.startLenientEtcds(version, rareCommits)
	id := c[2].status().Header.MemberId
	c[2].kill()
	rollBack := c[1].keep()
	// etcd commits its database file at a removal. A kill just before that leaves this file.
	database := filepath.Join(c[0].dataDir, "member/snap/db")
	before := must(os.ReadFile(database))
	must(pb.NewClusterClient(c[0].conn).MemberRemove(t.ctx, &pb.MemberRemoveRequest{ID: id}))
	c.each((*node).kill)
	rollBack()
	check(os.WriteFile(database, before, 0o600))

	c.each((*node).startSternpost)
	t.awaitLine(c[0].process, "applies a change of members")
	c[1].put("home", "sternpost")
	t.holds(!strings.Contains(c[1].members(), c[2].peerURL), "the members are\n%s", c[1].members())
	t.awaitRefusal(c[2].process, "removed")
}

// lostLog leaves acknowledged requests in the WAL of one killed member, and nowhere else.
func lostLog(t *trial, version servers.Version) {
	c := t.startEtcdsWith(version, 3, rareCommits).leaderFirst()
	c[2].kill()
	rollBack := c[1].keep()
	auth := pb.NewAuthClient(c[0].conn)
	must(auth.RoleAdd(t.ctx, &pb.AuthRoleAddRequest{Name: "acknowledged"}))
	c[0].put("home", "acknowledged")
	c.each((*node).kill)
	rollBack()

	c.each((*node).startSternpost)
	c.each(func(n *node) { n.expect("home", "acknowledged") })
	must(auth.RoleGet(t.ctx, &pb.AuthRoleGetRequest{Role: "acknowledged"}))
	t.awaitLine(c[0].process, replayed)
}

func accessInTheLog(t *trial, version servers.Version) {
	n := t.startEtcdsWith(version, 1, rareCommits)[0]
	// etcd commits its file when it turns authentication on.
	n.addUsers()
	root := n.login("root")
	auth := pb.NewAuthClient(n.conn)
	onlyWrite := &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("home")}
	must(auth.RoleAdd(root, &pb.AuthRoleAddRequest{Name: "writer"}))
	must(auth.RoleGrantPermission(root, &pb.AuthRoleGrantPermissionRequest{Name: "writer", Perm: onlyWrite}))
	must(auth.UserAdd(root, &pb.AuthUserAddRequest{Name: "agent", Password: "first", Options: &authpb.UserAddOptions{}}))
	must(auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "agent", Password: "secret"}))
	must(auth.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "agent", Role: "writer"}))
	must(auth.UserRevokeRole(root, &pb.AuthUserRevokeRoleRequest{Name: "guest", Role: "guest"}))

	must(n.kv().Put(n.login("agent"), &pb.PutRequest{Key: []byte("home"), IgnoreValue: true}))
	_, revoked := n.writePut(n.login("guest"), "guest/key")
	_, unprivileged := auth.RoleAdd(n.login("agent"), &pb.AuthRoleAddRequest{Name: "own"})
	check(n.setAlarm(root, pb.AlarmRequest_ACTIVATE, pb.AlarmType_NOSPACE))
	_, full := n.writePut(root, "surplus")
	t.holds(revoked != nil && unprivileged != nil && full != nil, "etcd refuses less than expected")

	state := func() string {
		ctx := n.login("root")
		all := must(n.kv().Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}))
		own := must(auth.UserGet(n.login("agent"), &pb.AuthUserGetRequest{Name: "agent"}))
		return fmt.Sprint(all.Header.Revision, all.Kvs, own.Roles, must(auth.AuthStatus(ctx, &pb.AuthStatusRequest{})).AuthRevision)
	}
	before := state()
	n.changeImage(syscall.SIGKILL)
	t.holds(state() == before, "etcd had\n%s\nand Sternpost has\n%s", before, state())
	t.awaitLine(n.process, replayed)
}

// killedAlike are three stopped etcds with equal logs, in the order in which they are chosen to supply the state.
func (t *trial) killedAlike(version servers.Version) (c cluster, members string) {
	c = t.startEtcdsWith(version, 3, "--election-timeout=3000")
	slices.SortFunc(c, func(a, b *node) int { return cmp.Compare(b.status().Header.MemberId, a.status().Header.MemberId) })
	t.until("the cluster version is final", func() bool {
		return strings.HasPrefix(c[0].status().StorageVersion, version.Name) || version.Name < "3.6"
	})
	c.each((*node).awaitStored)

	members = c[0].members()
	c.each((*node).kill)
	return c, members
}

func failingSupplier(t *trial, version servers.Version) {
	c, _ := t.killedAlike(version)
	for _, n := range c[:2] {
		// Only an import decodes this record.
		path := filepath.Join(n.dataDir, "member/snap/db")
		check(os.WriteFile(path, bytes.ReplaceAll(must(os.ReadFile(path)), []byte("\x0a\x04home"), []byte("\x0f\x04home")), 0o600))
	}

	c.each((*node).startSternpost)
	c.each(func(n *node) { n.expect("home", "etcd") })
	c[:2].each(func(n *node) { t.awaitLine(n.process, "cannot supply the state") })
	c.expectHistory(c[2].history())
}

func interruptedSupplier(t *trial, version servers.Version) {
	c, _ := t.killedAlike(version)
	// A kill during the import leaves this folder.
	c[:2].each(func(n *node) { check(os.Mkdir(filepath.Join(n.dataDir, "adopting"), 0o700)) })

	c.each((*node).startSternpost)
	c.each(func(n *node) { n.expect("home", "etcd") })
	t.awaitLine(c[2].process, "imported the database file")
}

// goneSupplier loses the supplier after its take-over, which the others cannot tell from a loss before it.
func goneSupplier(t *trial, version servers.Version) {
	c, _ := t.killedAlike(version)
	gone, rest := c[0], c[1:]
	gone.startSternpost()
	rest.each((*node).startWithoutSpace)
	t.awaitLine(gone.process, "migrated the data directory")
	c.each((*node).kill)

	rest.each((*node).startSternpost)
	rest.each(func(n *node) { t.awaitLine(n.process, "start etcd on the others again, remove that member") })
	id := regexp.MustCompile(`member (\w+) \(` + gone.name).FindStringSubmatch(rest[0].log())[1]
	rest.each((*node).terminate)
	rest.each((*node).startEtcd)
	rest[0].await("member remove", func(ctx context.Context) error {
		_, err := pb.NewClusterClient(rest[0].conn).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: must(strconv.ParseUint(id, 16, 64))})
		return err
	})
	rest[0].put("later", "etcd")
	rest.each((*node).awaitStored)
	rest.each((*node).terminate)

	// It offers its state, which lacks the last write, throughout the second migration.
	gone.startSternpost()
	rest.each((*node).startSternpost)
	rest[0].put("home", "sternpost")
	t.until("the first supplier ends", gone.hasEnded)
	t.awaitLine(gone.process, "permanently removed")
	rest.each(func(n *node) { n.expect("later", "etcd") })
	rest.each(func(n *node) { n.expect("home", "sternpost") })
}

// startWithoutSpace starts a member that answers the others, and then cannot write its copy.
func (n *node) startWithoutSpace() {
	limited := []string{"--fsize=65536", n.t.sternpost, "--adopt-etcd-data"}
	n.process = n.t.start("sternpost without space", "prlimit", append(limited, n.flags...)...)
}

func absentMember(t *trial, version servers.Version) {
	c, members := t.killedAlike(version)
	c[2].startWithoutSpace()

	for range 2 {
		c[:2].each((*node).startSternpost)
		for _, n := range c[:2] {
			t.holds(n.members() == members, "the members were\n%s\nand are\n%s", members, n.members())
		}
		c.each((*node).kill)
	}
	t.holds(c[2].isEtcds(), "the third member has migrated, so this has tried nothing")
}
