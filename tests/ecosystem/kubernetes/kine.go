// The check `kine`: the store of an apiserver under load moves from a real kine to Sternpost.
package main

import (
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// kine is a third kind of store. It runs only in this check.
const kine servers.Kind = "kine"

func fromKine(t *test) {
	t.part("from SQLite", func(p *part) {
		p.moveFromKine("sqlite://" + filepath.Join(t.world.dir, "state.db") + "?_journal_mode=WAL&_busy_timeout=30000&_txlock=immediate")
	})
	t.part("from PostgreSQL", func(p *part) {
		url, stop := p.postgres()
		defer stop()
		p.moveFromKine(url)
	})
}

func (p *part) moveFromKine(database string) {
	program, err := servers.Binary(kine)
	p.must(err, "kine; tests/ecosystem/etcd/kine/run kubernetes builds it")
	c, err := p.t.world.cluster(p.ctx, options{kind: servers.Sternpost})
	p.must(err, "an address for the store")
	defer c.end()
	p.must(c.store.server.Kill(), "the end of the empty store")
	address := c.store.server.Endpoint
	killKine := p.background(exec.Command(program, "--endpoint", database, "--listen-address", address, "--metrics-bind-address", "0"),
		filepath.Join(c.dir, "kine.log"), address, syscall.SIGKILL)
	defer killKine()

	server, err := c.serve(p.ctx, "on-kine", rarely)
	p.must(err, "the apiserver")
	p.create(server.admin, "/api/v1/namespaces", object{"metadata": object{"name": p.t.namespace}})
	path := p.t.configMaps()
	others, _ := p.listed(server.admin, "/apis/rbac.authorization.k8s.io/v1/clusterroles")
	f, ended := p.follow(server.admin, path, lastName)
	writes := p.load(path, 4, 50, 0, server.admin)
	writes.goesOn(p, betweenKills)

	killKine()
	dir := filepath.Join(c.dir, "imported")
	binary, err := servers.Binary(servers.Sternpost)
	p.must(err, "the program")
	p.must(os.Mkdir(dir, 0o700), "a directory")
	said, err := exec.CommandContext(p.ctx, binary, "import", "kine", database, "--quiet-time", "1s",
		"--data-dir", filepath.Join(dir, string(servers.Sternpost))).CombinedOutput()
	p.must(err, "the import: %s", said)
	c.store.server, err = servers.StartURL(p.ctx, servers.Sternpost, binary, dir, c.store.url, nil)
	p.must(err, "the new store")

	writes.goesOn(p, betweenKills)
	want := writes.end(p)
	want[lastName] = versionOf(p.create(server.admin, path, valued(lastName, "")))
	p.must(<-ended, "the watch")
	p.holds(maps.Equal(f.state, want), "the watch ends with %d objects, want %d", len(f.state), len(want))
	// This apiserver has seen nothing of kine.
	fresh, err := c.serve(p.ctx, "on-sternpost", rarely, "--watch-cache=false")
	p.must(err, "a second apiserver")
	list, _ := p.listed(fresh.admin, path)
	p.holds(maps.Equal(list, want), "%d objects, want %d", len(list), len(want))
	kept, _ := p.listed(fresh.admin, "/apis/rbac.authorization.k8s.io/v1/clusterroles")
	p.holds(len(others) > 0 && maps.Equal(kept, others), "the roles were %v, and are %v", others, kept)
	p.sees("%d writes acknowledged; %d roles keep their resourceVersion; the watch was begun anew %d times",
		writes.acks.Load(), len(kept), f.relisted)
}

// postgres starts a server without passwords, and returns the URL of a database that kine creates.
func (p *part) postgres() (url string, stop func()) {
	home, err := os.MkdirTemp("", "postgres-")
	p.must(err, "a directory")
	p.must(os.Chmod(home, 0o777), "its mode")
	// PostgreSQL refuses to run as root.
	command := func(program string, arguments ...string) *exec.Cmd {
		command := exec.Command(program, arguments...)
		command.Dir = home
		if os.Geteuid() == 0 {
			command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		}
		return command
	}
	said, err := command("initdb", "-D", "data", "-U", "kine", "-A", "trust", "-E", "UTF8", "-N").CombinedOutput()
	p.must(err, "initdb: %s", said)
	address, err := servers.FreePort()
	p.must(err, "a port")
	host, port, err := net.SplitHostPort(address)
	p.must(err, "its parts")
	end := p.background(command("postgres", "-D", "data", "-h", host, "-p", port, "-k", home, "-F"),
		filepath.Join(p.t.world.dir, "postgres.log"), address, syscall.SIGINT)
	p.await(time.Minute, "PostgreSQL is ready", func() bool { return exec.Command("pg_isready", "-h", host, "-p", port).Run() == nil })
	return "postgres://kine@" + address + "/k3s?sslmode=disable", func() {
		end()
		_ = os.RemoveAll(home)
	}
}

// background starts a server, and returns once it listens. The function ends it, and may be called again.
func (p *part) background(command *exec.Cmd, logPath, address string, signal syscall.Signal) (end func()) {
	log, err := os.Create(logPath)
	p.must(err, "a log")
	defer log.Close()
	command.Stdout = log
	command.Stderr = log
	if command.SysProcAttr == nil {
		command.SysProcAttr = &syscall.SysProcAttr{}
	}
	command.SysProcAttr.Pdeathsig = signal
	p.must(command.Start(), "%s", command.Path)
	p.await(time.Minute, command.Path+" listens", func() bool {
		connection, err := net.Dial("tcp", address)
		return err == nil && connection.Close() == nil
	})
	return func() {
		_ = command.Process.Signal(signal)
		_ = command.Wait()
	}
}
