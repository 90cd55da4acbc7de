// The checks of the replica's own comparison of hashes.
package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"path/filepath"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// plantWrongValue changes the first put in the files of all members, because the replica may follow any.
func (t *trial) plantWrongValue() {
	for _, member := range t.members {
		// etcd commits its file before it hashes it.
		ask(t, member.Hash, &pb.HashRequest{})
	}
	kill(t.members...)
	for _, member := range t.members {
		db := must(bbolt.Open(filepath.Join(member.DataDir, "member/snap/db"), 0o600, nil))
		check(db.Update(func(tx *bbolt.Tx) error {
			keys := tx.Bucket([]byte("key"))
			revision, row := keys.Cursor().First()
			holds(bytes.Contains(row, []byte("right value")), "etcd's first row is %q", row)
			return keys.Put(revision, bytes.Replace(row, []byte("right"), []byte("wrong"), 1))
		}))
		check(db.Close())
	}
	t.restart(t.members...)
}

func findsWrongValue(t *trial) {
	t.start()
	t.put("planted", "right value", 0)
	t.compareStores()
	t.expectMetric("sternpost_replica_hashes_differ 0")

	t.plantWrongValue()

	status := t.awaitStatus("following", "--compare-hashes")
	holds(status.Replica.Hashes == "different" && status.hasFailed, "status --compare-hashes: %+v", status)
	holds(t.awaitStatus("following").hasFailed, "a later status succeeds")
	t.expectMetric("sternpost_replica_hashes_differ 1")
}

// The store is above the size that the replica has etcd hash unasked.
func comparesLargeStoreByCompactions(t *trial) {
	t.start()
	t.put("planted", "right value", 0)
	for n := range 140 {
		t.put(fmt.Sprint("large/", n), string(make([]byte, 1<<20)), 0)
	}
	restartReplica := func() {
		t.revision(t.replica)
		kill(t.replica)
		t.restart(t.replica)
	}
	compactUntil := func(verdict string) {
		t.until("the hashes are "+verdict, func() bool {
			revision := t.put("changed", "", 0)
			t.compact(revision)
			t.until("the replica compacts", func() bool {
				_, err := t.replica.Range(t.ctx, &pb.RangeRequest{Key: []byte("changed"), Revision: revision - 1})
				return err != nil
			})
			return t.awaitStatus("following").Replica.Hashes == verdict
		})
	}

	restartReplica()
	t.until("the replica declines a hash", func() bool { return t.countInLog("a hash would pause") > 0 })
	before := t.hashCounts()
	compactUntil("equal")
	holds(t.hashCounts() == before, "etcd has computed a hash: %s, after %s", t.hashCounts(), before)
	t.expectNoAlarm()

	t.plantWrongValue()
	restartReplica()
	compactUntil("different")
	t.expectMetric("sternpost_replica_hashes_differ 1")
}

// hashCounts are the members' metrics of the hashes that they have computed.
func (t *trial) hashCounts() (lines string) {
	for _, member := range t.members {
		answer := must(http.Get("http://" + member.Endpoint + "/metrics"))
		page := must(io.ReadAll(answer.Body))
		check(answer.Body.Close())
		_, rest, isFound := bytes.Cut(page, []byte("\netcd_mvcc_hash_rev_duration_seconds_count"))
		holds(isFound, "etcd does not count its hashes")
		count, _, _ := bytes.Cut(rest, []byte("\n"))
		lines += string(count)
	}
	return lines
}
