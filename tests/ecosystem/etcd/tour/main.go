// Command tour runs every command of etcdctl that applies against a real etcd and against Sternpost, in each output
// format, and compares what it writes and how it ends.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// floor is the number of comparisons below which the tour has lost steps; wallLimit bounds all of it.
const (
	floor     = 1190
	wallLimit = 220 * time.Second
)

// compared is one step in one format, as both sides gave it.
type compared struct {
	name   string
	sides  [2]result
	groups string
}

var ofMembers = regexp.MustCompile(`^member list|^endpoint status|--cluster`)

var three = flag.Bool("members", false, "ask a follower of three members instead of a single node")

var commands = flag.Bool("commands", false, "compare sternpost's own commands with etcdctl instead")

func main() {
	record := flag.String("record", "", "write all outputs into files of this `directory`")
	falsify := flag.Bool("falsify", false, "alter one output of Sternpost: the run must fail")
	filter := flag.String("only", "", "run only the groups whose name contains this `text`")
	seed := flag.Uint64("seed", servers.DefaultSeed(), "draws the output that the proof and -falsify alter")
	flag.Parse()
	run := runAll
	if *commands {
		tour, run = []group{{"commands", commandSteps()}}, runCommands
	}
	tour = slices.DeleteFunc(tour, func(g group) bool { return !strings.Contains(g.name, *filter) })
	if *three {
		// These print addresses and the leader, or change the members.
		tour = slices.DeleteFunc(tour, func(g group) bool { return g.name == "members" })
		for i, g := range tour {
			tour[i].steps = slices.DeleteFunc(g.steps, func(s step) bool { return ofMembers.MatchString(s.line) })
		}
		formats = []string{"json"}
	}
	if len(tour) == 0 {
		fmt.Fprintf(os.Stderr, "tour: -only %s: no group has that in its name\n", *filter)
		os.Exit(2)
	}
	fmt.Println("tour: seed", *seed)
	random := rand.New(rand.NewPCG(*seed, 0))
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), wallLimit)
	defer cancel()
	all, err := run(ctx)
	if err != nil {
		fmt.Fprintln(os.Stderr, "tour:", err)
		os.Exit(1)
	}
	if *falsify {
		alter(random, &all[random.IntN(len(all))])
	}
	failures := 0
	for _, c := range all {
		if difference := differs(c); difference != "" {
			failures++
			fmt.Print(difference)
		}
	}
	if *record != "" {
		if err := write(*record, all); err != nil {
			fmt.Fprintln(os.Stderr, "tour:", err)
			os.Exit(1)
		}
	}
	for _, g := range tour {
		count := 0
		for _, c := range all {
			if c.groups == g.name {
				count++
			}
		}
		fmt.Printf("tour: %-22s %3d steps, %4d comparisons\n", g.name, len(g.steps), count)
	}
	if !prove(random, all) {
		failures++
	}
	if *filter == "" && !*three && !*commands && len(all) < floor {
		fmt.Printf("tour: %d comparisons are fewer than %d\n", len(all), floor)
		failures++
	}
	servers.Result(int64(len(all)-min(failures, len(all))), int64(failures), time.Since(began))
	if failures > 0 {
		os.Exit(1)
	}
}

// runAll takes the whole tour once per format, each time with fresh servers.
func runAll(ctx context.Context) (all []compared, err error) {
	dir, err := servers.Scratch()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	for _, format := range formats {
		got, err := runFormat(ctx, filepath.Join(dir, format), format)
		if err != nil {
			return nil, fmt.Errorf("format %s: %w", format, err)
		}
		all = append(all, got...)
	}
	return all, nil
}

func runFormat(ctx context.Context, dir, format string) (all []compared, err error) {
	var sides [2]*side
	for i, kind := range []servers.Kind{servers.Etcd, servers.Sternpost} {
		if sides[i], err = newSide(ctx, kind, dir); err != nil {
			return nil, err
		}
		defer sides[i].stop()
	}
	for _, g := range tour {
		for _, st := range g.steps {
			if len(st.formats) > 0 && !slices.Contains(st.formats, format) {
				continue
			}
			if format == "protobuf" && !slices.Contains([]string{"put", "get", "del", "txn"}, g.name) {
				continue
			}
			c := compared{name: fmt.Sprintf("%s [%s] etcdctl %s", g.name, format, st.line), groups: g.name}
			if st.stdin != "" {
				c.name += fmt.Sprintf(" <<< %q", st.stdin)
			}
			if err := both(func(i int) (err error) {
				c.sides[i], err = sides[i].run(ctx, st, format)
				return err
			}); err != nil {
				return nil, fmt.Errorf("%s: %w", c.name, err)
			}
			all = append(all, c)
		}
	}
	return all, nil
}

// both runs a function for each side at the same time.
func both(run func(i int) error) error {
	first := make(chan error, 1)
	go func() { first <- run(0) }()
	second := run(1)
	if err := <-first; err != nil {
		return err
	}
	return second
}

// differs is empty if both sides are equal, or shows both.
func differs(c compared) string {
	if c.sides[0] == c.sides[1] {
		return ""
	}
	return fmt.Sprintf("DIFFERENT: %s\n=== etcd: %s\n=== sternpost: %s\n", c.name, c.sides[0], c.sides[1])
}

func alter(random *rand.Rand, c *compared) {
	r := &c.sides[1]
	switch random.IntN(3) {
	case 0:
		r.exit++
	case 1:
		r.stderr += "x"
	default:
		at := random.IntN(len(r.stdout) + 1)
		r.stdout = r.stdout[:at] + "\x01" + r.stdout[at:]
	}
}

// prove alters one output and sees whether that is noticed.
func prove(random *rand.Rand, all []compared) bool {
	if len(all) == 0 {
		return false
	}
	c := all[random.IntN(len(all))]
	c.sides[1] = c.sides[0]
	before := differs(c)
	alter(random, &c)
	noticed := before == "" && differs(c) != ""
	fmt.Printf("tour: proof: one altered output (%s) was noticed: %v\n", c.name, noticed)
	return noticed
}

func write(dir string, all []compared) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for i, kind := range []servers.Kind{servers.Etcd, servers.Sternpost} {
		var text strings.Builder
		for _, c := range all {
			fmt.Fprintf(&text, "##### %s\n%s\n", c.name, c.sides[i])
		}
		if err := os.WriteFile(filepath.Join(dir, string(kind)+".txt"), []byte(text.String()), 0o644); err != nil {
			return err
		}
	}
	return nil
}
