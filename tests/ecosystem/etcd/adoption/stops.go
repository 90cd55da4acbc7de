// Three etcds under load become Sternposts, in every order and with every choice of signals.
package main

import (
	"fmt"
	"strings"
	"syscall"

	"sternpost/tests/ecosystem/etcd/servers"
)

// replayed is in the log of a member whose database file lacked writes.
const replayed = "applied the requests that only etcd's write-ahead log had"

// stops names each member by its place at the beginning: 0 is the leader.
func stops(versions []servers.Version) []story {
	signals := map[byte]syscall.Signal{'k': syscall.SIGKILL, 't': syscall.SIGTERM}
	var stories []story
	for _, order := range []string{"012", "021", "102", "120", "201", "210"} {
		for _, ways := range []string{"ttt", "ttk", "tkt", "tkk", "ktt", "ktk", "kkt", "kkk"} {
			version := versions[len(stories)%len(versions)]
			stories = append(stories, story{fmt.Sprintf("order %s, signals %s, etcd %s", order, ways, version.Name), func(t *trial) {
				underLoad(t, t.startEtcds(version, 3), func(c cluster, load *ledger) {
					for step := range 3 {
						c[order[step]-'0'].changeImage(signals[ways[step]])
						if step == 0 {
							t.awaitWrites(load)
						}
					}
				})
			}})
		}
	}
	for _, version := range versions {
		stories = append(stories, story{"all killed at once, etcd " + version.Name, func(t *trial) {
			underLoad(t, t.startEtcds(version, 3), func(c cluster, _ *ledger) {
				c.each(func(n *node) { check(n.cmd.Process.Kill()) })
				c.each(func(n *node) { n.changeImage(syscall.SIGKILL) })
			})
		}})
	}
	return stories
}

// underLoad lets `change` replace the etcds, and expects that nothing is lost.
func underLoad(t *trial, c cluster, change func(cluster, *ledger)) {
	c = c.leaderFirst()
	load := c.startLoad()
	t.awaitWrites(load)
	before := c[0].history()
	members := c[0].members()
	known := c[0].status().Header
	change(c, load)
	c.each((*node).awaitReads)
	t.awaitWrites(load)
	c.expectLedger(load)
	c.expectHistory(before)
	t.holds(c[0].members() == members, "the members were\n%s\nand are\n%s", members, c[0].members())
	now := c[0].status().Header
	// A single node gets a new cluster id.
	t.holds(len(c) == 1 || now.ClusterId == known.ClusterId && now.RaftTerm > known.RaftTerm, "clients knew %v, and get %v", known, now)
	t.note("%d writes, longest pause %v", load.count(), load.takePause())
	for _, n := range c {
		if strings.Contains(n.log(), replayed) {
			t.note("%s applied etcd's log", n.name)
		}
	}
}
