// Kills the take-over and the way back before each call that changes a directory, with strace.
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// tookOver is in the log after the last step.
const tookOver = "migrated the data directory"

// steps are the calls before which the program is killed. Each step of the take-over ends with one of them. strace counts
// each call by itself, and ignores a name with ? that the machine lacks.
var steps = []string{"?rename,?renameat", "renameat2", "?mkdir,mkdirat", "?rmdir,unlinkat"}

func kills(version servers.Version) []story {
	var stories []story
	// The take-over removes no folder.
	for _, calls := range slices.Concat(steps[:3], []string{"fdatasync"}) {
		stories = append(stories, story{"one node, killed at " + calls, func(t *trial) { killTakeOver(t, version, 1, 0, calls) }})
	}
	for _, calls := range steps {
		stories = append(stories, story{"the way back, killed at " + calls, func(t *trial) { killHandBack(t, version, calls) }})
	}
	for _, calls := range steps[:3] {
		stories = append(stories, story{"the supplier, killed at " + calls, func(t *trial) { killTakeOver(t, version, 3, 0, calls) }})
	}
	for _, calls := range steps[:2] {
		stories = append(stories, story{"a member that copies, killed at " + calls, func(t *trial) { killTakeOver(t, version, 3, 2, calls) }})
	}
	return stories
}

// startDoomed starts Sternpost, to be killed before the nth of these calls in one thread.
func (n *node) startDoomed(calls string, nth int, args ...string) {
	trace := []string{"-f", "-qq", "-o", os.DevNull, "-e", "trace=" + calls, "-e", fmt.Sprintf("inject=%s:signal=KILL:when=%d", calls, nth)}
	n.process = n.t.start(fmt.Sprintf("sternpost %s until call %d", n.name, nth), "strace", slices.Concat(trace, []string{n.t.sternpost}, args)...)
}

// keep copies the stopped directory. The result puts that copy back.
func (n *node) keep() func() {
	n.t.command("cp", "-a", "--sparse=always", n.dataDir, n.dataDir+".kept")
	return func() {
		check(os.RemoveAll(n.dataDir))
		n.t.command("cp", "-a", n.dataDir+".kept", n.dataDir)
	}
}

// expectGuard fails if etcd would start empty.
func (n *node) expectGuard() {
	_, err := os.Stat(filepath.Join(n.dataDir, "member/snap"))
	n.t.holds(err == nil, "etcd would start empty: %v", err)
}

// killTakeOver kills one member of a cluster at each step. The first member is furthest.
func killTakeOver(t *trial, version servers.Version, size, victim int, calls string) {
	c := t.startEtcds(version, size).leaderFirst()
	for i := size - 1; i >= 0; i-- {
		if i > 0 || size == 1 {
			c[0].put("stopped", fmt.Sprint(i))
		}
		if i > 0 {
			c[i].kill()
		}
		if i == 1 {
			// The leader logs this write without a majority, which makes it the supplier.
			c[0].writeWithoutMajority()
		}
	}
	c[0].kill()
	var resets []func()
	c.each(func(n *node) { resets = append(resets, n.keep()) })
	doomed := c[victim]
	for nth := 1; ; nth++ {
		for i, n := range c {
			resets[i]()
			if n != doomed {
				n.startSternpost()
			}
		}
		doomed.startDoomed(calls, nth, append(doomed.flags, "--adopt-etcd-data")...)
		t.until("the kill or the take-over", func() bool { return doomed.hasEnded() || strings.Contains(doomed.log(), tookOver) })
		if strings.Contains(doomed.log(), tookOver) {
			t.holds(nth > 1, "nothing was killed")
			t.note("%d kills", nth-1)
			return
		}
		t.holds(!doomed.cmd.ProcessState.Exited(), "it ended by itself")
		doomed.expectGuard()
		if size == 1 && doomed.isEtcds() {
			// The old image is still the way back, and the next take-over must not use what the last one has left.
			doomed.startEtcd()
			doomed.put("again", "etcd")
			doomed.terminate()
			doomed.startSternpost()
			doomed.expect("again", "etcd")
		} else {
			doomed.startSternpost()
		}
		c.each(func(n *node) { n.expect("stopped", fmt.Sprint(min(size-1, 1))) })
		c.expectHistory(c[0].history())
		must(os.Stat(filepath.Join(doomed.dataDir, "etcd-member/snap/db")))
		c.each((*node).kill)
	}
}

// writeWithoutMajority returns when the write has failed.
func (n *node) writeWithoutMajority() {
	ctx, cancel := context.WithTimeout(n.t.ctx, time.Second)
	defer cancel()
	_, err := n.writePut(ctx, "unconfirmed")
	n.t.holds(err != nil, "a write without a majority was acknowledged")
}

func killHandBack(t *trial, version servers.Version, calls string) {
	n := t.newCluster(version, 1)[0]
	n.flags = append(n.flags, "--ballast-bytes=0")
	n.startSternpost()
	n.flags = n.flags[:len(n.flags)-1]
	n.put("colour", "red")
	n.stop(syscall.SIGKILL)
	reset := n.keep()
	for nth := 1; ; nth++ {
		reset()
		n.startDoomed(calls, nth, "hand-back", "--data-dir", n.dataDir, "--name", n.name, "--initial-advertise-peer-urls", n.peerURL)
		t.until("the end of the command", n.hasEnded)
		wasKilled := !n.cmd.ProcessState.Exited()
		t.holds(wasKilled || n.cmd.ProcessState.Success(), "the command failed")
		n.expectGuard()
		if !n.isEtcds() {
			n.handBack()
		}
		n.startEtcd()
		n.expect("colour", "red")
		n.kill()
		if !wasKilled {
			t.holds(nth > 1, "nothing was killed")
			t.note("%d kills", nth-1)
			return
		}
	}
}
