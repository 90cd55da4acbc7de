// This file compares the plain output of `sternpost put`, `get`, `del` and `watch` with etcdctl's.
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"sternpost/tests/etcd/servers"
)

// commandSteps are the lines that both programs take.
func commandSteps() []step {
	steps := lines(
		"put a 1", "put a 2 --prev-kv", "put b 1 --prev-kv", "put c ''", "put dir/1 x", "put dir/2 y", "put dir/3 z",
		"put a --ignore-value --prev-kv", "put a 3 --ignore-lease", "put none --ignore-value", "put '' x", "put a",
		"put a 4 --lease=1234", "put a 4 --lease=zz", "put -- -dash value", "put zz/ä/ö ünïcode", "put",
		"lease grant 600", "put leased 1 --lease={lease1}", "get leased", "lease revoke {lease1}", "get leased",
	)
	steps = append(steps, step{line: "put input", stdin: "several\nlines\n"}, step{line: "put binary", stdin: "\xff\x00\x1b[m"})
	// More keys than the first page of a list has.
	for i := range 70 {
		steps = append(steps, step{line: fmt.Sprintf("put many/%02d %d", i, i)})
	}
	steps = append(steps, lines(
		"get a", "get none", "get c", "get input", "get binary", "get a --rev=2", "get a --rev=99999", "get dir/ --prefix",
		"get dir/1 dir/3", "get c b", "get b --from-key", "get '' --prefix", "get '' --from-key", "get ''", "get",
		"get '' --prefix --limit=2", "get '' --prefix --limit=64", "get '' --prefix --limit=65", "get '' --prefix --rev=4",
		"get '' --prefix --keys-only", "get dir/ --prefix --print-value-only", "get a --consistency=s",
		"get a b --prefix", "get a --from-key --prefix", "get a --keys-only --count-only",
		"del b", "del b", "del c --prev-kv", "del dir/1 dir/3 --range --prev-kv", "del many/ --prefix --prev-kv",
		"del zz --from-key", "del ''", "del", "del a b --prefix", "get '' --prefix", "put dir/z zz-end",
	)...)
	for _, line := range []string{
		"watch dir/z --rev=2", "watch dir/ --prefix --rev=2", "watch dir/ dir0 --rev=7 --prev-kv",
		"watch '' --prefix --rev=2 --prev-kv",
	} {
		steps = append(steps, step{line: line, until: "zz-end"})
	}
	return append(steps, lines("compaction 9", "get a --rev=4", "watch a --rev=2", "del '' --prefix", "get '' --prefix")...)
}

// runCommands sends each line through etcdctl to an etcd, and through our commands to a second etcd and to Sternpost.
// It compares stdout, and whether the command failed: messages and exit codes are each program's own.
func runCommands(ctx context.Context) (all []compared, err error) {
	dir, err := servers.Scratch()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	var sides [3]*side
	for i, kind := range []servers.Kind{servers.Etcd, servers.Etcd, servers.Sternpost} {
		if sides[i], err = newSide(ctx, kind, filepath.Join(dir, fmt.Sprint(i))); err != nil {
			return nil, err
		}
		defer sides[i].stop()
	}

	for _, st := range commandSteps() {
		// These prepare later steps, and only etcdctl has them.
		prepares := strings.HasPrefix(st.line, "lease ") || strings.HasPrefix(st.line, "compaction ")
		var results [3]result
		for i, s := range sides {
			s.ownCommands = i > 0 && !prepares
			got, err := s.run(ctx, st, "simple")
			if err != nil {
				return nil, err
			}
			results[i] = result{stdout: got.stdout, exit: min(got.exit, 1)}
		}

		for i := 1; i < len(sides) && !prepares; i++ {
			name := fmt.Sprintf("sternpost %s, sent to %s", st.line, sides[i].kind)
			all = append(all, compared{name: name, sides: [2]result{results[0], results[i]}, groups: "commands"})
		}
	}
	return all, nil
}
