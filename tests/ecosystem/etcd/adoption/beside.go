// Stories of one Sternpost beside running etcds.
package main

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// A gRPC client takes a connection for usable once the server has answered these bytes.
const http2Greeting = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"

func noConnectionWhileWaiting(t *trial, version servers.Version) {
	c := t.startEtcds(version, 3)
	n := c[0]
	secure := must(servers.FreePort())
	pair := servers.SelfSigned("server", servers.ForLocalhost)
	n.flags = append(n.flags, "--listen-client-urls=http://"+n.client+",https://"+secure,
		"--cert-file="+t.file("server.crt", pair.ChainPEM()), "--key-file="+t.file("server.key", pair.KeyPEM()))
	n.changeImage(syscall.SIGTERM)
	t.awaitLine(n.process, waiting)

	plain := must(net.Dial("tcp", n.client))
	defer plain.Close()
	check(plain.SetDeadline(time.Now().Add(time.Minute)))
	must(io.WriteString(plain, http2Greeting))
	answer, err := plain.Read(make([]byte, 1))
	t.holds(answer == 0 && !os.IsTimeout(err), "the greeting got %d bytes, and %v", answer, err)

	onlyHTTP2 := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}
	_, err = tls.Dial("tcp", secure, onlyHTTP2)
	t.holds(err != nil, "a gRPC client completes its handshake")

	// A kubelet's probe offers both protocols.
	prober := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}}
	for _, url := range []string{"http://" + n.client, "https://" + secure} {
		reply := must(prober.Get(url + "/livez"))
		check(reply.Body.Close())
		t.holds(reply.StatusCode == http.StatusOK, "%s/livez answers %s", url, reply.Status)
	}
	t.holds(!strings.Contains(n.log(), "handshake failed"), "the log blames TLS")

	c[1:].each(func(n *node) { n.changeImage(syscall.SIGTERM) })
	n.put("home", "sternpost")
	check(must(tls.Dial("tcp", secure, onlyHTTP2)).Close())
}

func addedToEtcds(t *trial, version servers.Version) {
	c := t.startEtcds(version, 2)
	n := t.newNode(version, "added")
	c.add(n)
	listing := func() string { return t.command("sh", "-c", `find "$0" | sort`, n.dataDir) }
	refusals := func() {
		before := listing()
		for _, flags := range [][]string{{"--adopt-etcd-data"}, {"--adopt-etcd-data", "--rejoin"}, {}, {"--rejoin"}} {
			p := t.start("sternpost", t.sternpost, slices.Concat(n.flags, flags)...)
			t.awaitRefusal(p, "cannot join a cluster of etcds")
			t.holds(strings.Contains(p.log(), "docs/migrate/from-etcd.md"), "the refusal names no page")
			t.holds(listing() == before, "with %v the directory has changed from\n%s\nto\n%s", flags, before, listing())
		}
	}

	check(os.Mkdir(n.dataDir, 0o700))
	refusals()
	check(os.Mkdir(filepath.Join(n.dataDir, "member"), 0o700))
	refusals()
	check(os.Mkdir(filepath.Join(n.dataDir, "member/snap.old"), 0o700))
	for _, name := range []string{"notes", "member/before.db", "member/snap.old/db"} {
		t.file(filepath.Join(n.name, name), []byte("the operator's"))
	}
	refusals()
}

func peersWithoutCA(t *trial, version servers.Version) {
	c := t.newCluster(version, 2)
	c.each(func(n *node) { n.peerURL = strings.Replace(n.peerURL, "http:", "https:", 1) })
	for _, n := range c {
		n.flags = append(n.flags, "--listen-peer-urls="+n.peerURL, "--initial-advertise-peer-urls="+n.peerURL, c.initialCluster(), "--peer-auto-tls")
		n.startEtcd()
	}
	c.each((*node).awaitStored)
	n := c[0]
	n.expectCheck(0, "ok +peers .*accepts connections")

	n.flags = []string{"--data-dir=" + n.dataDir, "--listen-client-urls=http://" + n.client}
	n.expectCheck(1, "obstacle +flags .*--peer-trusted-ca-file")
	n.terminate()
	n.startSternpost()
	t.awaitRefusal(n.process, "--peer-trusted-ca-file")
	t.holds(n.isEtcds(), "the directory is not etcd's any more")
}

func leftoverForce(t *trial, version servers.Version) {
	c := t.startEtcdsWith(version, 3)
	n := c[0]
	n.flags = append(n.flags, "--force-new-cluster")
	n.expectCheck(1, "obstacle +peers .*--force-new-cluster")
	n.terminate()
	c[1].terminate()
	n.startSternpost()
	t.awaitRefusal(n.process, "a second cluster beside member")

	c[2].terminate()
	n.expectCheck(0, "warning +peers .*--force-new-cluster")

	// All restart together, and this one is the first.
	n.startSternpost()
	t.awaitLine(n.process, "waits whether another member answers")
	c[1].startSternpost()
	t.awaitRefusal(n.process, "a second cluster beside member")
}

// secondWal restores a snapshot without the --wal-dir that the flags still have.
func secondWal(t *trial, version servers.Version) {
	n := t.startEtcdsWith(version, 1, "--wal-dir="+filepath.Join(t.dir, "wal"))[0]
	n.expectCheck(0, "ok +flags")
	n.terminate()
	restored := filepath.Join(t.dir, "restored")
	t.command(os.Getenv("ETCDUTL_BINARY"), "snapshot", "restore", filepath.Join(n.dataDir, "member/snap/db"), "--skip-hash-check", "--data-dir", restored)

	n.flags = append(n.flags, "--data-dir="+restored)
	n.expectCheck(1, "obstacle +folder .*hold a WAL")
	n.startSternpost()
	t.awaitRefusal(n.process, "hold a WAL")
}

// file writes a file of the trial, and returns its path.
func (t *trial) file(name string, content []byte) string {
	path := filepath.Join(t.dir, name)
	check(os.WriteFile(path, content, 0o600))
	return path
}
