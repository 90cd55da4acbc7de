// The store below the apiservers: how they reach it, and what it says of a key when asked directly.
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	clientv3 "go.etcd.io/etcd/client/v3"

	"sternpost/tests/ecosystem/etcd/servers"
)

// link is how an apiserver reaches its store.
type link int

const (
	plain     link = iota // http
	mutual                // https, and both show a certificate
	socket                // a unix socket
	threeURLs             // http, to three members
)

// store is a running Sternpost or etcd, and a client of it.
type store struct {
	server  *servers.Server
	members servers.Members // with threeURLs; server is one of them
	url     string
	client  *clientv3.Client
	flags   []string // that apiservers reach it by
	// With mutual, these are the server's flags for TLS, and what the client shows.
	linkFlags []string
	tls       *tls.Config
}

func startStore(ctx context.Context, kind servers.Kind, dir string, p *pki, o options) (*store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if o.link == threeURLs {
		return startMembers(ctx, kind, dir, o.flags)
	}
	binary, err := servers.Binary(kind)
	if err != nil {
		return nil, err
	}
	if o.memory > 0 {
		if binary, err = withMemoryLimit(binary, dir, o.memory); err != nil {
			return nil, err
		}
	}
	address, err := servers.FreePort()
	if err != nil {
		return nil, err
	}
	url := "http://" + address
	s := &store{}
	switch o.link {
	case mutual:
		url, s.tls = "https://"+address, p.clientConfig("store-client")
		s.linkFlags = []string{"--client-cert-auth", "--trusted-ca-file=" + p.path("ca.crt"),
			"--cert-file=" + p.path("server.crt"), "--key-file=" + p.path("server.key")}
		s.flags = []string{"--etcd-cafile=" + p.path("ca.crt"),
			"--etcd-certfile=" + p.path("store-client.crt"), "--etcd-keyfile=" + p.path("store-client.key")}
	case socket:
		url = "unix://" + filepath.Join(dir, "store.sock")
	}
	s.url, s.flags = url, append(s.flags, "--etcd-servers="+url)
	if o.late != "" {
		relay, err := lagging(ctx, address)
		if err != nil {
			return nil, err
		}
		s.flags = append(s.flags, "--etcd-servers-overrides=/"+o.late+"#"+strings.Replace(url, address, relay, 1))
	}
	if s.server, err = servers.StartURL(ctx, kind, binary, dir, url, s.tls, slices.Concat(o.flags, s.linkFlags)...); err != nil {
		// What did not answer in time may still run.
		s.end()
		return nil, err
	}
	s.client, err = clientv3.New(clientv3.Config{
		Endpoints: []string{url}, TLS: s.tls, DialTimeout: 5 * time.Second, Logger: zap.NewNop(),
	})
	return s, err
}

// withMemoryLimit writes a script that runs the binary with a limit for its heap, and returns its path.
func withMemoryLimit(binary, dir string, bytes int) (string, error) {
	script := filepath.Join(dir, "limited")
	return script, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nulimit -d %d && exec %q \"$@\"\n", bytes>>10, binary), 0o700)
}

func startMembers(ctx context.Context, kind servers.Kind, dir string, flags []string) (*store, error) {
	members, err := servers.StartMembers(ctx, kind, dir, flags...)
	if err != nil {
		return nil, err
	}
	var urls []string
	for _, member := range members {
		urls = append(urls, "http://"+member.Endpoint)
	}
	s := &store{server: members[0], members: members, url: urls[0], flags: []string{"--etcd-servers=" + strings.Join(urls, ",")}}
	s.client, err = clientv3.New(clientv3.Config{Endpoints: urls, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
	return s, err
}

// restart kills the store, or its leader, and starts it again on its data. Without the leader, meanwhile must succeed.
func (s *store) restart(ctx context.Context, meanwhile ...func()) error {
	if s.members != nil {
		if err := s.members.LeaderFirst(ctx); err != nil {
			return err
		}
		s.members[:1].Kill()
		for _, work := range meanwhile {
			work()
		}
		return s.members[0].Run(ctx)
	}
	if err := s.server.Kill(); err != nil {
		return err
	}
	return s.server.Run(ctx)
}

func (s *store) end() {
	if s.client != nil {
		_ = s.client.Close()
	}
	s.members.Kill()
	if s.server.Alive() {
		_ = s.server.Kill()
	}
}

// revision is that of the store now.
func (s *store) revision(ctx context.Context) (int64, error) {
	answer, err := s.client.Get(ctx, "compact_rev_key")
	if err != nil {
		return 0, err
	}
	return answer.Header.Revision, nil
}

// compact does what the apiserver that leads does: it notes the revision under a key that all apiservers watch, guarded by
// the key's version, and compacts.
func (s *store) compact(ctx context.Context, revision int64) error {
	const key = "compact_rev_key"
	now, err := s.client.Get(ctx, key)
	if err != nil {
		return err
	}
	version := int64(0)
	if len(now.Kvs) > 0 {
		version = now.Kvs[0].Version
	}
	answer, err := s.client.Txn(ctx).
		If(clientv3.Compare(clientv3.Version(key), "=", version)).
		Then(clientv3.OpPut(key, strconv.FormatInt(revision, 10))).Commit()
	if err != nil {
		return err
	}
	if !answer.Succeeded {
		return fmt.Errorf("%s is no longer at version %d", key, version)
	}
	_, err = s.client.Compact(ctx, revision)
	return err
}
