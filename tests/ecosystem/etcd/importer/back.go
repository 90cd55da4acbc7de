// The way back: Sternpost writes a history, a real etcd serves its snapshots, and Sternpost imports that etcd again.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

// running is a server with a connection to it.
type running struct {
	*servers.Server
	conn *grpc.ClientConn
}

func dialled(server *servers.Server, err error) (running, error) {
	if err != nil {
		return running{}, err
	}
	conn, err := server.Dial()
	return running{server, conn}, err
}

func (r running) end() {
	r.conn.Close()
	r.Kill()
}

// execute runs a program and returns its standard output.
func execute(ctx context.Context, program string, arguments ...string) (string, error) {
	var complaint strings.Builder
	cmd := exec.CommandContext(ctx, program, arguments...)
	cmd.Stderr = &complaint
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, &complaint)
	}
	return string(output), nil
}

// ctl runs commands of etcdctl 3.7 and returns their outputs.
func ctl(ctx context.Context, server *servers.Server, lines ...string) (outputs string, err error) {
	for _, line := range lines {
		output, err := execute(ctx, os.Getenv("ETCDCTL_BINARY"), append(strings.Fields(line), "--endpoints", server.Endpoint)...)
		if err != nil {
			return "", err
		}
		outputs += output
	}
	return outputs, nil
}

func (j *judge) back(ctx context.Context, requests int) error {
	ours, err := dialled(servers.Start(ctx, servers.Sternpost, j.dir, "--recent-changes=2000", "--bcrypt-cost=4"))
	if err != nil {
		return err
	}
	defer ours.end()
	w, file := newWriter(ours.conn, j.rng), filepath.Join(j.dir, "ours")
	if err := w.load(ctx, requests); err != nil {
		return err
	}
	if err := w.compact(ctx, w.revision-230, false); err != nil {
		return err
	}
	if _, err := ctl(ctx, ours.Server, "snapshot save "+file); err != nil {
		return err
	}
	if err := j.roundTrip(ctx, ours, file, requests); err != nil {
		return fmt.Errorf("there and back: %w", err)
	}
	if err := j.raised(ctx, file); err != nil {
		return fmt.Errorf("a raised revision: %w", err)
	}
	return j.guarded(ctx, ours, file)
}

// roundTrip compares etcd with the origin of its file, lets both go on, and imports etcd again.
func (j *judge) roundTrip(ctx context.Context, ours running, file string, requests int) error {
	if err := j.inspect(ctx, ours, file); err != nil {
		return err
	}
	etcd, err := j.restore(ctx, "served", file)
	if err != nil {
		return err
	}
	defer etcd.end()
	pair := &pair{etcd: etcd.conn, ours: ours.conn, counts: j.counts, rng: j.rng, falsify: j.falsify, exported: true}
	if err := pair.compare(ctx); err != nil {
		return err
	}
	// etcd changes, splits and merges the pages that Sternpost wrote.
	w := newWriter(etcd.conn, j.rng)
	if err := w.load(ctx, requests/4); err != nil {
		return err
	}
	if err := w.compact(ctx, w.revision-210, true); err != nil {
		return err
	}
	again := filepath.Join(j.dir, "again")
	if _, err := ctl(ctx, etcd.Server, "snapshot save "+again); err != nil {
		return err
	}
	if _, err := execute(ctx, j.v.Etcdutl, "snapshot", "status", again); err != nil {
		return err
	}
	j.conn = etcd.conn
	return j.check(ctx, "again", again, "")
}

// inspect expects etcdutl to find the server's revision and hash in the file.
func (j *judge) inspect(ctx context.Context, ours running, file string) error {
	want, err := pb.NewMaintenanceClient(ours.conn).HashKV(ctx, &pb.HashKVRequest{})
	if err != nil {
		return err
	}
	var state, hashed struct{ Revision, Hash int64 }
	output, err := execute(ctx, j.v.Etcdutl, "snapshot", "status", file, "-w", "json")
	if err = errors.Join(err, json.Unmarshal([]byte(output), &state)); err != nil {
		return err
	}
	// hashkv writes to its file, and etcdutl 3.5 lacks the command.
	if _, err := execute(ctx, "cp", file, file+"-hashed"); err != nil {
		return err
	}
	output, err = execute(ctx, os.Getenv("ETCDUTL_BINARY"), "hashkv", file+"-hashed", "-w", "json")
	if err = errors.Join(err, json.Unmarshal([]byte(output), &hashed)); err != nil {
		return err
	}
	if state.Revision != want.Header.Revision || hashed.Hash != int64(want.Hash) {
		return fmt.Errorf("etcdutl finds revision %d and hash %d; the server has %v", state.Revision, hashed.Hash, want)
	}
	return nil
}

// restore starts an etcd on a snapshot.
func (j *judge) restore(ctx context.Context, name, file string) (running, error) {
	dir := filepath.Join(j.dir, name)
	if _, err := execute(ctx, j.v.Etcdutl, "snapshot", "restore", file, "--data-dir", filepath.Join(dir, "etcd")); err != nil {
		return running{}, err
	}
	return dialled(servers.StartBinary(ctx, servers.Etcd, j.v.Etcd, dir, "--heartbeat-interval=20", "--election-timeout=200"))
}

// raised moves a store whose revision has no change, and expects the same answers to further writes.
func (j *judge) raised(ctx context.Context, file string) error {
	dir := filepath.Join(j.dir, "raised")
	data, program := "--data-dir="+filepath.Join(dir, "sternpost"), os.Getenv("STERNPOST_BINARY")
	for _, command := range [][]string{{"snapshot", "restore", file, data}, {"export", "etcd", file, data}} {
		if _, err := execute(ctx, program, command...); err != nil {
			return err
		}
	}
	ours, err := dialled(servers.Start(ctx, servers.Sternpost, dir))
	if err != nil {
		return err
	}
	defer ours.end()
	if err := j.inspect(ctx, ours, file); err != nil {
		return err
	}
	etcd, err := j.restore(ctx, "raised", file)
	if err != nil {
		return err
	}
	defer etcd.end()
	w, revision := newWriter(ours.conn, j.rng), int64(0)
	for range 50 {
		put := w.put()
		reply, err := w.kv.Put(ctx, put)
		if _, theirs := pb.NewKVClient(etcd.conn).Put(ctx, put); err != nil || theirs != nil {
			return errors.Join(err, theirs)
		}
		revision = reply.Header.Revision
	}
	if err := newWriter(etcd.conn, j.rng).compact(ctx, revision, true); err != nil {
		return err
	}
	return (&pair{etcd: etcd.conn, ours: ours.conn, counts: j.counts, rng: j.rng}).ranges(ctx, revision, revision)
}

// guarded moves users, roles and an alarm from the directory of a killed server.
func (j *judge) guarded(ctx context.Context, ours running, file string) error {
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: pb.AlarmType_NOSPACE}
	if _, err := pb.NewMaintenanceClient(ours.conn).Alarm(ctx, alarm); err != nil {
		return err
	}
	want, err := guard(ctx, ours.Server)
	if err = errors.Join(err, ours.Kill()); err != nil {
		return err
	}
	if _, err := execute(ctx, os.Getenv("STERNPOST_BINARY"), "export", "etcd", file, "--data-dir", ours.DataDir); err != nil {
		return err
	}
	etcd, err := j.restore(ctx, "guarded", file)
	if err != nil {
		return err
	}
	defer etcd.end()
	return j.sameGuard(ctx, etcd, want)
}

// guard adds users and roles, enables authentication, and describes the result.
func guard(ctx context.Context, server *servers.Server) (string, error) {
	if _, err := ctl(ctx, server, "user add root:r", "role add root", "user grant-role root root", "user add web:w", "role add shop",
		"role grant-permission shop read /registry/ --prefix", "role grant-permission shop write x", "user grant-role web shop",
		"user add tls --no-password", "auth enable"); err != nil {
		return "", err
	}
	return describeGuard(ctx, server)
}

func describeGuard(ctx context.Context, server *servers.Server) (string, error) {
	// etcd 3.4 lacks this call.
	state, _ := ctl(ctx, server, "auth status --user=root:r")
	rest, err := ctl(ctx, server, "user list --user=root:r", "user get web --detail --user=root:r", "alarm list --user=root:r",
		"get /registry/ --prefix --keys-only --user=web:w")
	return state + rest, err
}

func (j *judge) sameGuard(ctx context.Context, server running, want string) error {
	found, err := describeGuard(ctx, server.Server)
	if err != nil || found != want && !(j.v.Name == "3.4" && strings.HasSuffix(found, want)) {
		return fmt.Errorf("%s has %q instead of %q: %v", server.Kind, found, want, err)
	}
	if _, err := pb.NewKVClient(server.conn).Range(ctx, all()); status.Convert(err).Message() != "etcdserver: user name is empty" {
		return fmt.Errorf("%s, a read without a user: %v", server.Kind, err)
	}
	if _, err := ctl(ctx, server.Server, "get x --user=web:w"); err == nil || !strings.Contains(err.Error(), "permission denied") {
		return fmt.Errorf("%s, a read without permission: %v", server.Kind, err)
	}
	return nil
}
