// Command importer moves random histories between Sternpost and etcds of several versions, and compares what both servers answer.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"sternpost/tests/ecosystem/etcd/servers"
)

// limit bounds the whole run once the etcds are there.
const limit = 240 * time.Second

func main() {
	versions := flag.String("versions", "3.4,3.5,3.7", "the etcds to use; 3.6 is known too, and takes minutes to build")
	requests := flag.Int("requests", 500, "requests before each file is taken")
	seed := flag.Uint64("seed", servers.DefaultSeed(), "what the histories follow from")
	cache := flag.String("cache", os.Getenv("ETCD_CACHE"), "where the etcds are kept")
	falsify := flag.String("falsify", "", "change answers before they are compared: ranges, hashes, leases or events; the run must fail")
	flag.Parse()
	if err := run(strings.Split(*versions, ","), *requests, *seed, *cache, *falsify); err != nil {
		fmt.Fprintln(os.Stderr, "importer:", err)
		os.Exit(1)
	}
}

func run(names []string, requests int, seed uint64, cache, falsify string) error {
	if cache == "" {
		return fmt.Errorf("ETCD_CACHE is not set: start this through tests/ecosystem/etcd/run")
	}
	if !slices.Contains([]string{"", "ranges", "hashes", "leases", "events"}, falsify) {
		return fmt.Errorf("-falsify %s: there are ranges, hashes, leases and events", falsify)
	}
	fmt.Printf("importer: seed %d, %d requests\n", seed, requests)
	var found []servers.Version
	for _, name := range names {
		v, err := servers.Obtain(name, cache)
		if err != nil {
			return err
		}
		found = append(found, v)
	}
	begun := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	dir, err := servers.Scratch()
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	compared := 0
	for _, v := range found {
		counts := &counts{}
		j := &judge{v: v, dir: filepath.Join(dir, v.Name), counts: counts, rng: rand.New(rand.NewPCG(seed, 1)), falsify: falsify}
		if err := j.all(ctx, requests); err != nil {
			return fmt.Errorf("etcd %s, seed %d: %w", v.Name, seed, err)
		}
		files := 3
		if v.Name != "3.4" {
			files += 2
			if err := j.back(ctx, requests); err != nil {
				return fmt.Errorf("back to etcd %s, seed %d: %w", v.Name, seed, err)
			}
		}
		fmt.Printf("etcd %s: %+v\n", v.Name, *counts)
		if counts.files != files || counts.revisions < files*200 || counts.hashes < files*10 || counts.events < files*100 || counts.leases < 10 || counts.attached < 10 {
			return fmt.Errorf("etcd %s: that is too little", v.Name)
		}
		compared += counts.files
	}
	servers.Result(int64(compared), 0, time.Since(begun))
	return nil
}

// judge is the work on one version.
type judge struct {
	v       servers.Version
	dir     string
	counts  *counts
	rng     *rand.Rand
	falsify string
	etcd    *servers.Server
	conn    *grpc.ClientConn
	writer  *writer
}

// acceptLoss is needed for a copy of the database file, which has no log beside it.
const acceptLoss = "--accept-lost-writes"

// all takes three files: a snapshot, the database of an etcd that was killed while it compacted, and that of one stopped in order.
func (j *judge) all(ctx context.Context, requests int) error {
	if err := os.MkdirAll(j.dir, 0o700); err != nil {
		return err
	}
	var err error
	if j.etcd, err = servers.StartBinary(ctx, servers.Etcd, j.v.Etcd, j.dir, append(j.v.SlowSweep, "--bcrypt-cost=4")...); err != nil {
		return err
	}
	defer j.etcd.Kill()
	if j.conn, err = j.etcd.Dial(); err != nil {
		return err
	}
	defer j.conn.Close()
	j.writer = newWriter(j.conn, j.rng)
	for _, step := range []struct {
		name string
		do   func(context.Context, int) error
	}{{"snapshot", j.snapshot}, {"killed", j.killed}, {"stopped", j.stopped}, {"auth", j.auth}} {
		if err := step.do(ctx, requests); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	fmt.Printf("etcd %s: requests %v\n", j.v.Name, j.writer.made)
	return nil
}

func (j *judge) snapshot(ctx context.Context, requests int) error {
	if err := j.writer.load(ctx, requests); err != nil {
		return err
	}
	if err := j.writer.compact(ctx, j.writer.revision/3, true); err != nil {
		return err
	}
	if err := j.writer.load(ctx, requests/4); err != nil {
		return err
	}
	file := filepath.Join(j.dir, "snapshot")
	cmd := exec.CommandContext(ctx, j.v.Etcdctl, "--endpoints", j.etcd.Endpoint, "snapshot", "save", file)
	cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, output)
	}
	return j.check(ctx, "snapshot", file, "")
}

// killed ends etcd within a compaction that the file says is scheduled and not finished.
func (j *judge) killed(ctx context.Context, requests int) error {
	if err := j.writer.load(ctx, requests); err != nil {
		return err
	}
	if err := j.writer.compact(ctx, j.writer.revision-250, false); err != nil {
		return err
	}
	if err := j.etcd.Kill(); err != nil {
		return err
	}
	file := filepath.Join(j.dir, "killed")
	if err := j.copyDatabase(file); err != nil {
		return err
	}
	scheduled, finished, err := compactions(file)
	if err != nil {
		return err
	}
	fmt.Printf("etcd %s: killed with a compaction to %d scheduled, %d finished\n", j.v.Name, scheduled, finished)
	if scheduled <= finished {
		return fmt.Errorf("the compaction was not interrupted")
	}
	if err := j.etcd.Run(ctx); err != nil {
		return err
	}
	if output, err := sternpost(ctx, file, filepath.Join(j.dir, "lone")); err == nil || !strings.Contains(output, acceptLoss) {
		return fmt.Errorf("a file without its log: %v, %s", err, output)
	}
	return j.check(ctx, "killed", file, "--wal-dir checks", acceptLoss)
}

func (j *judge) stopped(ctx context.Context, requests int) error {
	if err := j.writer.load(ctx, requests/4); err != nil {
		return err
	}
	// etcd 3.4 stores its index only with a change of a key.
	if _, err := pb.NewKVClient(j.conn).Put(ctx, &pb.PutRequest{Key: []byte("last")}); err != nil {
		return err
	}
	if err := j.etcd.Stop(); err != nil {
		return err
	}
	file := filepath.Join(j.dir, "stopped")
	if err := j.copyDatabase(file); err != nil {
		return err
	}
	if err := j.comparedWithLog(ctx); err != nil {
		return err
	}
	if err := j.etcd.Run(ctx); err != nil {
		return err
	}
	return j.check(ctx, "stopped", file, "without a SHA-256", acceptLoss)
}

// comparedWithLog expects that the file of the stopped etcd has all writes of its log, and that the file from the kill does not.
func (j *judge) comparedWithLog(ctx context.Context) error {
	member := filepath.Join(j.etcd.DataDir, "member")
	output, err := sternpost(ctx, filepath.Join(member, "snap", "db"), filepath.Join(j.dir, "in-place"))
	if err != nil || !strings.Contains(output, "has all writes") {
		return fmt.Errorf("the file beside its log: %v, %s", err, output)
	}
	old := filepath.Join(j.dir, "killed")
	target := filepath.Join(j.dir, "lacking")
	wal := "--wal-dir=" + filepath.Join(member, "wal")
	if output, err = sternpost(ctx, old, target, wal); err == nil || !strings.Contains(output, "lacks the writes") {
		return fmt.Errorf("a file that lacks writes: %v, %s", err, output)
	}
	output, err = command(ctx, "snapshot", "restore", old, "--data-dir", target, "--skip-hash-check", wal)
	if err == nil || !strings.Contains(output, "lacks the writes") {
		return fmt.Errorf("a restore of a file that lacks writes: %v, %s", err, output)
	}
	if _, err := os.Stat(target); err == nil {
		return fmt.Errorf("a refused import made %s", target)
	}
	if output, err = sternpost(ctx, old, target, wal, acceptLoss); err != nil || !strings.Contains(output, "lacks the writes") {
		return fmt.Errorf("lost writes accepted: %v, %s", err, output)
	}
	return nil
}

// auth expects that users and roles are left behind only if that was asked for.
func (j *judge) auth(ctx context.Context, _ int) error {
	want, err := guard(ctx, j.etcd)
	if err != nil {
		return err
	}
	if err := j.etcd.Stop(); err != nil {
		return err
	}
	file := filepath.Join(j.dir, "auth")
	if err := j.copyDatabase(file); err != nil {
		return err
	}
	target := filepath.Join(j.dir, "auth-imported")
	dir := filepath.Join(j.dir, "auth-kept")
	output, err := sternpost(ctx, file, filepath.Join(dir, "sternpost"), acceptLoss)
	if err != nil {
		return fmt.Errorf("an etcd with authentication: %v, %s", err, output)
	}
	ours, err := dialled(servers.Start(ctx, servers.Sternpost, dir))
	if err != nil {
		return err
	}
	defer ours.end()
	if err := j.sameGuard(ctx, ours, want); err != nil {
		return err
	}
	if output, err = sternpost(ctx, file, target, "--without-auth", acceptLoss); err != nil || !strings.Contains(output, "left behind") {
		return fmt.Errorf("an etcd with authentication, left behind: %v, %s", err, output)
	}
	if output, err = sternpost(ctx, file, target, "--without-auth", acceptLoss); err == nil || !strings.Contains(output, "holds a keyspace already") {
		return fmt.Errorf("a directory that is in use: %v, %s", err, output)
	}
	return nil
}

// check imports a file, starts Sternpost on it and compares.
func (j *judge) check(ctx context.Context, name, file, said string, flags ...string) error {
	dir := filepath.Join(j.dir, name+"-imported")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	output, err := sternpost(ctx, file, filepath.Join(dir, string(servers.Sternpost)), flags...)
	if err != nil || !strings.Contains(output, said) {
		return fmt.Errorf("%v: %s", err, output)
	}
	lines := strings.Split(strings.TrimSpace(output), "\n")
	fmt.Printf("etcd %s, %s: %s\n", j.v.Name, name, lines[len(lines)-1])
	ours, err := servers.Start(ctx, servers.Sternpost, dir)
	if err != nil {
		return err
	}
	defer ours.Kill()
	conn, err := ours.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	pair := &pair{etcd: j.conn, ours: conn, counts: j.counts, rng: j.rng, falsify: j.falsify}
	return pair.compare(ctx)
}

func (j *judge) copyDatabase(to string) error {
	bytes, err := os.ReadFile(filepath.Join(j.etcd.DataDir, "member", "snap", "db"))
	if err != nil {
		return err
	}
	return os.WriteFile(to, bytes, 0o600)
}

// sternpost runs an import; what it printed.
func sternpost(ctx context.Context, file, dir string, flags ...string) (string, error) {
	return command(ctx, append([]string{"import", "etcd", file, "--data-dir", dir}, flags...)...)
}

// command runs a command of Sternpost, and returns all that it said.
func command(ctx context.Context, arguments ...string) (string, error) {
	binary, err := servers.Binary(servers.Sternpost)
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, binary, arguments...)
	output, err := cmd.CombinedOutput()
	return string(output), err
}

// compactions reads how far a file's compactions got: scheduled, finished.
func compactions(file string) (scheduled, finished int64, err error) {
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return 0, 0, err
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		read := func(name string) (revision int64) {
			value := tx.Bucket([]byte("meta")).Get([]byte(name))
			for at := 0; at < 8 && at < len(value); at++ {
				revision = revision<<8 | int64(value[at])
			}
			return revision
		}
		scheduled, finished = read("scheduledCompactRev"), read("finishedCompactRev")
		return nil
	})
	return scheduled, finished, err
}
