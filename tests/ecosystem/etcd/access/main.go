// Command access compares users, roles, tokens and the JSON gateway of Sternpost with those of a real etcd.
package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

const (
	programsPerRound = 4
	// Further rounds run only while the coverage is incomplete.
	roundsMax = 5
)

var (
	seed    = flag.Uint64("seed", servers.DefaultSeed(), "seed of the first program")
	steps   = flag.Int("steps", 4000, "steps of each program")
	only    = flag.String("only", "", "run one `part`: gateway, tokens, or program for the program of the seed")
	verbose = flag.Bool("v", false, "print every call with etcd's answer")
	falsify = flag.Bool("falsify", false, "alter one answer of Sternpost: the run must fail")
	twin    = flag.Bool("twin", false, "compare etcd with a second etcd, to test this judge")
)

// must ends the judge on an error of its own.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	flag.Parse()
	began := time.Now()
	fmt.Println("access: seed", *seed)
	t := &tally{seen: map[string]int{}, differences: map[string]int{}}
	switch *only {
	case "gateway":
		gateway(t)
	case "tokens":
		signedTokens(t)
	case "program":
		runProgram(t, *seed)
	case "":
		gateway(t)
		signedTokens(t)
		programs(t)
	default:
		flag.Usage()
		os.Exit(2)
	}
	fmt.Printf("access: proof: %d falsified answers were noticed\n", t.noticed)
	servers.Result(t.passed, t.failed, time.Since(began))
	if t.failed > 0 {
		os.Exit(1)
	}
}

func programs(t *tally) {
	for round := range uint64(roundsMax) {
		var group sync.WaitGroup
		for i := range uint64(programsPerRound) {
			group.Go(func() { runProgram(t, *seed+round*programsPerRound+i) })
		}
		group.Wait()
		if t.failed > 0 || len(t.missing()) == 0 {
			return
		}
		fmt.Printf("access: not seen yet: %q\n", t.missing())
	}
	t.fail("coverage", "never seen:\n  "+strings.Join(t.missing(), "\n  "))
}
