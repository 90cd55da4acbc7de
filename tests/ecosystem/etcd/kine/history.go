// Writes a history as an apiserver would, and reads back what a client can see of it.
package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	prefix     = "/registry/"
	compactKey = "compact_rev_key"
	lastKey    = prefix + "last"
)

type writer struct {
	ctx    context.Context
	client *clientv3.Client
	random *rand.Rand
	// modified has the revision of each living key.
	modified       map[string]int64
	revision       int64
	compactVersion int64
}

func (w *writer) commit(txn clientv3.Txn) {
	reply := value(txn.Commit())
	if !reply.Succeeded {
		must(errors.New("the condition of a write failed"))
	}
	w.revision = reply.Header.Revision
}

func (w *writer) unchanged(key string) clientv3.Txn {
	return w.client.Txn(w.ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", w.modified[key]))
}

func (w *writer) put(key string, size int, options ...clientv3.OpOption) {
	content := make([]byte, size)
	for i := range content {
		content[i] = byte(w.random.Uint32())
	}
	w.commit(w.unchanged(key).Then(clientv3.OpPut(key, string(content), options...)).Else(clientv3.OpGet(key)))
	w.modified[key] = w.revision
}

// recordCompaction is the transaction of the apiserver's compactor.
func (w *writer) recordCompaction() {
	known := clientv3.Compare(clientv3.Version(compactKey), "=", w.compactVersion)
	put := clientv3.OpPut(compactKey, strconv.FormatInt(w.revision, 10))
	w.commit(w.client.Txn(w.ctx).If(known).Then(put).Else(clientv3.OpGet(compactKey)))
	w.compactVersion++
}

func (w *writer) churn(writes int) {
	for step := range writes {
		key := fmt.Sprintf("%spods/a '\t\\|%d", prefix, w.random.IntN(40))
		switch choice := w.random.IntN(10); {
		case step%50 == 0:
			w.recordCompaction()
		case choice < 2 && w.modified[key] != 0:
			w.commit(w.unchanged(key).Then(clientv3.OpDelete(key)).Else(clientv3.OpGet(key)))
			delete(w.modified, key)
		case choice < 5:
			lease := value(w.client.Grant(w.ctx, 3600+w.random.Int64N(3)))
			w.put(key, w.random.IntN(100), clientv3.WithLease(lease.ID))
		default:
			w.put(key, w.random.IntN(3000))
		}
	}
}

// describe leaves out the version, which kine has for one key only.
func describe(kv *mvccpb.KeyValue) string {
	return fmt.Sprintf("%q create %d mod %d lease %d %x", kv.Key, kv.CreateRevision, kv.ModRevision, kv.Lease, kv.Value)
}

// observe returns named lists of lines, which must be the same for kine and for the import.
func observe(ctx context.Context, client *clientv3.Client, compacted, newest int64) map[string][]string {
	seen := map[string][]string{}
	for name, revision := range map[string]int64{"newest": 0, "compacted": compacted, "older": (compacted + newest) / 2} {
		list := value(client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(revision)))
		name = "keys at the " + name + " revision"
		for _, kv := range list.Kvs {
			seen[name] = append(seen[name], describe(kv))
		}
	}
	record := value(client.Get(ctx, compactKey))
	seen["revision"] = []string{fmt.Sprint(record.Header.Revision)}
	for _, kv := range record.Kvs {
		seen[compactKey] = []string{describe(kv), fmt.Sprint(kv.Version)}
	}
	if _, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(compacted-1)); errors.Is(err, rpctypes.ErrCompacted) {
		seen["a read below the compaction"] = []string{"refused"}
	}
	seen["events"] = events(ctx, client, compacted+1, newest, prefix, clientv3.WithPrefix())
	seen["events of "+compactKey] = events(ctx, client, compacted+1, record.Kvs[0].ModRevision, compactKey)
	return seen
}

func events(ctx context.Context, client *clientv3.Client, from, to int64, key string, options ...clientv3.OpOption) (lines []string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for reply := range client.Watch(ctx, key, append(options, clientv3.WithRev(from))...) {
		must(reply.Err())
		for _, event := range reply.Events {
			if event.Type == mvccpb.DELETE {
				// kine adds fields to a deletion that etcd leaves empty.
				lines = append(lines, fmt.Sprintf("%q deleted at %d", event.Kv.Key, event.Kv.ModRevision))
			} else {
				lines = append(lines, describe(event.Kv))
			}
			if event.Kv.ModRevision >= to {
				return lines
			}
		}
	}
	must(fmt.Errorf("the watch of %s ended before revision %d", key, to))
	return nil
}
