// Command members measures three Sternposts beside three etcds, in turns, on the disk of TMPDIR. It judges no figure.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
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
	turn   = flag.Duration("turn", 250*time.Millisecond, "the light loads change sides after this time: the speed of a shared machine drifts")
	refill = flag.Int("refill", 0, "also replaces a member of a cluster with so many MB")
	light  = flag.Bool("light", false, "measures only the first three rows")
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

// tally counts requests and their time.
type tally struct{ requests, seconds float64 }

func (t tally) rate() float64 { return t.requests / t.seconds }

// load spreads clients over members, with one connection to each, and adds their requests to sum.
func load(members servers.Members, clients int, ask request, span time.Duration, sum *tally) {
	var connected []pb.KVClient
	for _, member := range members {
		conn := must(member.Dial())
		defer conn.Close()
		connected = append(connected, pb.NewKVClient(conn))
		check(get(ctx, pb.NewKVClient(conn)))
	}
	var done atomic.Int64
	var group sync.WaitGroup
	began := time.Now()
	for i := range clients {
		group.Go(func() {
			for time.Since(began) < span {
				check(ask(ctx, connected[i%len(connected)]))
				done.Add(1)
			}
		})
	}
	group.Wait()
	sum.requests, sum.seconds = sum.requests+float64(done.Load()), sum.seconds+time.Since(began).Seconds()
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

// measure runs one round, with a cluster of each kind.
func measure(note func(row string, of func(side int) float64)) {
	kinds := [2]servers.Kind{servers.Sternpost, servers.Etcd}
	var dirs [2]string
	var clusters [2]servers.Members
	for side, kind := range kinds {
		dirs[side] = must(os.MkdirTemp("", "members-"))
		defer os.RemoveAll(dirs[side])
		clusters[side] = must(servers.StartMembers(ctx, kind, dirs[side]))
		defer clusters[side].Kill()
	}
	// inTurns gives each of the members from first to last one client.
	inTurns := func(first, last int, ask request) (sums [2]tally) {
		for range max(1, *span / *turn) {
			for side, members := range clusters {
				load(members[first:last+1], last+1-first, ask, *turn, &sums[side])
			}
		}
		return sums
	}
	sums := inTurns(0, 0, put)
	note("put through the leader, one client, µs", func(side int) float64 { return 1e6 / sums[side].rate() })
	sums = inTurns(1, 1, get)
	note("linearizable get through a follower, µs", func(side int) float64 { return 1e6 / sums[side].rate() })
	sums = inTurns(0, 2, put)
	note("puts/s, a client at each member", func(side int) float64 { return sums[side].rate() })
	if *light {
		return
	}
	var before, after [2]servers.Usage
	sums = [2]tally{}
	for side, members := range clusters {
		before[side] = must(members[0].Usage())
		load(members, 1000, put, *span, &sums[side])
		after[side] = must(members[0].Usage())
	}
	note("puts/s, 1000 clients", func(side int) float64 { return sums[side].rate() })
	note("the leader's CPU per such put, µs", func(side int) float64 {
		return float64((after[side].CPU - before[side].CPU).Microseconds()) / sums[side].requests
	})
	note("the leader's memory afterwards, MiB", func(side int) float64 { return after[side].ResidentMiB })
	note("silence, leader killed, ms", func(side int) float64 { return silence(clusters[side], syscall.SIGKILL) })
	note("silence, leader frozen, ms", func(side int) float64 { return silence(clusters[side], syscall.SIGSTOP) })
	note("silence, leader stopped in order, ms", func(side int) float64 { return silence(clusters[side], syscall.SIGTERM) })
	if *refill > 0 {
		note("a wiped member is back, s", func(side int) float64 {
			defer clusters[side].Kill()
			return replacement(kinds[side], clusters[side], dirs[side])
		})
	}
}

func main() {
	flag.Parse()
	var rows []string
	// For each row: the values of Sternpost and of etcd, and their ratios.
	values := map[string][3][]float64{}
	for range *rounds {
		rows = nil
		measure(func(row string, of func(side int) float64) {
			ours, theirs, before := of(0), of(1), values[row]
			rows, values[row] = append(rows, row), [3][]float64{append(before[0], ours), append(before[1], theirs), append(before[2], ours/theirs)}
		})
	}
	fmt.Println("| | Sternpost | etcd | ratio | lowest and highest |\n|---|---|---|---|---|")
	for _, row := range rows {
		median := func(column int) float64 { return slices.Sorted(slices.Values(values[row][column]))[*rounds/2] }
		fmt.Printf("| %s | %.0f | %.0f | %.2f | %.2f, %.2f |\n", row, median(0), median(1), median(2),
			slices.Min(values[row][2]), slices.Max(values[row][2]))
	}
}
