// Command members measures three Sternposts beside three etcds, in turns, on the disk of TMPDIR. It judges no figure.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/etcd/servers"
)

var (
	rounds = flag.Int("rounds", 3, "fresh clusters of each kind; the median counts")
	span   = flag.Duration("span", 2*time.Second, "the length of each load")
	refill = flag.Int("refill", 0, "also replaces a member of a cluster with so many MB")
	ctx    = context.Background()
	keys   atomic.Int64
)

type request func(context.Context, pb.KVClient) error

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func put(ctx context.Context, kv pb.KVClient) error {
	_, err := kv.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, keys.Add(1)%50_000), Value: make([]byte, 256)})
	return err
}

func get(ctx context.Context, kv pb.KVClient) error {
	_, err := kv.Range(ctx, &pb.RangeRequest{Key: fmt.Append(nil, keys.Load()%50_000)})
	return err
}

// load spreads clients over members, with one connection to each, and returns the requests per second and in all.
func load(members servers.Members, clients int, ask request) (rate, count float64) {
	var done atomic.Int64
	var group sync.WaitGroup
	began := time.Now()
	for i, member := range members {
		conn := must(member.Dial())
		defer conn.Close()
		for ; i < clients; i += len(members) {
			group.Go(func() {
				for time.Since(began) < *span {
					check(ask(ctx, pb.NewKVClient(conn)))
					done.Add(1)
				}
			})
		}
	}
	group.Wait()
	return float64(done.Load()) / time.Since(began).Seconds(), float64(done.Load())
}

// usage is the CPU time of a server in microseconds, and its resident memory in MiB.
func usage(server *servers.Server) (cpu, resident float64) {
	_, stat, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", server.Pid())))), ") ")
	field := func(number int) float64 { return must(strconv.ParseFloat(strings.Fields(stat)[number-3], 64)) }
	return (field(14) + field(15)) * 1e4, field(24) * float64(os.Getpagesize()) / (1 << 20)
}

// silence signals the leader, and returns the longest milliseconds between two puts through a follower. Each try gets 100 ms.
func silence(members servers.Members, signal syscall.Signal) float64 {
	check(members.LeaderFirst(ctx))
	conn := must(members[1].Dial())
	defer conn.Close()
	check(syscall.Kill(members[0].Pid(), signal))
	last, longest := time.Now(), time.Duration(0)
	for answers := 0; answers < 500; {
		limited, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		if err := put(limited, pb.NewKVClient(conn)); err == nil {
			answers, last, longest = answers+1, time.Now(), max(longest, time.Since(last))
		} else if time.Since(last) > time.Minute {
			check(err)
		}
		cancel()
	}
	members[:1].Kill()
	check(members[0].Run(ctx))
	return longest.Seconds() * 1000
}

// replacement fills the cluster, wipes a follower, and returns the seconds until a new member in its place has all keys.
func replacement(kind servers.Kind, members servers.Members, dir string) float64 {
	check(members.LeaderFirst(ctx))
	leader, lost := must(members[0].Dial()), must(members[2].Dial())
	defer leader.Close()
	defer lost.Close()
	for batch := range *refill * 10 {
		var txn pb.TxnRequest
		for i := range 100 {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "big/%d/%d", i, batch), Value: make([]byte, 1000)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		must(pb.NewKVClient(leader).Txn(ctx, &txn))
	}
	id := must(pb.NewMaintenanceClient(lost).Status(ctx, &pb.StatusRequest{})).Header.MemberId
	members[2:].Kill()
	began, cluster, url := time.Now(), pb.NewClusterClient(leader), "http://"+must(servers.FreePort())
	named := "d=" + url
	for _, member := range must(cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id})).Members {
		named += "," + member.Name + "=" + member.PeerURLs[0]
	}
	must(cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}}))
	members[2] = must(servers.Start(ctx, kind, dir, "--name=d", "--listen-peer-urls", url, "--initial-advertise-peer-urls", url,
		"--initial-cluster", named, "--initial-cluster-state=existing"))
	joined := must(members[2].Dial())
	defer joined.Close()
	all := &pb.RangeRequest{Key: []byte("big/"), RangeEnd: []byte("big0"), CountOnly: true}
	if count := must(pb.NewKVClient(joined).Range(ctx, all)).Count; count != int64(*refill)*1000 {
		log.Fatalf("the new member has %d keys", count)
	}
	return time.Since(began).Seconds()
}

func measure(kind servers.Kind, note func(row string, value float64)) {
	dir := must(os.MkdirTemp("", "members-"))
	defer os.RemoveAll(dir)
	members := must(servers.StartMembers(ctx, kind, dir))
	defer members.Kill()
	rate, _ := load(members[:1], 1, put)
	note("put through the leader, one client, µs", 1e6/rate)
	rate, _ = load(members[1:2], 1, get)
	note("linearizable get through a follower, µs", 1e6/rate)
	rate, _ = load(members, 3, put)
	note("puts/s, a client at each member", rate)
	before, _ := usage(members[0])
	rate, count := load(members, 1000, put)
	after, resident := usage(members[0])
	note("puts/s, 1000 clients", rate)
	note("the leader's CPU per such put, µs", (after-before)/count)
	note("the leader's memory afterwards, MiB", resident)
	note("silence, leader killed, ms", silence(members, syscall.SIGKILL))
	note("silence, leader frozen, ms", silence(members, syscall.SIGSTOP))
	note("silence, leader stopped in order, ms", silence(members, syscall.SIGTERM))
	if *refill > 0 {
		note("a wiped member is back, s", replacement(kind, members, dir))
	}
}

func main() {
	flag.Parse()
	var rows []string
	values := [2]map[string][]float64{{}, {}}
	for range *rounds {
		for side, kind := range []servers.Kind{servers.Sternpost, servers.Etcd} {
			rows = nil
			measure(kind, func(row string, value float64) {
				rows, values[side][row] = append(rows, row), append(values[side][row], value)
			})
		}
	}
	fmt.Println("| | Sternpost | etcd | ratio |\n|---|---|---|---|")
	for _, row := range rows {
		median := func(side int) float64 { return slices.Sorted(slices.Values(values[side][row]))[*rounds/2] }
		fmt.Printf("| %s | %.0f | %.0f | %.2f |\n", row, median(0), median(1), median(0)/median(1))
	}
}
