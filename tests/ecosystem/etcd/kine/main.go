// Writes through a real kine, imports its database, and compares what clients see before and after.
package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"sternpost/tests/ecosystem/etcd/servers"
)

var (
	passed, failed int64
	cleanups       []func()
)

// must ends the run if its preparation fails.
func must(err error) {
	if err != nil {
		fmt.Println("FAILED", err)
		exit(1)
	}
}

func value[T any](result T, err error) T {
	must(err)
	return result
}

func exit(code int) {
	for _, cleanup := range slices.Backward(cleanups) {
		cleanup()
	}
	os.Exit(code)
}

func check(name string, holds bool, detail any) {
	if holds {
		passed++
		fmt.Println("ok    ", name)
	} else {
		failed++
		fmt.Printf("FAILED %s: %.600s\n", name, fmt.Sprint(detail))
	}
}

func main() {
	names := flag.String("databases", "sqlite,postgres,mariadb", "the databases under kine")
	seed := flag.Uint64("seed", servers.DefaultSeed(), "the seed of the history")
	flag.Parse()
	begun := time.Now()
	scratch := value(os.MkdirTemp("", "kine-import-"))
	must(os.Chmod(scratch, 0o755))
	fmt.Printf("seed %d; after a failure the logs stay in %s\n", *seed, scratch)
	for name := range strings.SplitSeq(*names, ",") {
		if databases[name] == nil {
			must(fmt.Errorf("there is no database %q", name))
		}
		fmt.Println(name)
		dir := filepath.Join(scratch, name)
		must(os.Mkdir(dir, 0o755))
		judge(databases[name](dir), dir, *seed)
	}
	servers.Result(passed, failed, time.Since(begun))
	if failed > 0 {
		exit(1)
	}
	must(os.RemoveAll(scratch))
}

func judge(source database, dir string, seed uint64) {
	defer source.stop()
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	defer cancel()
	kine, killKine := startKine(source, dir)
	w := writer{ctx: ctx, client: kine, random: rand.New(rand.NewPCG(seed, 0)), modified: map[string]int64{}}
	w.churn(150)
	compacted := w.revision
	w.churn(50)
	value(kine.Compact(ctx, compacted))
	refusedWhileWritten(source, dir, &w)
	w.churn(100)
	w.put(prefix+"empty", 0)
	w.put(prefix+"large", 1<<20)
	w.put(lastKey, 1, clientv3.WithLease(value(kine.Grant(ctx, 5000)).ID))
	expected := observe(ctx, kine, compacted, w.revision)
	must(kine.Close())
	killKine()

	for endpoint, part := range source.wrong {
		refused(importCommand(endpoint, source.ca, dir, "refused"), part)
	}
	withoutClient := importCommand(source.endpoint, source.ca, dir, "refused")
	withoutClient.Env = []string{"PATH=" + dir}
	refused(withoutClient, "is not on the PATH")
	if source.ca != "" {
		refused(importCommand(source.endpoint, certificate(dir+"/server", "stranger"), dir, "refused"), "certificate")
	}

	compare := func(name, endpoint string) {
		before := hashes(dir + "/db")
		output, err := importCommand(endpoint, source.ca, dir, name).CombinedOutput()
		fmt.Printf("%s: %s", name, output)
		must(err)
		if len(before) > 0 {
			check("the source's files are unchanged", maps.Equal(before, hashes(dir+"/db")), before)
		}
		compareImport(filepath.Join(dir, name), expected, compacted, w)
	}
	compare("after-kill", source.endpoint)
	if file := dir + "/db/state.db"; source.ca == "" {
		must(os.Remove(file + "-shm"))
		compare("without-shm", file)
		execute(exec.Command("sqlite3", file, "PRAGMA wal_checkpoint(TRUNCATE)"))
		compare("without-wal", file)
	}
}

func startKine(source database, dir string) (*clientv3.Client, func()) {
	address, _ := freeAddress()
	// kine obeys a client's compaction only while its own are off.
	command := exec.Command(os.Getenv("KINE_BINARY"), "--endpoint", source.endpoint, "--ca-file", source.ca,
		"--listen-address", address, "--metrics-bind-address", "0", "--compact-interval", "0", "--compact-min-retain", "0")
	if source.ca != "" {
		command.Args = append(command.Args, "--cert-file", source.ca, "--key-file", dir+"/server/server.key")
	}
	kill := start(command, dir+"/kine.log", syscall.SIGKILL)
	await("kine", func() error { return dial(address) })
	return connect(address), kill
}

func connect(address string) *clientv3.Client {
	return value(clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()}))
}

// importCommand imports into the place where servers.Start looks for the data of dir/name.
func importCommand(endpoint, ca, dir, name string, flags ...string) *exec.Cmd {
	if len(flags) == 0 {
		flags = []string{"--quiet-time", "0s"}
	}
	if ca != "" {
		flags = append(flags, "--datastore-cafile", ca,
			"--datastore-certfile", dir+"/server/server.pem", "--datastore-keyfile", dir+"/server/server.key")
	}
	must(os.MkdirAll(filepath.Join(dir, name), 0o700))
	arguments := []string{"import", "kine", endpoint, "--data-dir", filepath.Join(dir, name, string(servers.Sternpost))}
	return exec.Command(value(servers.Binary(servers.Sternpost)), append(arguments, flags...)...)
}

func refused(command *exec.Cmd, part string) {
	output, err := command.CombinedOutput()
	checkRefusal(string(output), err, part)
}

func checkRefusal(output string, err error, part string) {
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(output)), func(line string) bool { return strings.HasPrefix(line, "waiting") })
	var exit *exec.ExitError
	isRefusal := errors.As(err, &exit) && exit.ExitCode() == 1 && len(lines) == 1
	check("refused: "+strings.TrimSpace(strings.Join(lines, "")),
		isRefusal && strings.Contains(output, part) && !strings.Contains(output, "s3cret"), part)
}

// refusedWhileWritten imports into the directory that the first real import uses, which must then start over.
func refusedWhileWritten(source database, dir string, w *writer) {
	command := importCommand(source.endpoint, source.ca, dir, "after-kill", "--quiet-time", "2s")
	ended := make(chan struct{})
	var output []byte
	var err error
	go func() {
		output, err = command.CombinedOutput()
		close(ended)
	}()
	for {
		select {
		case <-ended:
			checkRefusal(string(output), err, "still changes")
			return
		case <-time.After(50 * time.Millisecond):
			w.put(prefix+"busy", 10)
		}
	}
}

func hashes(dir string) map[string][sha256.Size]byte {
	all := map[string][sha256.Size]byte{}
	for _, path := range value(filepath.Glob(dir + "/*")) {
		all[path] = sha256.Sum256(value(os.ReadFile(path)))
	}
	return all
}

// compareImport starts the imported directory, compares it with kine, and continues the writer's history on it.
func compareImport(dir string, expected map[string][]string, compacted int64, w writer) {
	server := value(servers.Start(w.ctx, servers.Sternpost, dir))
	cleanups = append(cleanups, func() { _ = server.Kill() })
	w.client = connect(server.Endpoint)
	w.modified = maps.Clone(w.modified)
	newest := w.revision
	seen := observe(w.ctx, w.client, compacted, newest)
	for _, name := range slices.Sorted(maps.Keys(expected)) {
		check(fmt.Sprintf("%s (%d)", name, len(expected[name])), slices.Equal(seen[name], expected[name]), difference(expected[name], seen[name]))
	}
	lease := value(w.client.TimeToLive(w.ctx, 5000, clientv3.WithAttachedKeys()))
	check("a lease has its TTL and its key", lease.GrantedTTL == 5000 && len(lease.Keys) == 1 && string(lease.Keys[0]) == lastKey, lease)
	w.put(lastKey, 1)
	w.recordCompaction()
	check("writes continue the revisions", w.revision == newest+2, w.revision)
	must(w.client.Close())
	must(server.Stop())
}

func difference(expected, seen []string) string {
	for i := range min(len(expected), len(seen)) {
		if expected[i] != seen[i] {
			return fmt.Sprintf("kine has %.200s, the import has %.200s", expected[i], seen[i])
		}
	}
	return fmt.Sprintf("kine has %d, the import has %d", len(expected), len(seen))
}
