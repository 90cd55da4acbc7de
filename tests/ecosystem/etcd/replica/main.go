// Judges --replica-of: one replica follows three members of a real etcd through random requests, faults and restores.
package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

var (
	versions = flag.String("versions", "3.7", "the releases of etcd, from 3.4 to 3.7; 3.4 must be refused")
	seed     = flag.Uint64("seed", servers.DefaultSeed(), "chooses the requests and the order of the faults")
	rounds   = flag.Int("rounds", len(faults), "rounds of random requests, each with one fault")
	falsify  = flag.Bool("falsify", false, "alters one event of the replica's watch: the run must then fail")
	only     = flag.String("only", "", "runs the checks whose name matches this pattern")
	large    = flag.Bool("large", false, "adds a revision of 500,000 deletions on etcd 3.7")
)

// checksAtOnce is above the number of cores, because most checks wait for the replica's timers.
const checksAtOnce = 3

// story is one check with a cluster of its own.
type story struct {
	version string
	name    string
	run     func(*trial)
}

func storiesOf(version string) []story {
	if version == "3.4" {
		return []story{{version, "refusal", refusesOldEtcd}}
	}
	stories := []story{
		{version, "random requests", followsRandomRequests},
		{version, "users", followsUsers},
		{version, "lease revoked", dropsRevokedLease},
		{version, "lease granted again", followsLeaseGrantedAgain},
		{version, "repeated key", followsCompactionOfRepeatedKey},
		{version, "absences", catchesUpAfterAbsences},
		{version, "full replica", fullReplicaFetchesNoSnapshot},
		{version, "no writes", neverWrites},
		{version, "restore, written past", stopsAfterRestore},
		{version, "restore, bumped", stopsAfterBumpedRestore},
		{version, "wrong value", findsWrongValue},
	}
	// The judge's 3.5 is older than 3.5.5, which began to keep the hashes of compactions.
	if version != "3.5" {
		stories = append(stories, story{version, "hashes of compactions", comparesLargeStoreByCompactions})
	}
	return stories
}

func main() {
	flag.Parse()
	began := time.Now()
	pattern, err := regexp.Compile(*only)
	if err != nil {
		fmt.Fprintln(os.Stderr, "-only:", err)
		os.Exit(2)
	}
	fmt.Println("seed", *seed)

	var stories []story
	for version := range strings.SplitSeq(*versions, ",") {
		stories = append(stories, storiesOf(version)...)
	}
	passed, failed := runAll(stories, pattern)
	if *large {
		// It keeps the cores busy, so it runs alone.
		morePassed, moreFailed := runAll([]story{{"3.7", "large revision", followsLargeRevision}}, pattern)
		passed += morePassed
		failed += moreFailed
	}

	servers.Result(passed, failed, time.Since(began))
	if failed > 0 || passed == 0 {
		os.Exit(1)
	}
}

func runAll(stories []story, pattern *regexp.Regexp) (int64, int64) {
	var passed, failed atomic.Int64
	var all sync.WaitGroup
	turns := make(chan struct{}, checksAtOnce)
	for _, s := range stories {
		name := "etcd " + s.version + ": " + s.name
		if !pattern.MatchString(name) {
			continue
		}
		version, err := servers.Obtain(s.version, os.Getenv("ETCD_CACHE"))
		if err != nil {
			fmt.Printf("FAIL  %s: %v\n", name, err)
			failed.Add(1)
			continue
		}

		turns <- struct{}{}
		all.Go(func() {
			defer func() { <-turns }()
			if attempt(name, version, s.run) {
				passed.Add(1)
			} else {
				failed.Add(1)
			}
		})
	}
	all.Wait()
	return passed.Load(), failed.Load()
}
