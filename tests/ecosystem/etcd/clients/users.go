// This file holds the scenarios with users, roles and tokens. Each one starts a server of its own.
package main

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"sternpost/tests/ecosystem/etcd/servers"
)

func (t *test) scratch() string {
	dir := reply(servers.Scratch()).of(t)
	t.cleanups = append(t.cleanups, func() { _ = os.RemoveAll(dir) })
	return dir
}

func (t *test) file(content []byte) string {
	path := filepath.Join(t.scratch(), "file")
	t.must(os.WriteFile(path, content, 0o600), "write")
	return path
}

func (t *test) useServer(server *servers.Server, err error) {
	t.must(err, "start")
	t.server = server
	t.cleanups = append(t.cleanups, func() { _ = server.Kill() })
}

// ownServer replaces the shared server and client.
func (t *test) ownServer(flags ...string) {
	t.useServer(servers.Start(t.ctx, t.server.Kind, t.scratch(), append(flags, "--bcrypt-cost=4")...))
	t.client = t.login("")
}

func (t *test) connectWith(config clientv3.Config) *clientv3.Client {
	config.Endpoints, config.Context, config.Logger = []string{t.server.Endpoint}, t.ctx, zap.NewNop()
	client := reply(clientv3.New(config)).of(t)
	t.cleanups = append(t.cleanups, func() { _ = client.Close() })
	return client
}

// login connects as a user, whose password is the name. The empty name is nobody.
func (t *test) login(user string) *clientv3.Client {
	return t.connectWith(clientv3.Config{Username: user, Password: user})
}

// addUser adds a user, and a role of the same name that may read and write the keys that begin with the name.
func (t *test) addUser(name string) {
	reply(t.client.UserAdd(t.ctx, name, name)).of(t)
	reply(t.client.RoleAdd(t.ctx, name)).of(t)
	reply(t.client.RoleGrantPermission(t.ctx, name, name, clientv3.GetPrefixRangeEnd(name), clientv3.PermissionType(clientv3.PermReadWrite))).of(t)
	reply(t.client.UserGrantRole(t.ctx, name, name)).of(t)
}

// enable adds root and ann, turns authentication on and makes root the scenario's client.
func (t *test) enable() {
	t.addUser("root")
	t.addUser("ann")
	reply(t.client.AuthEnable(t.ctx)).of(t)
	t.client = t.login("root")
}

// byKind returns the expectation for this server where docs/reference/etcd-compatibility.md has a row.
func byKind[T any](t *test, etcd, sternpost T) T {
	if t.server.Kind == servers.Etcd {
		return etcd
	}
	return sternpost
}

func (t *test) jwtFlag(ttl string) string {
	return "--auth-token=jwt,sign-method=HS256,ttl=" + ttl + ",priv-key=" + t.file([]byte("secret"))
}

func simpleTokens(t *test) { loginsRenew(t, "--auth-token=simple") }
func jwtTokens(t *test)    { loginsRenew(t, t.jwtFlag("5m")) }

// loginsRenew checks that the client logs in again by itself whenever its token has become useless.
func loginsRenew(t *test, flag string) {
	t.ownServer(flag)
	nobody, early := t.client, t.login("ann")
	t.enable()
	t.is(reply(nobody.Get(t.ctx, "ann")).err, rpctypes.ErrUserEmpty, "no token")
	t.is(reply(nobody.Authenticate(t.ctx, "ann", "wrong")).err, rpctypes.ErrAuthFailed, "a wrong password")
	ann := t.login("ann")
	works := func(client *clientv3.Client) {
		lease := reply(client.Grant(t.ctx, 600)).of(t).ID
		reply(client.Put(t.ctx, "ann", "1", clientv3.WithLease(lease))).of(t)
		reply(client.KeepAliveOnce(t.ctx, lease)).of(t)
		t.is(reply(client.Put(t.ctx, "other", "1")).err, rpctypes.ErrPermissionDenied, "a foreign key")
	}
	works(early)
	works(ann)
	t.addUser("bob")
	works(ann)
	reply(t.client.UserChangePassword(t.ctx, "ann", "ann")).of(t)
	works(ann)
	t.must(t.server.Kill(), "kill")
	t.must(t.server.Run(t.ctx), "restart")
	works(ann)
	reply(t.client.UserRevokeRole(t.ctx, "ann", "ann")).of(t)
	t.is(reply(ann.Get(t.ctx, "ann")).err, rpctypes.ErrPermissionDenied, "a revoked role")
	reply(t.client.AuthDisable(t.ctx)).of(t)
	reply(ann.Put(t.ctx, "other", "1")).of(t)
}

// rawWatch watches a key with one token, which no library renews.
func (t *test) rawWatch(user, key string) (pb.Watch_WatchClient, context.Context) {
	conn, ctx := reply(t.server.Dial()).of(t), t.ctx
	t.cleanups = append(t.cleanups, func() { _ = conn.Close() })
	if user != "" {
		login := reply(pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: user})).of(t)
		ctx = metadata.AppendToOutgoingContext(ctx, "token", login.Token)
	}
	stream := reply(pb.NewWatchClient(conn).Watch(ctx)).of(t)
	created := t.createWatch(stream, key)
	t.ok(created.Created && !created.Canceled, "watch of %q: %v", user, created)
	return stream, ctx
}

func (t *test) createWatch(stream pb.Watch_WatchClient, key string) *pb.WatchResponse {
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
	t.must(stream.Send(&pb.WatchRequest{RequestUnion: create}), "create")
	return reply(stream.Recv()).of(t)
}

// delivers puts the key and checks that the watch gets the event, or else that its stream ends with a reason.
func (t *test) delivers(stream pb.Watch_WatchClient, key string, want bool) {
	reply(t.client.Put(t.ctx, key, "1")).of(t)
	got, err := stream.Recv()
	isRevoked := status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), "no longer permitted: etcdserver: ")
	t.ok((len(got.GetEvents()) == 1) == want && isRevoked != want, "watch of %s: want an event: %v, got %v, %v", key, want, got, err)
}

func tokenExpiry(t *test) {
	for _, flag := range []string{"--auth-token-ttl=3", t.jwtFlag("4s")} {
		t.ownServer(flag)
		t.enable()
		ann := t.login("ann")
		stream, ctx := t.rawWatch("ann", "ann")
		conn := reply(t.server.Dial()).of(t)
		defer conn.Close()
		var err error
		for err == nil {
			time.Sleep(4200 * time.Millisecond) // every use prolongs a simple token
			_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("ann")})
		}
		t.is(err, rpctypes.ErrGRPCInvalidAuthToken, "an expired token")
		t.delivers(stream, "ann", true)
		t.addUser("bob")
		t.delivers(stream, "ann", true)
		refused := t.createWatch(stream, "ann")
		t.ok(refused.CancelReason == rpctypes.ErrGRPCInvalidAuthToken.Error(), "a new watch with an expired token: %v", refused)
		reply(ann.Get(t.ctx, "ann")).of(t)
	}
}

func revokedWatches(t *test) {
	for _, flag := range []string{"--auth-token=simple", t.jwtFlag("5m")} {
		t.ownServer(flag)
		anonymous, _ := t.rawWatch("", "anonymous")
		t.enable()
		t.delivers(anonymous, "anonymous", byKind(t, true, false))
		bystander, _ := t.rawWatch("ann", "ann")
		for name, revoke := range map[string]func(string) error{
			"permission": func(name string) error {
				return reply(t.client.RoleRevokePermission(t.ctx, name, name, clientv3.GetPrefixRangeEnd(name))).err
			},
			"grant":    func(name string) error { return reply(t.client.UserRevokeRole(t.ctx, name, name)).err },
			"role":     func(name string) error { return reply(t.client.RoleDelete(t.ctx, name)).err },
			"user":     func(name string) error { return reply(t.client.UserDelete(t.ctx, name)).err },
			"password": func(name string) error { return reply(t.client.UserChangePassword(t.ctx, name, "new")).err },
		} {
			t.addUser(name)
			stream, _ := t.rawWatch(name, name)
			t.delivers(stream, name, true)
			t.must(revoke(name), "revoke the %s", name)
			t.delivers(stream, name, byKind(t, true, false))
			t.delivers(bystander, "ann", true)
		}
		reply(t.client.AuthDisable(t.ctx)).of(t)
		t.delivers(bystander, "ann", true)
	}
}

func stricterRights(t *test) {
	t.ownServer()
	t.enable()
	reply(t.client.RoleGrantPermission(t.ctx, "ann", "inbox", "", clientv3.PermissionType(clientv3.PermWrite))).of(t)
	ann := t.login("ann")
	reply(ann.Put(t.ctx, "inbox", "1")).of(t)
	keep := clientv3.OpPut("inbox", "", clientv3.WithIgnoreValue())
	for _, op := range []clientv3.Op{keep, clientv3.OpTxn(nil, nil, []clientv3.Op{keep})} {
		t.is(reply(ann.Do(t.ctx, op)).err, byKind(t, nil, rpctypes.ErrPermissionDenied), "ignore_value without READ")
	}
	t.is(reply(ann.Get(t.ctx, "ann", clientv3.WithRange("a"))).err, nil, "an empty range from an own key")
	t.is(reply(ann.Get(t.ctx, "other", clientv3.WithRange("ann1"))).err, rpctypes.ErrPermissionDenied, "an empty range from a foreign key")
}

func memberSettings(t *test) {
	t.ownServer()
	member := func() *pb.Member { return reply(t.client.MemberList(t.ctx)).of(t).Members[0] }
	downgrading := func() bool { return reply(t.client.Status(t.ctx, t.server.Endpoint)).of(t).DowngradeInfo.GetEnabled() }
	before, url := member(), "http://"+reply(servers.FreePort()).of(t)
	reply(t.client.MemberUpdate(t.ctx, before.ID, []string{url})).of(t)
	t.ok(strings.Join(member().PeerURLs, ",") == url, "peer URLs after an update")
	reply(t.client.Downgrade(t.ctx, clientv3.DowngradeEnable, "3.6")).of(t)
	t.ok(downgrading(), "the status shows no downgrade")
	t.must(t.server.Stop(), "stop")
	t.must(t.server.Run(t.ctx), "restart")
	t.ok(member().PeerURLs[0] == url, "peer URLs after a restart")
	t.ok(downgrading() == byKind(t, true, false), "downgrade after a restart")

	// This comes last: etcd then has no quorum, and calls the new member's port.
	peer := reply(net.Listen("tcp", "127.0.0.1:0")).of(t)
	t.cleanups = slices.Insert(t.cleanups, 0, func() { _ = peer.Close() })
	_, err := t.client.MemberAdd(t.ctx, []string{"https://" + peer.Addr().String()})
	t.ok(status.Code(err) == byKind(t, codes.OK, codes.Unimplemented), "a member added to a single node: %v", err)
}
