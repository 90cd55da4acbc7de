// This file compares the plain output of sternpost's commands with etcdctl's.
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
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
	steps = append(steps,
		step{line: `watch binary --rev=2 -- sh -c 'printenv ETCD_WATCH_REVISION ETCD_WATCH_EVENT_TYPE ETCD_WATCH_KEY ETCD_WATCH_VALUE; exit 3'`},
		step{line: `watch zz/ä/ö --rev=2 -- sh -c 'printenv ETCD_WATCH_KEY; exit 3'`},
	)
	return append(steps, lines(
		"get dir/ --prefix=true --keys-only=false", "get dir/ --prefix=false",
		"compaction 9", "get a --rev=4", "watch a --rev=2", "compact 9", "compact 10 --physical", "compact 99999", "compact x",
		"lease list", "lease grant 900", "put leased 1 --lease={lease2}", "lease list", "lease timetolive {lease2}",
		"lease timetolive {lease2} --keys", "lease keep-alive --once {lease2}", "lease revoke {lease2}", "lease revoke {lease2}",
		"lease timetolive {lease2}", "lease keep-alive {lease2}", "lease keep-alive --once {lease2}", "lease grant x", "lease revoke zz",
		"defrag", "defrag --cluster", "alarm list", "alarm disarm", raiseAlarm, "alarm list", "put a 1", "alarm disarm", "alarm list",
		"member list", "member list --consistency=s", "member remove 1", "member remove zz", "member promote {member}", "member add other",
		"member add other --learner --peer-urls=http://{second}", "member list", "member promote {added}",
		"member update {added} --peer-urls=http://{second}", "member remove {added}", "member list",
		"del '' --prefix", "get '' --prefix",
	)...)
}

// raiseAlarm is a step that no command can take.
const raiseAlarm = "(raise NOSPACE)"

func (s *side) raiseAlarm(ctx context.Context) error {
	conn, err := s.server.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	request := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: pb.AlarmType_NOSPACE}
	_, err = pb.NewMaintenanceClient(conn).Alarm(ctx, request)
	return err
}

// runCommand takes one step. {added} is the id that appeared last.
func (s *side) runCommand(ctx context.Context, st step) (result, error) {
	if st.line == raiseAlarm {
		return result{}, s.raiseAlarm(ctx)
	}
	st.line = strings.ReplaceAll(st.line, "{added}", fmt.Sprintf("%x", s.names.ids[len(s.names.ids)-1]))
	got, err := s.run(ctx, st, "simple")

	switch {
	case strings.HasPrefix(st.line, "alarm "):
		// The text form of protobuf varies its blanks on purpose.
		got.stdout = blanks.ReplaceAllString(got.stdout, " ")
	case strings.HasPrefix(st.line, "member "):
		// Members come in the order of their random ids.
		got.stdout = strings.ReplaceAll(got.stdout, "other=http://{second},default=PEER", "default=PEER,other=http://{second}")
		got.stdout = strings.Join(slices.Sorted(strings.Lines(got.stdout)), "")
	}
	return result{stdout: got.stdout, exit: min(got.exit, 1)}, err
}

// checkStatus expects a healthy store with a leader. etcdctl has no such command to compare with.
func (s *side) checkStatus(ctx context.Context) error {
	got, err := s.run(ctx, step{line: "status"}, "simple")
	if err == nil && (got.exit != 0 || !strings.Contains(got.stdout, "is healthy") || !strings.Contains(got.stdout, " leader  up ")) {
		return fmt.Errorf("sternpost status, sent to %s: %s", s.kind, got)
	}
	return err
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
		var results [3]result
		for i, s := range sides {
			s.ownCommands = i > 0
			if results[i], err = s.runCommand(ctx, st); err != nil {
				return nil, err
			}
		}

		for i := 1; i < len(sides) && st.line != raiseAlarm; i++ {
			name := fmt.Sprintf("sternpost %s, sent to %s", st.line, sides[i].kind)
			all = append(all, compared{name: name, sides: [2]result{results[0], results[i]}, groups: "commands"})
		}
	}
	for _, s := range sides[1:] {
		if err := s.checkStatus(ctx); err != nil {
			return nil, err
		}
	}
	return all, nil
}
