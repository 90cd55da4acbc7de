// Command kubernetes runs a real kube-apiserver on Sternpost or on a real etcd, and checks through the Kubernetes API what
// the apiserver makes of its store.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// wallLimit bounds a run.
const wallLimit = 90 * time.Minute

func main() {
	backend := flag.String("backend", "sternpost", "what the apiserver stores in: `sternpost|etcd`")
	list := flag.String("checks", "", "`names` of checks, such as lists,undo-helm; without it all that are not long")
	onlyList := flag.Bool("list", false, "print the chosen checks, and run nothing")
	keep := flag.Bool("keep", false, "leave logs and data, and print where")
	seed := flag.Uint64("seed", servers.DefaultSeed(), "draws what is random")
	scale := flag.Float64("scale", 1, "`part` of the sizes of the long checks")
	flag.Parse()
	kind := servers.Kind(*backend)
	chosen, err := choose(*list)
	if err == nil && kind != servers.Sternpost && kind != servers.Etcd {
		err = fmt.Errorf("--backend %s: there are sternpost and etcd", *backend)
	}
	if err == nil && flag.NArg() > 0 {
		err = fmt.Errorf("%s is no flag; choose checks with --checks NAME,NAME", flag.Arg(0))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if *onlyList {
		fmt.Println(describe(chosen))
		return
	}
	began := time.Now()
	fmt.Printf("kube-apiserver %s on %s, seed %d\n", os.Getenv("KUBERNETES_VERSION"), kind, *seed)
	passed, failed, err := run(kind, chosen, *keep, *seed, *scale)
	if err != nil {
		fmt.Println(err)
		failed++
	}
	servers.Result(passed, failed, time.Since(began))
	if failed > 0 {
		os.Exit(1)
	}
}

// run makes what all checks share, and goes through the chosen ones.
func run(kind servers.Kind, chosen []check, keep bool, seed uint64, scale float64) (passed, failed int64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), wallLimit)
	defer cancel()
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	dir, err := servers.Scratch()
	if err != nil {
		return 0, 0, err
	}
	if keep {
		fmt.Println("logs and data are in", dir)
	} else {
		defer os.RemoveAll(dir)
	}
	w := &world{kind: kind, dir: dir, pki: newPKI(dir)}
	defer w.end()
	for _, c := range chosen {
		good, bad := runCheck(ctx, w, c, seed, scale)
		passed, failed = passed+good, failed+bad
	}
	return passed, failed, nil
}

// choose reads names with commas between them. The checks run in that order, each once.
func choose(list string) ([]check, error) {
	if list == "" {
		return slices.DeleteFunc(slices.Clone(checks), func(c check) bool { return c.long }), nil
	}
	var chosen []check
	for name := range strings.SplitSeq(list, ",") {
		isNamed := func(c check) bool { return c.name == name }
		index := slices.IndexFunc(checks, isNamed)
		if index < 0 {
			return nil, fmt.Errorf("--checks: no check is named %q; there are:\n%s", name, describe(checks))
		}
		if !slices.ContainsFunc(chosen, isNamed) {
			chosen = append(chosen, checks[index])
		}
	}
	return chosen, nil
}

// describe gives each check a line with its name and its title.
func describe(listed []check) string {
	var lines []string
	for _, c := range listed {
		lines = append(lines, fmt.Sprintf("  %-22s %s", c.name, c.title))
	}
	return strings.Join(lines, "\n")
}
