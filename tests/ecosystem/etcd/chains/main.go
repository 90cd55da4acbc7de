// Command chains generates certificate chains from a seed, and compares Sternpost's verdicts with those of Go's crypto/x509.
//
// Sternpost must accept no chain that Go refuses. It may refuse one that Go accepts only for a kind in stricter.go.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

const (
	// The chains that share one CA file at a listener.
	batch = 50
	// A door that starts a process for each chain gets one chain in so many.
	processShare = 10
	// From this number of chains on, every reason of Go must have come up.
	coveredFrom = 1000
	printedMax  = 10
)

// reasons are parts of Go's errors, one for each property that the generator varies.
var reasons = []string{
	"expired or is not yet valid", "parent certificate cannot sign", "too many intermediates", "incompatible key usage",
	"not permitted by any constraint", "excluded by constraint", "unhandled critical extension", "invalid policies",
	"unknown authority", "cannot be parsed",
}

type tally struct {
	accepted, refused, wrong, admitted int64
	byReason                           map[string]int
	byKind                             map[kind]int
}

func main() {
	seed := flag.Uint64("seed", servers.DefaultSeed(), "the seed of all chains")
	count := flag.Int("chains", 1000, "the number of chains")
	first := flag.Int("first", 0, "the number of the first chain")
	page := flag.String("page", "../../../docs/reference/etcd-compatibility.md", "the page that lists the stricter kinds")
	flag.Parse()

	began := time.Now()
	all := &tally{byReason: map[string]int{}, byKind: map[kind]int{}}
	all.run(*seed, *first, *count)
	all.checkPage(*page)
	if *count >= coveredFrom {
		all.checkCoverage()
	}

	for _, kind := range slices.Sorted(maps.Keys(all.byKind)) {
		fmt.Printf("chains: %d times refused unlike Go: %s\n", all.byKind[kind], kind)
	}
	fmt.Printf("chains: seed %d, %d chains; both accept %d times and refuse %d times; only Sternpost accepts %d times\n",
		*seed, *count, all.accepted, all.refused, all.admitted)
	servers.Result(all.accepted+all.refused, all.wrong, time.Since(began))
	if all.wrong > 0 {
		os.Exit(1)
	}
}

func (t *tally) run(seed uint64, first, count int) {
	dir := must(servers.Scratch())
	defer os.RemoveAll(dir)
	server := startServer(dir)
	defer server.Kill()

	for _, c := range ofRealTools() {
		if err := c.asClient(); err != nil {
			t.fail("Go refuses a fixture: %v\n%s", err, c)
		}
		t.compareAtPorts(server, []*chain{c})
		t.note(c, "a command", c.asServer(), trusts(dir, c, command))
		t.note(c, "the backup", c.asServer(), trusts(dir, c, backup))
	}

	for start := first; start < first+count; start += batch {
		var chains []*chain
		for number := start; number < min(start+batch, first+count); number++ {
			chains = append(chains, generate(seed, number))
		}
		t.compareAtPorts(server, chains)

		for _, c := range chains {
			switch c.number % processShare {
			case 0:
				t.note(c, "a command", c.asServer(), trusts(dir, c, command))
			case 1:
				t.note(c, "the backup", c.asServer(), trusts(dir, c, backup))
			}
		}
	}
}

// compareAtPorts splits a CA file that the server refuses, so that only the chain at fault counts as refused.
func (t *tally) compareAtPorts(server *listeners, chains []*chain) {
	isLoaded := server.trust(chains)
	if half := len(chains) / 2; !isLoaded && half > 0 {
		t.compareAtPorts(server, chains[:half])
		t.compareAtPorts(server, chains[half:])
		return
	}

	for _, c := range chains {
		ofGo := c.asClient()
		t.note(c, "the client port", ofGo, isLoaded && server.admits(server.clientPort, c.shown))
		t.note(c, "the peer port", ofGo, isLoaded && server.admits(server.peerPort, c.shown))
	}
}

func (t *tally) note(c *chain, door string, ofGo error, accepted bool) {
	switch {
	case ofGo == nil && accepted:
		t.accepted++
	case ofGo != nil && !accepted:
		t.refused++
		for _, reason := range reasons {
			if strings.Contains(ofGo.Error(), reason) {
				t.byReason[reason]++
			}
		}
	case accepted:
		t.admitted++
		t.fail("chain %d: %s ACCEPTS what Go refuses: %v\n%s", c.number, door, ofGo, c)
	case len(c.kinds) == 0:
		t.fail("chain %d: %s refuses what Go accepts, and the chain is of no listed kind\n%s", c.number, door, c)
	default:
		t.byKind[c.kinds[0]]++
	}
}

func (t *tally) fail(format string, values ...any) {
	t.wrong++
	if t.wrong <= printedMax {
		fmt.Printf("chains: "+format+"\n", values...)
	}
}

// checkPage wants a row for each kind.
func (t *tally) checkPage(path string) {
	page := must(os.ReadFile(path))
	for _, kind := range allKinds {
		if !regexp.MustCompile(`(?m)^\| [^|]*` + regexp.QuoteMeta(string(kind))).Match(page) {
			t.fail("%s has no row for %q", path, kind)
		}
	}
}

// checkCoverage fails a generator whose chains no longer test anything.
func (t *tally) checkCoverage() {
	for _, reason := range reasons {
		if t.byReason[reason] == 0 {
			t.fail("no chain was refused by both as %q", reason)
		}
	}
	if 4*min(t.accepted, t.refused) < max(t.accepted, t.refused) {
		t.fail("the verdicts are lopsided")
	}
}

// must ends the judge: what it does here cannot fail on a machine that can run it.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
