// Measures how long each runbook pauses the writes.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

// measuredFlags are etcd's default timeouts. The others keep its WAL from taking as much space as the data.
var measuredFlags = []string{"--heartbeat-interval=100", "--election-timeout=1000", "--snapshot-count=100", "--max-wals=2"}

func pauses(version servers.Version, megabytes int) []story {
	named := func(runbook string, run func(*trial)) story {
		return story{fmt.Sprintf("%s, %d MB, etcd %s", runbook, megabytes, version.Name), run}
	}
	filled := func(t *trial, size int) cluster {
		c := t.newCluster(version, size)
		c.each(func(n *node) { n.flags = append(n.flags, measuredFlags...) })
		c.each((*node).startEtcd)
		c.fill(megabytes)
		c.each((*node).keepWatchOpen)
		return c
	}
	return []story{
		named("one node", func(t *trial) { pauseInPlace(t, filled(t, 1)) }),
		named("three members and back", func(t *trial) {
			c := filled(t, 3)
			pauseInPlace(t, c)
			pauseOfWayBack(t, c)
		}),
		named("kubeadm", func(t *trial) { pauseUnderKubernetes(t, version, megabytes) }),
		named("from a snapshot", func(t *trial) { pauseOfImport(t, filled(t, 1)[0]) }),
	}
}

func (c cluster) fill(megabytes int) {
	const valueBytes, perTxn = 4000, 125
	c.each((*node).awaitReads)
	for batch := range megabytes * 1_000_000 / valueBytes / perTxn {
		var puts []*pb.RequestOp
		for i := range perTxn {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "/data/%d/%d", i, batch), Value: randomText(valueBytes)}
			puts = append(puts, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		c[0].await("a batch", func(ctx context.Context) error {
			_, err := c[0].kv().Txn(ctx, &pb.TxnRequest{Success: puts})
			return err
		})
	}
	c.each((*node).awaitStored)
	c[0].t.note("etcd's file has %d MB", c[0].status().DbSize/1_000_000)
}

// noteForecast notes what check-migration expects, and how busy the machine is.
func (n *node) noteForecast() {
	said := n.t.command(n.t.sternpost, append([]string{"check-migration"}, n.flags...)...)
	machine := strings.Fields(string(must(os.ReadFile("/proc/loadavg"))))[0]
	n.t.note("estimate %s, load %s", regexp.MustCompile(`pause .*?about (\d+ s)`).FindStringSubmatch(said)[1], machine)
}

func pauseInPlace(t *trial, c cluster) {
	c[0].noteForecast()
	underLoad(t, c, func(c cluster, load *ledger) {
		load.takePause()
		c.migrate()
	})
}

// pauseOfWayBack runs the commands for one member after the other.
func pauseOfWayBack(t *trial, c cluster) {
	c.each(func(n *node) { check(os.RemoveAll(filepath.Join(n.dataDir, "etcd-member"))) })
	load := t.startWriters([]writer{c[0].writeAgain}, 0)
	t.awaitWrites(load)
	c.each(func(n *node) { check(n.cmd.Process.Signal(syscall.SIGTERM)) })
	c.each(func(n *node) { t.until("the stop", n.hasEnded) })
	furthest := c.furthestExport()
	for _, n := range c {
		if file := n.dataDir + ".db"; file != furthest {
			check(os.Remove(file))
		}
	}
	c.each(func(n *node) { n.handBack("--snapshot", furthest, acceptUnacknowledged) })
	check(os.Remove(furthest))
	c.each((*node).startEtcd)
	t.awaitWrites(load)
	load.stop()
	t.note("back to etcd %v", load.takePause())
}

// writeAgain leaves the keys of an earlier ledger alone.
func (n *node) writeAgain(ctx context.Context, key string) (int64, error) {
	return n.writePut(ctx, "again-"+key)
}

func pauseUnderKubernetes(t *trial, version servers.Version, megabytes int) {
	plane := func(number int) *node {
		n := t.controlPlane(version, number)
		n.flags = append(n.flags, measuredFlags...)
		return n
	}
	c := cluster{plane(1)}
	c[0].startEtcd()
	c[0].awaitReads()
	c = c.join(plane(2)).join(plane(3))
	c.fill(megabytes)
	api := t.startApiserver(c[0])
	manager := api.startControllerManager()
	load := t.startWriters([]writer{api.create, api.create, api.create}, apiserverPace)
	before := c[0].history()
	c[0].noteForecast()
	t.awaitWrites(load)
	load.takePause()

	c.migrate()
	c.each((*node).awaitReads)
	t.awaitWrites(load)
	t.note("longest pause %v; the controller manager kept its lease: %v", load.takePause(), api.renewsLease(manager))
	load.stop()
	t.expectAll(load, "the apiserver", api.list("").revisions())
	c.expectHistory(before)
}

func pauseOfImport(t *trial, n *node) {
	first := t.startWriters([]writer{n.writePut}, 0)
	t.awaitWrites(first)
	first.stop()
	before, file := n.history(), n.dataDir+".db"
	t.command(t.sternpost, "snapshot", "save", file, "--endpoints", n.client)
	n.kill()
	t.command(t.sternpost, "import", "etcd", file, "--data-dir", n.dataDir+".new")
	n.process = t.start("sternpost", t.sternpost, slices.Replace(n.flags, 1, 2, "--data-dir="+n.dataDir+".new")...)
	cluster{n}.expectHistory(before)
	n.put("resumed", "")
	first.record("resumed", 0)
	t.note("longest pause %v", first.takePause())
}

func randomText(length int) []byte {
	var text []byte
	for len(text) < length {
		text = append(text, rand.Text()...)
	}
	return text[:length]
}
