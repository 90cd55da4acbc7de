// One node or three members of either kind, each with a disk and links that an event can impair.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"sternpost/tests/ecosystem/etcd/servers"
)

const secret = "secret"

type member struct {
	*servers.Server
	disk  *disk
	link  link
	admin *clientv3.Client
}

type cluster struct {
	ctx    context.Context
	access access
	dir    string
	// The value of --initial-cluster.
	founders string
	// The leader is the first.
	members []*member

	writers []*writer
	readers []openClient
	holders holders
	// Set for three members without passwords and TLS.
	grpcio *grpcio

	// These are set with TLS.
	authority servers.Identity
	notAfter  time.Time
	tls       *tls.Config
}

func (m *member) start(ctx context.Context) error {
	done := make(chan error)
	m.disk.starts <- func() { done <- m.Run(ctx) }
	return <-done
}

func (m *member) spawn() error {
	done := make(chan error)
	m.disk.starts <- func() { done <- m.Spawn() }
	return <-done
}

// status uses the open connection. The client's own Status opens a new one, which an expired certificate prevents.
func (m *member) status(ctx context.Context) (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(m.admin.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
}

func endpoints(members []*member) []string {
	var all []string
	for _, m := range members {
		all = append(all, m.Endpoint)
	}
	return all
}

func (c *cluster) start(kind servers.Kind, s setup) error {
	size := s.members
	if err := c.prepare(kind, size); err != nil {
		return err
	}
	if err := inParallel(size, func(i int) error { return c.members[i].start(c.ctx) }); err != nil {
		return err
	}

	if s.hasLearner {
		if err := c.addStoppedLearner(kind); err != nil {
			return fmt.Errorf("the learner: %w", err)
		}
	}

	var ordered servers.Members
	for _, m := range c.members {
		ordered = append(ordered, m.Server)
	}
	if err := ordered.LeaderFirst(c.ctx); err != nil {
		return err
	}
	c.members = slices.SortedFunc(slices.Values(c.members), func(a, b *member) int {
		return slices.Index(ordered, a.Server) - slices.Index(ordered, b.Server)
	})

	if err := c.addUsers(); err != nil {
		return err
	}
	return inParallel(size, func(i int) (err error) {
		c.members[i].admin, err = c.connect("root", 0, c.members[i])
		return err
	})
}

func (c *cluster) prepare(kind servers.Kind, size int) error {
	binary, err := servers.Binary(kind)
	if err != nil {
		return err
	}
	if c.dir, err = servers.Scratch(); err != nil {
		return err
	}

	scheme, tlsFlags, err := c.certify(size)
	if err != nil {
		return err
	}

	var relays []net.Listener
	var founders []string
	for i := range size {
		listener, listenErr := net.Listen("tcp", "127.0.0.1:0")
		d, diskErr := newDisk(c.ctx)
		if err := errors.Join(listenErr, diskErr); err != nil {
			return err
		}
		relays = append(relays, listener)
		founders = append(founders, fmt.Sprintf("m%d=%s%s", i, scheme, listener.Addr()))
		c.members = append(c.members, &member{disk: d})
	}

	c.founders = strings.Join(founders, ",")
	for i, m := range c.members {
		name, advertised, _ := strings.Cut(founders[i], "=")
		client, clientErr := servers.FreePort()
		peer, peerErr := servers.FreePort()
		dir := filepath.Join(c.dir, name)
		flags := append([]string{"--bcrypt-cost=4"}, tlsFlags...)
		if size > 1 {
			flags = append(flags, "--name", name, "--listen-peer-urls", scheme+peer,
				"--initial-advertise-peer-urls", advertised, "--initial-cluster", c.founders)
		}
		m.Server, err = servers.Prepare(kind, binary, dir, scheme+client, c.tls, flags...)
		if err := errors.Join(err, clientErr, peerErr, os.Mkdir(dir, 0o700)); err != nil {
			return err
		}
		go relay(c.ctx, relays[i], peer, m, c.members)
	}
	return nil
}

// addStoppedLearner adds a learner, and kills it once it has joined.
func (c *cluster) addStoppedLearner(kind servers.Kind) error {
	admin, err := c.connect("", 0, c.members[0])
	peer, peerErr := servers.FreePort()
	client, clientErr := servers.FreePort()
	binary, binaryErr := servers.Binary(kind)
	dir := filepath.Join(c.dir, "learner")
	if err := errors.Join(err, peerErr, clientErr, binaryErr, os.Mkdir(dir, 0o700)); err != nil {
		return err
	}

	// etcd refuses a new member until the others have been connected for 5 s.
	url := "http://" + peer
	err = c.retry(func(ctx context.Context) error {
		_, err := admin.MemberAddAsLearner(ctx, []string{url})
		// An attempt that timed out may have added it.
		if errors.Is(err, rpctypes.ErrPeerURLExist) {
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}

	learner, err := servers.Prepare(kind, binary, dir, "http://"+client, nil,
		"--name", "learner", "--listen-peer-urls", url, "--initial-advertise-peer-urls", url,
		"--initial-cluster", c.founders+",learner="+url, "--initial-cluster-state", "existing")
	if err != nil {
		return err
	}
	// etcd's learner exits if the member that it asks has not applied the addition yet.
	err = c.retry(func(ctx context.Context) error {
		if !learner.Alive() {
			if err := learner.Spawn(); err != nil {
				return err
			}
		}
		list, err := admin.MemberList(ctx)
		if err == nil && !slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return m.IsLearner && len(m.ClientURLs) > 0 }) {
			return fmt.Errorf("it has not joined\n%s", learner.LogTail())
		}
		return err
	})
	if learner.Alive() {
		err = errors.Join(err, learner.Kill())
	}
	return err
}

// addUsers adds root, and the user of the long-lived clients.
func (c *cluster) addUsers() error {
	client, err := c.connect("", 0, c.members[leader])
	if err != nil {
		return err
	}
	for _, name := range []string{"root", "app"} {
		_, userErr := client.UserAdd(c.ctx, name, secret)
		_, roleErr := client.RoleAdd(c.ctx, name)
		_, grantErr := client.UserGrantRole(c.ctx, name, name)
		_, rightErr := client.RoleGrantPermission(c.ctx, name, "/", "0", clientv3.PermissionType(clientv3.PermReadWrite))
		err = errors.Join(err, userErr, roleErr, grantErr, rightErr)
	}
	if c.access == guarded && err == nil {
		_, err = client.AuthEnable(c.ctx)
	}
	return err
}

// connect makes a client that lives as long as the cluster.
func (c *cluster) connect(user string, autoSync time.Duration, members ...*member) (*clientv3.Client, error) {
	config := clientv3.Config{Context: c.ctx, Logger: zap.NewNop(), DialTimeout: 10 * second, AutoSyncInterval: autoSync, TLS: c.tls}
	if user != "" && c.access.hasPassword() {
		config.Username, config.Password = user, secret
	}
	config.Endpoints = endpoints(members)

	client, err := clientv3.New(config)
	if err == nil {
		context.AfterFunc(c.ctx, func() { _ = client.Close() })
	}
	return client, err
}

// retry repeats a call of the judge itself until it succeeds.
func (c *cluster) retry(call func(context.Context) error) (err error) {
	for deadline := time.Now().Add(30 * second); time.Now().Before(deadline); time.Sleep(second / 10) {
		ctx, cancel := context.WithTimeout(c.ctx, 3*second)
		err = call(ctx)
		cancel()
		if err == nil {
			break
		}
	}
	return err
}

func (c *cluster) close() {
	for _, m := range c.members {
		if m.Server != nil && m.Alive() {
			_ = m.Kill()
		}
		close(m.disk.starts)
	}
	_ = os.RemoveAll(c.dir)
}

func inParallel(count int, work func(int) error) error {
	errs := make([]error, count)
	var group sync.WaitGroup
	for i := range count {
		group.Go(func() { errs[i] = work(i) })
	}
	group.Wait()
	return errors.Join(errs...)
}
