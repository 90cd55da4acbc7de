// Clusters of three members, of either kind.
package servers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Members are the servers of one cluster.
type Members []*Server

// StartMembers founds a cluster of three below dir, with the same flags for both kinds. The leader comes first.
func StartMembers(ctx context.Context, kind Kind, dir string, flags ...string) (Members, error) {
	binary, err := Binary(kind)
	if err != nil {
		return nil, err
	}
	return StartMembersBinary(ctx, kind, binary, dir, flags...)
}

// StartMembersBinary is StartMembers with a program of a version of its own.
func StartMembersBinary(ctx context.Context, kind Kind, binary, dir string, flags ...string) (Members, error) {
	var named []string
	for _, name := range []string{"a", "b", "c"} {
		peer, err := FreePort()
		if err = errors.Join(err, os.MkdirAll(filepath.Join(dir, name), 0o700)); err != nil {
			return nil, err
		}
		named = append(named, name+"=http://"+peer)
	}
	members, errs := make(Members, len(named)), make([]error, len(named))
	var group sync.WaitGroup
	for i, pair := range named {
		name, url, _ := strings.Cut(pair, "=")
		own := []string{"--name", name, "--listen-peer-urls", url, "--initial-advertise-peer-urls", url,
			"--initial-cluster", strings.Join(named, ",")}
		group.Go(func() {
			members[i], errs[i] = StartBinary(ctx, kind, binary, filepath.Join(dir, name), slices.Concat(own, flags)...)
		})
	}
	group.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return members, members.LeaderFirst(ctx)
}

// StartFollower is Start, or with three set a follower of a cluster. The result has all that is to be killed, that server last.
func StartFollower(ctx context.Context, three bool, kind Kind, dir string, flags ...string) (Members, error) {
	if three {
		return StartMembers(ctx, kind, dir, flags...)
	}
	server, err := Start(ctx, kind, dir, flags...)
	return Members{server}, err
}

// LeaderFirst waits for a leader and moves it to the front.
func (m Members) LeaderFirst(ctx context.Context) error {
	for i := 0; ; i = (i + 1) % len(m) {
		conn, err := m[i].Dial()
		if err != nil {
			return err
		}
		status, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{}, grpc.WaitForReady(true))
		if err = errors.Join(err, conn.Close()); err != nil {
			return fmt.Errorf("the status of %s: %w", m[i].Endpoint, err)
		}
		if status.Leader == status.Header.MemberId {
			m[0], m[i] = m[i], m[0]
			return nil
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// Kill ends all that still run.
func (m Members) Kill() {
	for _, server := range m {
		_ = server.Kill()
	}
}
