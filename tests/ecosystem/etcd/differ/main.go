// Command differ sends random requests to a real etcd and to Sternpost, and compares every answer field by field.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

var (
	requests    = flag.Int64("requests", coverageFrom, "how many to compare; from the default on, coverage is demanded")
	seed        = flag.Uint64("seed", servers.DefaultSeed(), "draws the requests")
	workers     = flag.Int("workers", 2, "pairs of servers that are driven at the same time")
	falsify     = flag.Bool("falsify", false, "alter one answer of Sternpost: the run must fail")
	prove       = flag.Bool("prove", false, "show that each kind of alteration is noticed")
	shrinkAgain = flag.Bool("shrink", false, "with -replay: go on leaving out steps")
	replayFile  = flag.String("replay", "", "run the steps of a file that a failure has written")
)

// sequenceLength is the steps of a sequence; perServers the sequences until the servers start empty again.
const (
	sequenceLength = 300
	perServers     = 8
)

// A run of coverageFrom requests or more must meet every option and error text. It goes on in rounds of roundRequests until it
// has, for at most furtherRoundsMax rounds.
const (
	coverageFrom     = 50_000
	roundRequests    = 5_000
	furtherRoundsMax = 40
)

// proofSequencesMax bounds the search for an answer to which a falsification applies.
const proofSequencesMax = 20

func main() {
	flag.Parse()
	if *workers < 1 || *requests < int64(*workers) {
		fmt.Fprintln(os.Stderr, "differ: -workers must be at least 1, and -requests at least as many")
		os.Exit(2)
	}
	ok, err := false, error(nil)
	switch {
	case *replayFile != "":
		ok, err = replayOnly(context.Background())
	case *prove:
		ok, err = proveAll(context.Background())
	default:
		ok, err = fullRun(context.Background())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "differ:", err)
	}
	if !ok || err != nil {
		os.Exit(1)
	}
}

func replayOnly(ctx context.Context) (bool, error) {
	sequence, err := readSequence(*replayFile)
	if err != nil {
		return false, err
	}
	difference, _, err := replay(ctx, sequence.Steps, nil)
	if err != nil {
		return false, err
	}
	if difference != nil {
		if *shrinkAgain {
			report(ctx, sequence.Seed, sequence.Steps, difference)
		} else {
			fmt.Println(difference)
		}
		return false, nil
	}
	fmt.Printf("%d steps, no difference\n", len(sequence.Steps))
	return true, nil
}

func fullRun(ctx context.Context) (bool, error) {
	start := time.Now()
	fmt.Printf("differ: seed %d, %d pairs of servers, %d requests\n", *seed, *workers, *requests)
	crew := newCrew(*seed, *workers)
	demanded := *requests >= coverageFrom
	first, broken := crew.compare(ctx, *requests)
	for round := 0; demanded && first == nil && broken == nil && round < furtherRoundsMax; round++ {
		missing := crew.counts().missing()
		if len(missing) == 0 {
			break
		}
		fmt.Printf("differ: not seen yet: %s\n", strings.Join(missing, "; "))
		first, broken = crew.compare(ctx, roundRequests)
	}
	counts := crew.counts()
	wall := time.Since(start)
	if broken != nil {
		return false, broken
	}
	if first != nil && *falsify {
		fmt.Printf("\nDIFFERENCE, as it should be: an answer was falsified (seed %d)\n%v\n", first.seed, first.found)
		return false, nil
	}
	if first != nil {
		report(ctx, first.seed, first.history, first.found)
		servers.Result(counts.requests.Load()-1, 1, wall)
		return false, nil
	}
	counts.table()
	compared := counts.requests.Load()
	fmt.Printf("\n%d requests (%.0f a second), %d watches on %d streams, %d events compared, %d restarts, seed %d, %.1f s\n",
		compared, float64(compared)/wall.Seconds(), counts.watches.Load(), counts.streams.Load(), counts.events.Load(),
		counts.restarts.Load(), *seed, wall.Seconds())
	if missing := counts.missing(); demanded && len(missing) > 0 {
		fmt.Printf("never asked or answered: %s\n", strings.Join(missing, "; "))
		servers.Result(compared, int64(len(missing)), wall)
		return false, nil
	}
	servers.Result(compared, 0, wall)
	return true, nil
}

// proveAll runs a sequence once per kind of falsification, and expects the comparison to notice each.
func proveAll(ctx context.Context) (bool, error) {
	fmt.Println("differ: seed", *seed)
	began, caught := time.Now(), int64(0)
	for _, one := range falsifications {
		var falsifier *Falsifier
		var difference *Difference
		// Not every sequence has an answer to which every kind applies.
		for try := uint64(0); try < proofSequencesMax && difference == nil && (falsifier == nil || !falsifier.done); try++ {
			steps := newGenerator(seeded(*seed+try), 0).sequence(3*sequenceLength, 0)
			falsifier = &Falsifier{kind: one.name}
			var err error
			if difference, _, err = replay(ctx, steps, falsifier); err != nil {
				return false, err
			}
		}
		switch {
		case !falsifier.done:
			fmt.Printf("NOT APPLIED  %s: %v\n", one.name, difference)
		case difference == nil:
			fmt.Printf("NOT CAUGHT   %s\n", one.name)
		default:
			caught++
			fmt.Printf("caught       %s: %s\n", one.name, brief(difference.What))
		}
	}
	missed := int64(len(falsifications)) - caught
	servers.Result(caught, missed, time.Since(began))
	return missed == 0, nil
}
