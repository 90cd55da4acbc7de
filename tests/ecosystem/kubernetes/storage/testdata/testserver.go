// Package testserver replaces the package of that name in k8s.io/apiserver, and gives each test a Sternpost instead of an etcd.
package testserver

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// T is the part of a test or a benchmark that RunEtcd uses.
type T interface {
	Cleanup(func())
	Errorf(format string, args ...any)
	Fatal(args ...any)
}

// RunEtcd serves a new store until the test ends. Of etcd's settings it passes on the two that the tests change.
func RunEtcd(t T, changes ...func(*embed.Config)) *kubernetes.Client {
	settings := embed.NewConfig()
	for _, change := range changes {
		change(settings)
	}
	socket := serve(t,
		fmt.Sprintf("--quota-backend-bytes=%d", settings.QuotaBackendBytes),
		fmt.Sprintf("--watch-progress-notify-interval=%s", settings.WatchProgressNotifyInterval))

	client, err := kubernetes.New(clientv3.Config{Endpoints: []string{"unix://" + socket}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })

	// The server listens before it has opened its store. The client repeats a read until then.
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := client.KV.Get(ctx, "ready"); err != nil {
		t.Fatal(err)
	}

	// The tests count their requests through these two wrappers.
	lists := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.Kubernetes = lists
	client.KV = storagetesting.NewKVRecorder(client.KV, lists)
	return client
}

// serve starts a server, and returns the path of its socket once it listens. A server that has failed fails the test.
func serve(t T, flags ...string) string {
	// A test's own temporary directory has the test's name, and can be too long for a socket.
	dir, err := os.MkdirTemp("", "storage")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })

	socket := filepath.Join(dir, "socket")
	flags = append(flags, "--data-dir="+filepath.Join(dir, "data"), "--listen-client-urls=unix://"+socket, "--ballast-bytes=0")
	var log bytes.Buffer
	server := exec.Command(os.Getenv("STERNPOST_BINARY"), flags...)
	server.Stderr = &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.Process.Signal(syscall.SIGTERM)
		if err := server.Wait(); err != nil {
			t.Errorf("the server has ended with %v:\n%s", err, &log)
		}
	})

	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if connection, err := net.Dial("unix", socket); err == nil {
			connection.Close()
			return socket
		}
	}
	t.Fatal("the server does not listen after a minute")
	return ""
}
