// Survival keeps clients of etcd's Go library open through disk pauses, cut links and other events.
// A client that survives an event on etcd in every round must survive it on Sternpost.
package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sternpost/tests/etcd/servers"
)

type setup struct {
	members int
	access  access
}

// trial is one event on one set-up.
type trial struct {
	event
	setup
}

func (t trial) String() string {
	return fmt.Sprintf("%s (members: %d, %s)", t.name, t.members, t.access)
}

// outcome has each kind of client, and why it was lost; nil if it has survived.
type outcome map[string]error

func main() {
	only := flag.String("only", "", "a pattern for the trials to run")
	rounds := flag.Int("rounds", 3, "the rounds in which a client must survive on etcd")
	together := flag.Int("together", 5, "the trials that run at once")
	verbose := flag.Bool("v", false, "also print what both servers lose")
	flag.Parse()

	begun := time.Now()
	var passed, failed atomic.Int64
	var group sync.WaitGroup
	slots := make(chan struct{}, *together)
	for _, t := range trials(regexp.MustCompile(*only)) {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			kinds, faults := t.judge(*rounds, *verbose)
			for _, fault := range faults {
				fmt.Printf("FAILED %s: %s\n", t, fault)
			}
			passed.Add(int64(max(kinds-len(faults), 0)))
			failed.Add(int64(len(faults)))
		})
	}
	group.Wait()

	servers.Result(passed.Load(), failed.Load(), time.Since(begun))
	if failed.Load() > 0 || passed.Load() == 0 {
		os.Exit(1)
	}
}

func trials(only *regexp.Regexp) []trial {
	var all []trial
	for _, e := range events {
		for _, s := range e.setups {
			if t := (trial{e, s}); only.MatchString(t.String()) {
				all = append(all, t)
			}
		}
	}
	return all
}

// judge returns the number of kinds of clients, and a line for each that only Sternpost loses.
// etcd runs only as long as its outcome can change the verdict.
func (t trial) judge(rounds int, verbose bool) (int, []string) {
	lost, err := t.run(servers.Sternpost)
	if err != nil {
		return 0, []string{err.Error()}
	}
	kinds := len(lost)
	maps.DeleteFunc(lost, func(_ string, why error) bool { return why == nil })
	fmt.Printf("%s: %d of %d survive\n", t, kinds-len(lost), kinds)

	for round := 0; round < rounds && len(lost) > 0; round++ {
		control, err := t.run(servers.Etcd)
		if err != nil {
			return 0, []string{"etcd: " + err.Error()}
		}
		maps.DeleteFunc(lost, func(kind string, why error) bool {
			if verbose && control[kind] != nil {
				fmt.Printf("%s: both lose %s: %v; on etcd: %v\n", t, kind, why, control[kind])
			}
			return control[kind] != nil
		})
	}

	var faults []string
	for _, kind := range slices.Sorted(maps.Keys(lost)) {
		faults = append(faults, fmt.Sprintf("%s survives only on etcd: %v", kind, lost[kind]))
	}
	return kinds, faults
}

func (t trial) run(kind servers.Kind) (outcome, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	c := &cluster{ctx: ctx, access: t.access, renewedAtLeader: make(chan struct{})}
	defer c.close()
	defer cancel()

	if err := c.start(kind, t.members); err != nil {
		return nil, fmt.Errorf("the start: %w", err)
	}
	clients, err := c.openClients()
	if err != nil {
		return nil, fmt.Errorf("before the event: %w", err)
	}
	if err := t.happen(c); err != nil {
		return nil, fmt.Errorf("the event: %w", err)
	}
	return c.check(clients)
}
