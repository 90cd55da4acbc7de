// Command damage gives a single etcd and a single Sternpost the same writes and the same faults in their files, and counts
// the right, refused and wrong answers. A wrong answer of Sternpost fails the run.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

var (
	seed       = flag.Uint64("seed", servers.DefaultSeed(), "draws the writes and the faults")
	faults     = flag.Int("faults", 200, "faults for each server")
	first      = flag.Int("first", 0, "number of the first fault")
	only       = flag.String("only", "", "etcd or sternpost")
	etcdChecks = flag.Bool("etcd-checks", true, "turns etcd's three corruption checks on")
	patience   = flag.Duration("timeout", 5*time.Second, "limit of a start, and of each request")
	verbose    = flag.Bool("v", false, "prints every trial")
)

const (
	faultsPerHistory = 50
	rounds           = 6
	writesPerRound   = 70
	// restBeforeKill lets etcd commit its database file, and Sternpost record the end of its WAL.
	restBeforeKill = time.Second
)

type outcome string

const (
	right   outcome = "right"
	refused outcome = "error"
	hung    outcome = "timeout"
	// noticed is a wrong answer beside an error, an alarm or a documented repair.
	noticed      outcome = "wrong, noticed"
	wrongHistory outcome = "silently wrong watch"
	wrong        outcome = "silently wrong state"
)

var outcomes = []outcome{right, refused, hung, noticed, wrongHistory, wrong}

// must ends the run if the test itself cannot go on. The deferred calls remove its servers and files.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	flag.Parse()
	kinds := []servers.Kind{servers.Sternpost, servers.Etcd}
	if *only != "" {
		kinds = []servers.Kind{servers.Kind(*only)}
	}
	if _, err := servers.Binary(kinds[0]); err != nil || *faults < 1 || *first < 0 {
		fmt.Fprintln(os.Stderr, "start this through tests/ecosystem/etcd/run; -only takes etcd or sternpost, -faults 1 or more, -first 0 or more")
		os.Exit(2)
	}

	began := time.Now()
	fmt.Println("seed", *seed)
	failed := 0
	for _, kind := range kinds {
		failed += measure(kind)
	}
	servers.Result(int64(len(kinds)**faults-failed), int64(failed), time.Since(began))
	if failed > 0 {
		os.Exit(1)
	}
}

// measure prints the outcomes of one server, and returns the number of failures.
func measure(kind servers.Kind) (failed int) {
	dir, err := servers.Scratch()
	must(err)
	defer os.RemoveAll(dir)
	server := prepare(kind, dir)
	defer kill(server)

	var images []image
	var acknowledged ledger
	counts := map[string]map[outcome]int{}
	for number := *first; number < *first+*faults; number++ {
		if images == nil || number%faultsPerHistory == 0 {
			images, acknowledged = live(server, uint64(number/faultsPerHistory))
			prove(server, images, acknowledged)
		}

		fault := drawFault(rand.New(rand.NewPCG(^*seed, uint64(number))))
		damaged, place := fault.strike(images)
		result, detail := try(server, damaged, acknowledged)
		for _, row := range []string{string(fault.kind), string(fault.harm), "all"} {
			if counts[row] == nil {
				counts[row] = map[outcome]int{}
			}
			counts[row][result]++
		}

		if kind == servers.Sternpost && (result == noticed || result == wrongHistory || result == wrong) {
			failed++
			fmt.Printf("FAILED -seed %d -first %d -faults 1: %s: %s: %s\n%s\n", *seed, number, place, result, detail, server.LogTail())
		} else if *verbose {
			fmt.Printf("%s %d: %s: %s: %s\n", kind, number, place, result, detail)
		}
	}

	printCounts(kind, counts)
	return failed
}

func printCounts(kind servers.Kind, counts map[string]map[outcome]int) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	defer table.Flush()
	fmt.Fprint(table, "\n", kind, "\t")
	for _, result := range outcomes {
		fmt.Fprint(table, result, "\t")
	}
	for _, row := range []any{database, wal, other, flippedBit, zeroedSector, lostEnd, missingFile, stalePage, "all"} {
		fmt.Fprint(table, "\n", row, "\t")
		for _, result := range outcomes {
			fmt.Fprint(table, counts[fmt.Sprint(row)][result], "\t")
		}
	}
	fmt.Fprintln(table)
}

func prepare(kind servers.Kind, dir string) *servers.Server {
	flags := []string{"--heartbeat-interval=10", "--election-timeout=100"}
	if kind == servers.Etcd {
		// A node in service has passed the default of 10,000 entries, and so has snapshot files.
		flags = append(flags, "--snapshot-count=100")
		if *etcdChecks {
			flags = append(flags, "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
				"--corrupt-check-time=50ms", "--compact-hash-check-time=50ms")
		}
	}

	binary, err := servers.Binary(kind)
	must(err)
	address, err := servers.FreePort()
	must(err)
	server, err := servers.Prepare(kind, binary, dir, "http://"+address, nil, flags...)
	must(err)
	return server
}

var (
	errEnded  = errors.New("the start failed")
	errSilent = errors.New("the server does not listen")
)

// start returns once the server listens. Unlike Run, it notices a refused start at once, and needs no readable key.
func start(server *servers.Server) (*grpc.ClientConn, error) {
	must(os.WriteFile(server.LogPath, nil, 0o600))
	must(server.Spawn())
	for deadline := time.Now().Add(*patience); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if !server.Alive() {
			return nil, errEnded
		}
		if probe, err := net.Dial("tcp", server.Endpoint); err == nil {
			probe.Close()
			return server.Dial()
		}
	}
	return nil, errSilent
}

func kill(server *servers.Server) {
	if server.Alive() {
		if err := server.Kill(); !errors.Is(err, os.ErrProcessDone) {
			must(err)
		}
	}
}

// live fills an empty store, and keeps its files after each round. Every second history ends with a kill.
func live(server *servers.Server, history uint64) (images []image, acknowledged ledger) {
	must(os.RemoveAll(server.DataDir))
	random := rand.New(rand.NewPCG(*seed, history))
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	for round := range rounds {
		conn, err := start(server)
		if err != nil {
			must(fmt.Errorf("%w\n%s", err, server.LogTail()))
		}
		_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: key(0)})
		must(err)
		if round == 0 {
			for _, id := range leases {
				_, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: leaseTTL})
				must(err)
			}
		}
		for range writesPerRound {
			acknowledged.write(ctx, pb.NewKVClient(conn), random)
		}
		conn.Close()

		if round == rounds-1 && history%2 == 0 {
			time.Sleep(restBeforeKill)
			must(server.Kill())
		} else {
			must(server.Stop())
		}
		files, err := readImage(server.DataDir)
		must(err)
		images = append(images, files)
	}
	return images, acknowledged
}

// prove tests the test. A copy with only the database's bytes in use must be right, and an older copy silently wrong.
func prove(server *servers.Server, images []image, acknowledged ledger) {
	last := images[len(images)-1]
	if result, detail := try(server, last.withoutUnusedBytes(), acknowledged); result != right {
		must(fmt.Errorf("%s on intact files: %s: %s\n%s", server.Kind, result, detail, server.LogTail()))
	}
	if result, detail := try(server, images[0], acknowledged); result != wrong {
		must(fmt.Errorf("%s on old files: %s: %s", server.Kind, result, detail))
	}
	if *verbose {
		fmt.Printf("%s has in use: database %d, WAL %d, other %d bytes\n",
			server.Kind, last.usedBytes(database), last.usedBytes(wal), last.usedBytes(other))
	}
}

// try starts the server on these files, and checks its answers.
func try(server *servers.Server, files image, acknowledged ledger) (outcome, string) {
	files.write(server.DataDir)
	defer kill(server)
	conn, err := start(server)
	if errors.Is(err, errSilent) {
		return hung, err.Error()
	} else if err != nil {
		return refused, err.Error()
	}
	defer conn.Close()

	found := acknowledged.check(conn)
	what := strings.TrimSpace(found.wrong + " " + found.wrongHistory)
	switch {
	case what == "" && found.timedOut:
		return hung, found.err.Error()
	case what == "" && found.err != nil:
		return refused, found.err.Error()
	case what == "":
		return right, ""
	}

	// etcd cuts a torn end off its WAL, as documented, and keeps the old file.
	if repaired, _ := filepath.Glob(filepath.Join(server.DataDir, "member/wal/*.broken")); repaired != nil {
		found.fail(errors.New("the WAL was repaired"))
	}
	if strings.Contains(server.LogTail(), `"level":"error"`) {
		found.fail(errors.New("the log has an error"))
	}
	switch {
	case found.err != nil:
		return noticed, fmt.Sprintf("%s; %v", what, found.err)
	case found.wrong == "":
		return wrongHistory, what
	default:
		return wrong, what
	}
}
