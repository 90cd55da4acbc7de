// Judges --adopt-etcd-data and hand-back with real etcds, and with kubeadm's manifests under a real kube-apiserver.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// story is one check with a cluster of its own.
type story struct {
	name string
	run  func(*trial)
}

func main() {
	group := flag.String("group", "cases", "cases, stops, kills, walks, kubeadm or pause")
	names := flag.String("versions", "3.5,3.6,3.7", "the releases of etcd; the stops take turns with them")
	only := flag.String("only", "", "runs the checks whose name matches this pattern")
	together := flag.Int("together", 3, "checks that run at the same time")
	megabytes := flag.Int("megabytes", 200, "the data of the group pause")
	seed := flag.Uint64("seed", givenSeed(), "the seed of the first walk; each further one takes the next number")
	walkCount := flag.Int("walks", 6, "the number of walks")
	flag.Parse()
	began := time.Now()
	var versions []servers.Version
	for name := range strings.SplitSeq(*names, ",") {
		versions = append(versions, orExit(servers.Obtain(name, os.Getenv("ETCD_CACHE"))))
	}
	stories := map[string][]story{
		"cases":   slices.Concat(cases(versions), obstacles(versions), restarts(versions)),
		"stops":   stops(versions),
		"kills":   kills(versions[len(versions)-1]),
		"walks":   walks(versions, *seed, *walkCount),
		"kubeadm": kubeadmStories(versions),
		"pause":   pauses(versions[len(versions)-1], *megabytes),
	}[*group]
	passed, failed := runAll(stories, orExit(regexp.Compile(*only)), *together)
	servers.Result(passed, failed, time.Since(began))
	if failed > 0 || passed == 0 {
		os.Exit(1)
	}
}

func givenSeed() uint64 {
	return orExit(strconv.ParseUint(cmp.Or(os.Getenv("STERNPOST_TEST_SEED"), "1"), 10, 64))
}

func runAll(stories []story, only *regexp.Regexp, together int) (int64, int64) {
	sternpost := orExit(servers.Binary(servers.Sternpost))
	var passed, failed atomic.Int64
	var all sync.WaitGroup
	turns := make(chan struct{}, max(together, 1))
	for _, s := range stories {
		if !only.MatchString(s.name) {
			continue
		}
		turns <- struct{}{}
		all.Go(func() {
			defer func() { <-turns }()
			if attempt(s, sternpost) {
				passed.Add(1)
			} else {
				failed.Add(1)
			}
		})
	}
	all.Wait()
	return passed.Load(), failed.Load()
}

func orExit[T any](value T, err error) T {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	return value
}
