// Command snapshots times `etcdctl snapshot save` of a Sternpost and of an etcd that was restored from its file, in turns, on the
// disk of TMPDIR. It judges no figure.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/etcd/servers"
)

var (
	rounds    = flag.Int("rounds", 5, "snapshots of each server; the median counts")
	megabytes = flag.Int("megabytes", 1000, "the size of all values")
	only      = flag.Int("only", 0, "measures the row with this number alone, from 1")
	keep      = flag.Bool("keep", false, "leaves the data directories behind")
	ctx       = context.Background()
)

// shape describes the data of a row. Each key is written once.
type shape struct {
	valueBytes int
	order      string
}

const (
	randomOrder = "random order"
	keyOrder    = "key order"
	quota       = "--quota-backend-bytes=8589934592"
)

var shapes = []shape{{10240, randomOrder}, {1000, keyOrder}, {1000, randomOrder}, {256, randomOrder}}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func execute(variable string, arguments ...string) {
	if output, err := exec.Command(os.Getenv(variable), arguments...).CombinedOutput(); err != nil {
		log.Fatalf("%s %v: %v\n%s", variable, arguments, err, output)
	}
}

// fill writes the keys in transactions of 100, and returns their number.
func fill(server *servers.Server, data shape) int {
	conn := must(server.Dial())
	defer conn.Close()
	numbers := rand.Perm(*megabytes * 1_000_000 / data.valueBytes)
	if data.order == keyOrder {
		slices.Sort(numbers)
	}
	random := rand.NewChaCha8([32]byte{})
	for batch := range slices.Chunk(numbers, 100) {
		var txn pb.TxnRequest
		for _, number := range batch {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "/registry/pods/default/pod-%08d", number), Value: make([]byte, data.valueBytes)}
			must(random.Read(put.Value))
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		must(pb.NewKVClient(conn).Txn(ctx, &txn))
	}
	return len(numbers)
}

// save returns the seconds of a snapshot, and the CPU seconds of the server.
func save(server *servers.Server, file string) (seconds, cpu float64) {
	check(os.RemoveAll(file))
	before, began := must(server.Usage()), time.Now()
	execute("ETCDCTL_BINARY", "--endpoints", server.Endpoint, "snapshot", "save", file)
	return time.Since(began).Seconds(), (must(server.Usage()).CPU - before.CPU).Seconds()
}

// firstBytes returns the milliseconds until the first message of a snapshot arrives.
func firstBytes(server *servers.Server) int64 {
	conn := must(server.Dial())
	defer conn.Close()
	began := time.Now()
	must(must(pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})).Recv())
	return time.Since(began).Milliseconds()
}

func measure(data shape) {
	dir := must(os.MkdirTemp("", "snapshots-"))
	if !*keep {
		defer os.RemoveAll(dir)
	}
	file := filepath.Join(dir, "snapshot")
	ours := must(servers.Start(ctx, servers.Sternpost, dir, quota))
	defer ours.Kill()
	keys := fill(ours, data)
	// The restart ends all flushes, and resets the peak of memory.
	check(ours.Stop())
	check(ours.Run(ctx))
	save(ours, file)
	gigabytes := float64(must(os.Stat(file)).Size()) / 1e9
	execute("ETCDUTL_BINARY", "snapshot", "restore", file, "--data-dir", filepath.Join(dir, string(servers.Etcd)))
	theirs := must(servers.Start(ctx, servers.Etcd, dir, quota))
	defer theirs.Kill()
	var seconds, cpu [2][]float64
	for range *rounds {
		for side, server := range []*servers.Server{ours, theirs} {
			took, used := save(server, file)
			seconds[side], cpu[side] = append(seconds[side], took), append(cpu[side], used)
		}
	}
	median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[*rounds/2] }
	fmt.Printf("| %d values of %d bytes, %s | %.2f | %.1f | %.1f | %.2f | %.2f | %d | %.0f |\n", keys, data.valueBytes, data.order,
		gigabytes, median(seconds[0]), median(seconds[1]), median(seconds[0])/median(seconds[1]), median(cpu[0])/median(cpu[1]),
		firstBytes(ours), must(ours.Usage()).PeakMiB)
}

func main() {
	flag.Parse()
	fmt.Println("| data | file, GB | Sternpost, s | etcd, s | ratio | ratio of CPU time | first bytes, ms | peak, MiB |")
	fmt.Println("|---|---|---|---|---|---|---|---|")
	for number, data := range shapes {
		if *only == 0 || *only == number+1 {
			measure(data)
		}
	}
}
