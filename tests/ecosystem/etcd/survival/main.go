// Survival keeps watches, leases, locks and writers busy through disk pauses, faulty links and other events.
// A client that survives an event on etcd in every round must survive it on Sternpost, and no event may break a guarantee.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"regexp"
	"slices"
	"sync"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// The start, two outages and the checks fit into it.
const trialLimit = 5 * time.Minute

type setup struct {
	members int
	access  access
	// The cluster also has a learner, which is down.
	hasLearner bool
}

// trial is one event on one set-up.
type trial struct {
	event
	setup
}

func (t trial) String() string {
	learner := ""
	if t.hasLearner {
		learner = ", a learner is down"
	}
	return fmt.Sprintf("%s (members: %d, %s%s)", t.name, t.members, t.access, learner)
}

func main() {
	only := flag.String("only", "", "a pattern for the trials to run")
	rounds := flag.Int("rounds", 3, "the rounds in which a client must survive on etcd")
	together := flag.Int("together", 5, "the trials that run at once")
	falsify := flag.String("falsify", "", "expiry, lock or write: breaks that guarantee after each event; the run must fail")
	verbose := flag.Bool("v", false, "also print what both servers lose")
	flag.Parse()

	var jobs []func() verdict
	for _, t := range trials(regexp.MustCompile(*only)) {
		if *falsify != "" {
			f, isKnown := falsifications[*falsify]
			if !isKnown {
				log.Fatalf("-falsify %s: choose expiry, lock or write", *falsify)
			}
			t.happen = inOrder(t.happen, f.commit)
		}
		jobs = append(jobs, func() verdict { return t.judge(*rounds) })
	}
	if *only == "" {
		for _, name := range slices.Sorted(maps.Keys(falsifications)) {
			jobs = append(jobs, func() verdict { return falsifications[name].prove(name) })
		}
	}

	begun := time.Now()
	var passed, excused, sporadic, failed int
	for v := range runAll(jobs, *together) {
		fmt.Print(v.report(*verbose))
		passed += v.passed
		excused += len(v.excused)
		sporadic += len(v.sporadic)
		failed += len(v.failed)
	}

	fmt.Printf("not counted as passed: %d losses that etcd has too, %d that did not recur\n", excused, sporadic)
	servers.Result(int64(passed), int64(failed), time.Since(begun))
	if failed > 0 || passed == 0 {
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

// runAll starts the jobs in order, that many at once.
func runAll(jobs []func() verdict, together int) <-chan verdict {
	verdicts := make(chan verdict)
	go func() {
		defer close(verdicts)
		var group sync.WaitGroup
		slots := make(chan struct{}, together)
		for _, job := range jobs {
			slots <- struct{}{}
			group.Go(func() {
				begun := time.Now()
				v := job()
				v.took = time.Since(begun)
				verdicts <- v
				<-slots
			})
		}
		group.Wait()
	}()
	return verdicts
}

func (t trial) run(kind servers.Kind) (outcome, error) {
	ctx, cancel := context.WithTimeout(context.Background(), trialLimit)
	c := &cluster{ctx: ctx, access: t.access}
	defer c.close()
	defer cancel()

	if err := c.start(kind, t.setup); err != nil {
		return nil, fmt.Errorf("the start: %w", err)
	}
	clients, err := c.openAll(t.course)
	if err != nil {
		return nil, fmt.Errorf("before the event: %w", err)
	}
	// On a busy machine, the leader may have changed while the clients began. The event would then miss it.
	if err := leadershipTo(leader)(c); err != nil {
		return nil, fmt.Errorf("the roles: %w", err)
	}
	if err := t.happen(c); err != nil {
		return nil, fmt.Errorf("the event: %w", err)
	}
	return c.check(clients)
}
