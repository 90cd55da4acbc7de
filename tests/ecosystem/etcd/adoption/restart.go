// The restart of the runbooks: SIGTERM to all etcds at once, and SIGKILL a second later.
package main

import (
	"fmt"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

// grace is the time that the runbooks give etcd to stop.
const grace = time.Second

func restarts(versions []servers.Version) []story {
	var stories []story
	for _, version := range versions {
		for _, size := range []int{1, 3} {
			stories = append(stories, story{fmt.Sprintf("the runbooks' restart of %d, etcd %s", size, version.Name), func(t *trial) {
				c := t.startEtcds(version, size)
				c[0].compactSomeChanges()
				underLoad(t, c, func(c cluster, _ *ledger) {
					c.each((*node).keepWatchOpen)
					// Without TLS, 3.4 and 3.5 wait for no stream. The group stops kills them in the middle of their work.
					t.note("%d killed", c.stopWithinGrace())
					c.each((*node).startSternpost)
				})
			}})
		}
	}
	return stories
}

// compactSomeChanges lets the hash cover a compaction, as that of a store in use does.
func (n *node) compactSomeChanges() {
	n.put("replaced", "old")
	n.put("deleted", "old")
	must(n.kv().DeleteRange(n.t.ctx, &pb.DeleteRangeRequest{Key: []byte("deleted")}))
	n.put("replaced", "new")
	must(n.kv().Compact(n.t.ctx, &pb.CompactionRequest{Revision: n.history().revision, Physical: true}))
}

// keepWatchOpen makes etcd's graceful stop as slow as under an apiserver: it waits for the stream to end.
func (n *node) keepWatchOpen() {
	stream := must(pb.NewWatchClient(n.conn).Watch(n.t.ctx))
	create := &pb.WatchCreateRequest{Key: []byte("watched")}
	check(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	must(stream.Recv())
}

// stopWithinGrace returns the number of members that had to be killed.
func (c cluster) stopWithinGrace() (killed int) {
	c.each(func(n *node) { check(n.cmd.Process.Signal(syscall.SIGTERM)) })
	time.Sleep(grace)
	for _, n := range c {
		if !n.hasEnded() {
			killed++
			_ = n.cmd.Process.Kill()
		}
	}
	c.each((*node).kill)
	return killed
}

// migrate is the runbooks' restart.
func (c cluster) migrate() {
	c.stopWithinGrace()
	c.each((*node).startSternpost)
}
