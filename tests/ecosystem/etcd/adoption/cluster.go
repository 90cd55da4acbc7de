// Members that keep their flags and directories, whichever program runs.
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

// waiting is in the log of a member that has not changed etcd's directory.
const waiting = "etcd's directory is unchanged"

type node struct {
	*process
	t       *trial
	version servers.Version
	name    string
	dataDir string
	peerURL string
	client  string // host:port
	probes  string // host:port
	flags   []string
	conn    *grpc.ClientConn
}

type cluster []*node

// newNode has flags without --initial-cluster.
func (t *trial) newNode(version servers.Version, name string) *node {
	n := &node{t: t, version: version, name: name, dataDir: filepath.Join(t.dir, name)}
	n.peerURL = "http://" + must(servers.FreePort())
	n.client = must(servers.FreePort())
	n.probes = must(servers.FreePort())
	n.flags = []string{
		"--name=" + name, "--data-dir=" + n.dataDir, "--bcrypt-cost=4", "--heartbeat-interval=50", "--election-timeout=500",
		"--listen-client-urls=http://" + n.client, "--advertise-client-urls=http://" + n.client,
		"--listen-peer-urls=" + n.peerURL, "--initial-advertise-peer-urls=" + n.peerURL, "--listen-metrics-urls=http://" + n.probes,
	}
	n.dial(nil)
	return n
}

// newCluster starts nothing.
func (t *trial) newCluster(version servers.Version, size int) cluster {
	var c cluster
	for i := range size {
		c = append(c, t.newNode(version, fmt.Sprint("m", i+1)))
	}
	for _, n := range c {
		n.flags = append(n.flags, c.initialCluster())
	}
	return c
}

func (t *trial) startEtcds(version servers.Version, size int) cluster {
	c := t.newCluster(version, size)
	c.each((*node).startEtcd)
	c.each((*node).awaitStored)
	return c
}

// awaitStored returns once the database file has the members. Only etcd can recover from a kill before that.
func (n *node) awaitStored() {
	n.awaitReads()
	// etcd commits the file before it hashes it.
	must(pb.NewMaintenanceClient(n.conn).Hash(n.t.ctx, &pb.HashRequest{}))
}

func (c cluster) initialCluster() string {
	var pairs []string
	for _, n := range c {
		pairs = append(pairs, n.name+"="+n.peerURL)
	}
	return "--initial-cluster=" + strings.Join(pairs, ",")
}

func (c cluster) each(do func(*node)) {
	for _, n := range c {
		do(n)
	}
}

// dial connects again soon after each loss, so that the client adds little to a pause.
func (n *node) dial(config *tls.Config) {
	security := insecure.NewCredentials()
	if config != nil {
		security = credentials.NewTLS(config)
	}
	pauses := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1, MaxDelay: 50 * time.Millisecond}
	n.conn = must(grpc.NewClient(n.client, grpc.WithTransportCredentials(security), grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: 20 * time.Second}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30))))
	context.AfterFunc(n.t.ctx, func() { _ = n.conn.Close() })
}

func (n *node) kv() pb.KVClient { return pb.NewKVClient(n.conn) }

func (n *node) startEtcd() {
	n.process = n.t.start("etcd "+n.name, n.version.Etcd, n.flags...)
}

func (n *node) startSternpost() {
	n.process = n.t.start("sternpost "+n.name, n.t.sternpost, append(n.flags, "--adopt-etcd-data")...)
}

func (n *node) terminate() { n.stop(syscall.SIGTERM) }

func (n *node) kill() { n.stop(syscall.SIGKILL) }

// changeImage stops etcd, starts Sternpost, and waits for /livez.
func (n *node) changeImage(signal syscall.Signal) {
	n.stop(signal)
	n.startSternpost()
	n.await("/livez", func(ctx context.Context) error { return n.probe(ctx, "/livez") })
}

// probe has the text of a failure in its error.
func (n *node) probe(ctx context.Context, path string) error {
	response, err := http.DefaultClient.Do(must(http.NewRequestWithContext(ctx, "GET", "http://"+n.probes+path, nil)))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%d %s", response.StatusCode, text)
	}
	return err
}

// await is that of the trial, and fails at once if the process has ended.
func (n *node) await(what string, try func(context.Context) error) {
	n.t.await(what+" of "+n.name, func(ctx context.Context) error {
		n.t.holds(!n.hasEnded(), "%s has ended before %s", n.process.name, what)
		return try(ctx)
	})
}

// read is a linearizable read of all keys with this prefix.
func (n *node) read(prefix string) (reply *pb.RangeResponse) {
	n.await("a read", func(ctx context.Context) (err error) {
		reply, err = n.kv().Range(ctx, &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefix + "\xff")})
		return err
	})
	return reply
}

func (n *node) awaitReads() { n.read("nothing") }

func (n *node) put(key, value string) {
	n.await("a put", func(ctx context.Context) error {
		_, err := n.kv().Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
		return err
	})
}

func (n *node) expect(key, value string) {
	found := n.read(key).Kvs
	n.t.holds(len(found) == 1 && string(found[0].Value) == value, "%s has %v, not %s=%s", n.name, found, key, value)
}

func (n *node) status() (reply *pb.StatusResponse) {
	n.await("the status", func(ctx context.Context) (err error) {
		reply, err = pb.NewMaintenanceClient(n.conn).Status(ctx, &pb.StatusRequest{})
		return err
	})
	return reply
}

// members lists ids, names, URLs and voters.
func (n *node) members() string {
	n.awaitReads()
	var lines []string
	for _, m := range must(pb.NewClusterClient(n.conn).MemberList(n.t.ctx, &pb.MemberListRequest{})).Members {
		lines = append(lines, fmt.Sprintf("%x %s %v %v learner=%v", m.ID, m.Name, m.PeerURLs, m.ClientURLs, m.IsLearner))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// add adds a learner, and gives it the flags to join.
func (c cluster) add(n *node) (id uint64) {
	c[0].await("member add", func(ctx context.Context) error {
		request := &pb.MemberAddRequest{PeerURLs: []string{n.peerURL}, IsLearner: true}
		reply, err := pb.NewClusterClient(c[0].conn).MemberAdd(ctx, request)
		id = reply.GetMember().GetID()
		return err
	})
	n.flags = append(n.flags, append(slices.Clone(c), n).initialCluster(), "--initial-cluster-state=existing")
	return id
}

// join adds an etcd as kubeadm does: as a learner that is promoted.
func (c cluster) join(n *node) cluster {
	id := c.add(n)
	n.startEtcd()
	c[0].await("member promote", func(ctx context.Context) error {
		_, err := pb.NewClusterClient(c[0].conn).MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
		return err
	})
	n.awaitReads()
	return append(c, n)
}

// leaderFirst returns the members in a new order.
func (c cluster) leaderFirst() cluster {
	for turn := 0; ; turn++ {
		first := turn % len(c)
		c[first].awaitReads()
		if status := c[first].status(); status.Leader == status.Header.MemberId {
			return slices.Concat(c[first:], c[:first])
		}
	}
}

// history is a revision, and the hash of all changes up to it.
type history struct {
	revision int64
	hash     uint32
}

func (n *node) hashAt(revision int64) uint32 {
	n.awaitReads()
	return must(pb.NewMaintenanceClient(n.conn).HashKV(n.t.ctx, &pb.HashKVRequest{Revision: revision})).Hash
}

func (n *node) history() history {
	revision := n.read("nothing").Header.Revision
	return history{revision, n.hashAt(revision)}
}

func (c cluster) expectHistory(want history) {
	for _, n := range c {
		got := n.hashAt(want.revision)
		n.t.holds(got == want.hash, "%s has the hash %d at revision %d, not %d", n.name, got, want.revision, want.hash)
	}
}

// expectNoEtcd starts etcd on the directory of a stopped Sternpost.
func (n *node) expectNoEtcd() {
	n.startEtcd()
	n.t.awaitRefusal(n.process, "member")
}

// handBack returns the id of etcd's cluster.
func (n *node) handBack(more ...string) string {
	args := []string{"hand-back", "--data-dir", n.dataDir}
	return field(n.t.command(n.t.sternpost, append(args, more...)...), "cluster")
}

// furthestExport exports each stopped member, and returns the file that `hand-back --compare` names.
func (c cluster) furthestExport() string {
	t, args := c[0].t, []string{"hand-back", "--compare"}
	for _, n := range c {
		t.command(t.sternpost, "export", "etcd", n.dataDir+".db", "--data-dir", n.dataDir, "--report", n.dataDir+".json")
		args = append(args, n.dataDir+".json")
	}
	return regexp.MustCompile(`take (\S+) of member`).FindStringSubmatch(t.command(t.sternpost, args...))[1]
}

// field finds NAME=VALUE in a summary line.
func field(said, name string) string {
	found := regexp.MustCompile(" " + name + `=(\w+)`).FindStringSubmatch(said)
	if found == nil {
		panic(failure(fmt.Sprintf("no %s in %q", name, said)))
	}
	return found[1]
}

// isEtcds is true while etcd can start on the directory.
func (n *node) isEtcds() bool {
	found, err := os.Stat(filepath.Join(n.dataDir, "member/snap"))
	return err == nil && found.IsDir()
}
