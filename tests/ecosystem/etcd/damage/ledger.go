// The writes that a server has acknowledged, and the answers that must show them.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	keyCount = 150
	leaseTTL = 1_000_000
)

var leases = []int64{7, 8, 9}

// ledger has one event for each revision from 2 on.
type ledger []*mvccpb.Event

func (l ledger) revision() int64 { return int64(len(l)) + 1 }

func (l ledger) keys() map[string]*mvccpb.KeyValue {
	keys := map[string]*mvccpb.KeyValue{}
	for _, event := range l {
		keys[string(event.Kv.Key)] = event.Kv
		if event.Type == mvccpb.Event_DELETE {
			delete(keys, string(event.Kv.Key))
		}
	}
	return keys
}

func key(number int) []byte { return fmt.Appendf(nil, "/registry/things/%03d", number) }

// value has the sizes of tests/manual/library/damage.
func value(random *rand.Rand) []byte {
	draw := func(length int) []byte {
		drawn := make([]byte, length)
		for at := range drawn {
			drawn[at] = byte(random.Uint32())
		}
		return drawn
	}
	switch kind := random.IntN(40); {
	case kind < 1:
		return draw(9000)
	case kind < 4:
		return bytes.Repeat(draw(8), 300)
	case kind < 16:
		return draw(200)
	default:
		return draw(20)
	}
}

// write puts or deletes one key on an intact server.
func (l *ledger) write(ctx context.Context, client pb.KVClient, random *rand.Rand) {
	kv := &mvccpb.KeyValue{Key: key(random.IntN(keyCount)), ModRevision: l.revision() + 1}
	event := &mvccpb.Event{Kv: kv}
	old := l.keys()[string(kv.Key)]

	var header *pb.ResponseHeader
	if kind := random.IntN(10); kind == 0 && old != nil {
		event.Type = mvccpb.Event_DELETE
		reply, err := client.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: kv.Key})
		must(err)
		header = reply.Header
	} else {
		kv.Value, kv.CreateRevision, kv.Version = value(random), kv.ModRevision, 1
		if old != nil {
			kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
		}
		if kind < 4 {
			kv.Lease = leases[random.IntN(len(leases))]
		}
		reply, err := client.Put(ctx, &pb.PutRequest{Key: kv.Key, Value: kv.Value, Lease: kv.Lease})
		must(err)
		header = reply.Header
	}

	if header.Revision != kv.ModRevision {
		must(fmt.Errorf("write %d has revision %d", kv.ModRevision, header.Revision))
	}
	*l = append(*l, event)
}

// findings are the first of each kind in a trial.
type findings struct {
	wrong        string // about the present state
	wrongHistory string
	err          error
	timedOut     bool
}

// ask makes one request, unless an earlier one timed out. The request returns whether its answer is right.
func (f *findings) ask(wrong *string, what string, request func(context.Context) (bool, error)) {
	if f.timedOut {
		return
	}
	deadline := time.Now().Add(*patience)
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()

	isRight, err := request(ctx)
	if err != nil {
		f.timedOut = !time.Now().Before(deadline)
		f.fail(fmt.Errorf("%s: %w", what, err))
	} else if !isRight && *wrong == "" {
		*wrong = what
	}
}

func (f *findings) fail(err error) {
	if f.err == nil {
		f.err = err
	}
}

func sameKeys(a, b []*mvccpb.KeyValue) bool {
	return slices.EqualFunc(a, b, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) })
}

// check gets every key, present or not, lists keys and leases, writes once, and watches from the first revision.
func (l ledger) check(conn *grpc.ClientConn) (f findings) {
	client := pb.NewKVClient(conn)
	read := func(what string, request *pb.RangeRequest, right []*mvccpb.KeyValue) {
		f.ask(&f.wrong, what, func(ctx context.Context) (bool, error) {
			reply, err := client.Range(ctx, request)
			isRight := sameKeys(reply.GetKvs(), right) && reply.GetCount() == int64(len(right))
			return isRight && reply.GetHeader().GetRevision() == l.revision(), err
		})
	}

	keys := l.keys()
	for number := range keyCount {
		var right []*mvccpb.KeyValue
		if kv := keys[string(key(number))]; kv != nil {
			right = append(right, kv)
		}
		read("get "+string(key(number)), &pb.RangeRequest{Key: key(number)}, right)
	}
	list := slices.SortedFunc(maps.Values(keys), func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	read("list", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, list)
	checkLeases(&f, pb.NewLeaseClient(conn), list)

	f.ask(&f.wrong, "put", func(ctx context.Context) (bool, error) {
		next := l.revision() + 1
		kv := &mvccpb.KeyValue{Key: key(keyCount), CreateRevision: next, ModRevision: next, Version: 1}
		reply, err := client.Put(ctx, &pb.PutRequest{Key: kv.Key})
		if err == nil {
			// Its event ends the watch, even if the events before it are lost.
			l = append(slices.Clip(l), &mvccpb.Event{Kv: kv})
		}
		return reply.GetHeader().GetRevision() == next, err
	})
	f.ask(&f.wrongHistory, "watch", func(ctx context.Context) (bool, error) { return l.watch(ctx, conn) })

	f.ask(&f.wrong, "alarms", func(ctx context.Context) (bool, error) {
		reply, err := pb.NewMaintenanceClient(conn).Alarm(ctx, &pb.AlarmRequest{})
		if len(reply.GetAlarms()) > 0 {
			err = errors.New(reply.Alarms[0].Alarm.String())
		}
		return true, err
	})
	return f
}

func checkLeases(f *findings, client pb.LeaseClient, list []*mvccpb.KeyValue) {
	f.ask(&f.wrong, "list of leases", func(ctx context.Context) (bool, error) {
		reply, err := client.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
		var ids []int64
		for _, lease := range reply.GetLeases() {
			ids = append(ids, lease.ID)
		}
		slices.Sort(ids)
		return slices.Equal(ids, leases), err
	})

	for _, id := range leases {
		var right [][]byte
		for _, kv := range list {
			if kv.Lease == id {
				right = append(right, kv.Key)
			}
		}
		f.ask(&f.wrong, fmt.Sprint("lease ", id), func(ctx context.Context) (bool, error) {
			reply, err := client.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
			slices.SortFunc(reply.GetKeys(), bytes.Compare)
			return reply.GetGrantedTTL() == leaseTTL && slices.EqualFunc(reply.GetKeys(), right, bytes.Equal), err
		})
	}
}

func (l ledger) watch(ctx context.Context, conn *grpc.ClientConn) (bool, error) {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return false, err
	}
	create := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 1}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return false, err
	}

	for due := l; len(due) > 0; {
		reply, err := stream.Recv()
		if err != nil {
			return false, err
		}
		for _, event := range reply.Events[:min(len(reply.Events), len(due))] {
			if !proto.Equal(event, due[0]) {
				return false, nil
			}
			due = due[1:]
		}
		if reply.Canceled {
			return false, fmt.Errorf("cancelled: %s", reply.CancelReason)
		}
	}
	return true, nil
}
