// One run of a check: three members of etcd, their replica, and the verdict.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

// node is a server with its clients.
type node struct {
	*servers.Server
	pb.KVClient
	pb.LeaseClient
	pb.WatchClient
	pb.MaintenanceClient
	// isDown keeps random requests away from a member that is killed or paused.
	isDown atomic.Bool
}

type trial struct {
	ctx     context.Context
	version servers.Version
	dir     string
	// patience bounds every wait for a condition.
	patience time.Duration
	members  []*node
	replica  *node
	// note goes into the verdict.
	note string
}

// attempt runs a check, which fails by a panic, and prints its verdict.
func attempt(name string, version servers.Version, run func(*trial)) (passed bool) {
	began := time.Now()
	ctx, cancel := context.WithCancel(context.Background())
	t := &trial{ctx: ctx, version: version, dir: must(servers.Scratch()), patience: 90 * time.Second}
	defer func() {
		cancel()
		why := recover()
		passed = why == nil
		report := fmt.Sprintf("ok    %s (%s%v)\n", name, t.note, time.Since(began).Round(time.Second))
		if !passed {
			report = fmt.Sprintf("FAIL  %s: %s%v\n", name, t.note, why)
		}

		for _, n := range append(t.members, t.replica) {
			if n == nil {
				continue
			}
			if !passed && (n == t.replica || !n.Alive()) {
				report += fmt.Sprintf("--- %s at %s\n%s\n", n.Kind, n.Endpoint, n.LogTail())
			}
			_ = n.Kill()
		}
		fmt.Print(report)
		_ = os.RemoveAll(t.dir)
	}()
	run(t)
	return
}

func holds(condition bool, format string, values ...any) {
	if !condition {
		panic(fmt.Sprintf(format, values...))
	}
}

func check(err error) { holds(err == nil, "%v", err) }

func must[T any](value T, err error) T {
	check(err)
	return value
}

// await tries until there is no error. Each try has a deadline of its own.
func (t *trial) await(what string, try func(context.Context) error) {
	for deadline := time.Now().Add(t.patience); ; time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.ctx, t.patience/4)
		err := try(ctx)
		cancel()
		if err == nil {
			return
		}
		holds(time.Now().Before(deadline) && t.ctx.Err() == nil, "%s: %v", what, err)
	}
}

func (t *trial) until(what string, condition func() bool) {
	t.await(what, func(context.Context) error {
		if !condition() {
			return fmt.Errorf("not within %v", t.patience)
		}
		return nil
	})
}

// ask repeats a call until it succeeds.
func ask[Q, R any](t *trial, call func(context.Context, Q, ...grpc.CallOption) (R, error), request Q) (reply R) {
	t.await(fmt.Sprintf("%T", request), func(ctx context.Context) (err error) {
		reply, err = call(ctx, request)
		return err
	})
	return reply
}

func (t *trial) connect(server *servers.Server) *node {
	pauses := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1, MaxDelay: 50 * time.Millisecond}
	conn := must(server.Dial(grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: 20 * time.Second})))
	context.AfterFunc(t.ctx, func() { _ = conn.Close() })
	return &node{Server: server, KVClient: pb.NewKVClient(conn), LeaseClient: pb.NewLeaseClient(conn),
		WatchClient: pb.NewWatchClient(conn), MaintenanceClient: pb.NewMaintenanceClient(conn)}
}

func (t *trial) startEtcd() {
	flags := []string{"--heartbeat-interval=50", "--election-timeout=500", "--bcrypt-cost=4", "--max-txn-ops=10000"}
	for _, server := range must(servers.StartMembersBinary(t.ctx, servers.Etcd, t.version.Etcd, t.dir, flags...)) {
		t.members = append(t.members, t.connect(server))
	}
}

// spawnReplica returns at once. The replica keeps all history, so `status` names every hole.
func (t *trial) spawnReplica(flags ...string) {
	var urls []string
	for _, member := range t.members {
		urls = append(urls, "http://"+member.Endpoint)
	}
	flags = append(flags, "--replica-of", strings.Join(urls, ","), "--history-retention", "1h")
	binary := must(servers.Binary(servers.Sternpost))
	server := must(servers.Prepare(servers.Sternpost, binary, t.dir, "http://"+must(servers.FreePort()), nil, flags...))
	check(server.Spawn())
	t.replica = t.connect(server)
}

// start returns when the replica follows a new etcd.
func (t *trial) start(replicaFlags ...string) {
	t.startEtcd()
	t.spawnReplica(replicaFlags...)
	t.revision(t.replica)
}

func kill(nodes ...*node) {
	for _, n := range nodes {
		n.isDown.Store(true)
		check(n.Kill())
	}
}

// restart returns when each node answers a linearizable read.
func (t *trial) restart(nodes ...*node) {
	for _, n := range nodes {
		check(n.Spawn())
	}
	for _, n := range nodes {
		t.revision(n)
		n.isDown.Store(false)
	}
}

// pause cuts nodes off from all others, and leaves their connections open, as a partition does.
func pause(nodes ...*node) (resume func()) {
	signal := func(signal syscall.Signal) {
		for _, n := range nodes {
			n.isDown.Store(signal == syscall.SIGSTOP)
			check(syscall.Kill(n.Pid(), signal))
		}
	}
	signal(syscall.SIGSTOP)
	return func() { signal(syscall.SIGCONT) }
}

// revision is that of a linearizable read.
func (t *trial) revision(n *node) int64 {
	return ask(t, n.Range, &pb.RangeRequest{Key: []byte{0}}).Header.Revision
}

func (t *trial) put(key, value string, lease int64) int64 {
	return ask(t, t.members[0].Put, &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease}).Header.Revision
}

// once repeats a write to etcd until it succeeds, or fails with the error that shows that an earlier try has.
func once[Q, R any](t *trial, call func(context.Context, Q, ...grpc.CallOption) (R, error), request Q, done error) {
	t.await(fmt.Sprintf("%T", request), func(ctx context.Context) error {
		if _, err := call(ctx, request); !errors.Is(err, done) {
			return err
		}
		return nil
	})
}

func (t *trial) replicaLog() string { return string(must(os.ReadFile(t.replica.LogPath))) }

// followed is the member that the replica's log has last named as its source.
func (t *trial) followed() *node {
	lines := regexp.MustCompile(`following etcd.*from=.*`).FindAllString(t.replicaLog(), -1)
	for _, member := range t.members {
		if len(lines) > 0 && strings.Contains(lines[len(lines)-1], member.Endpoint) {
			return member
		}
	}
	panic("the replica's log names no member that it follows")
}

// command returns what a program prints on stdout. The error has its stderr.
func command(ctx context.Context, program string, args ...string) (string, error) {
	var complaints strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &complaints
	said, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w: %s", args, err, &complaints)
	}
	return string(said), err
}

// sternpost runs a command against the replica.
func (t *trial) sternpost(ctx context.Context, args ...string) (string, error) {
	return command(ctx, os.Getenv("STERNPOST_BINARY"), append(args, "--endpoints", t.replica.Endpoint)...)
}

// replicaStatus is the answer of `sternpost status -o json`.
type replicaStatus struct {
	Problems []struct{ Headline, Advice string }
	Replica  struct {
		State, Hashes string
		Holes         []span
	}
	hasFailed bool
}

// awaitStatus returns the first status with this state of the replica.
func (t *trial) awaitStatus(state string, flags ...string) (status replicaStatus) {
	t.await("the state "+state, func(ctx context.Context) error {
		said, err := t.sternpost(ctx, append([]string{"status", "-o", "json"}, flags...)...)
		status = replicaStatus{hasFailed: err != nil}
		if json.Unmarshal([]byte(said), &status) != nil || status.Replica.State != state {
			return fmt.Errorf("%+v: %v", status, err)
		}
		return nil
	})
	return status
}

func (t *trial) expectMetric(line string) {
	response := must(http.Get("http://" + t.replica.Endpoint + "/metrics"))
	defer response.Body.Close()
	holds(strings.Contains(string(must(io.ReadAll(response.Body))), "\n"+line+"\n"), "the metrics lack %q", line)
}
