// Three control planes with kubeadm's own manifests and certificates, under a real kube-apiserver.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"sternpost/tests/ecosystem/etcd/servers"
)

// kubeadm refuses a loopback address, so it writes its files for this one. etcd's flags get loopback before anything runs.
const placeholder = "192.0.2.1"

const kubeadmConfiguration = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %[1]s}
nodeRegistration: {name: %[2]s, criSocket: "unix://%[3]s/none.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %[4]s
certificatesDir: %[3]s/pki
encryptionAlgorithm: ECDSA-P256
etcd: {local: {dataDir: %[3]s/data, imageTag: %[5]s.0-0, serverCertSANs: [%[6]s], peerCertSANs: [%[6]s]}}
`

func kubeadmStories(versions []servers.Version) []story {
	var stories []story
	for _, version := range versions {
		stories = append(stories, story{"kubeadm, there and back, etcd " + version.Name, func(t *trial) { kubeadmThereAndBack(t, version) }})
	}
	return stories
}

func kubeadmThereAndBack(t *trial, version servers.Version) {
	c := cluster{t.controlPlane(version, 1)}
	c[0].startEtcd()
	c[0].awaitReads()
	c = c.join(t.controlPlane(version, 2))
	c = c.join(t.controlPlane(version, 3))
	api := t.startApiserver(c[0])
	load := t.startWriters([]writer{api.create, api.create, api.create}, apiserverPace)
	t.awaitWrites(load)
	members := c[0].members()
	move := func(to string, change func()) {
		before, listed := c[0].history(), api.list("")
		change()
		c.expectHistory(before)
		t.awaitWrites(load)
		c.expectHistory(c[0].history())
		api.expectVersions(listed)
		t.holds(c[0].members() == members, "the members were\n%s\nand are\n%s", members, c[0].members())
		t.note("pause to %s %v", to, load.takePause())
	}
	move("Sternpost", c.migrate)
	move("etcd", func() {
		cluster{c[2], c[1], c[0]}.each((*node).terminate)
		c[0].expectNoEtcd()
		furthest := c.furthestExport()
		c.each(func(n *node) { n.handBack("--snapshot", furthest) })
		c.each((*node).startEtcd)
	})
	load.stop()
	t.expectAll(load, "the apiserver", api.list("").revisions())
	t.note("%d objects", load.count())
}

func (t *trial) home(number int) string { return filepath.Join(t.dir, fmt.Sprint("cp", number)) }

// controlPlane lets kubeadm write the files of one machine. Later ones get the first one's authority, as in kubeadm join.
func (t *trial) controlPlane(version servers.Version, number int) *node {
	home, host := t.home(number), fmt.Sprint("127.0.0.", number+1)
	n := &node{t: t, version: version, name: filepath.Base(home), dataDir: filepath.Join(home, "data")}
	check(os.MkdirAll(filepath.Join(home, "pki/etcd"), 0o700))
	if number > 1 {
		authority := filepath.Join(t.home(1), "pki/etcd/ca")
		t.command("cp", authority+".crt", authority+".key", filepath.Join(home, "pki/etcd"))
	}
	release := strings.TrimSpace(t.command(os.Getenv("KUBEADM_BINARY"), "version", "-o", "short"))
	configuration := fmt.Sprintf(kubeadmConfiguration, placeholder, n.name, home, release, version.Name, host)
	check(os.WriteFile(filepath.Join(home, "kubeadm.yaml"), []byte(configuration), 0o600))
	t.kubeadm(home, "certs", "all")
	t.kubeadm(home, "etcd", "local", "--dry-run")
	n.client, n.probes = must(servers.FreePort()), must(servers.FreePort())
	peer := port(must(servers.FreePort()))
	n.peerURL = "https://" + host + ":" + peer
	onLoopback := strings.NewReplacer(placeholder, host, ":2379", ":"+port(n.client), ":2380", ":"+peer, ":2381", ":"+port(n.probes))
	n.flags = manifestFlags(filepath.Join(home, "etcd.yaml"), onLoopback)
	client := filepath.Join(home, "pki/apiserver-etcd-client")
	n.dial(clientConfig(filepath.Join(home, "pki/etcd/ca.crt"), must(tls.LoadX509KeyPair(client+".crt", client+".key"))))
	return n
}

// kubeadm runs a phase of kubeadm init that only writes files below home.
func (t *trial) kubeadm(home string, phase ...string) {
	args := append([]string{"init", "phase"}, phase...)
	cmd := exec.CommandContext(t.ctx, os.Getenv("KUBEADM_BINARY"), append(args, "--config", filepath.Join(home, "kubeadm.yaml"))...)
	cmd.Env = append(os.Environ(), "KUBEADM_INIT_DRYRUN_DIR="+home)
	said, err := cmd.CombinedOutput()
	t.holds(err == nil, "kubeadm %v: %v: %s", phase, err, said)
}

// manifestFlags returns the flags of a static pod.
func manifestFlags(manifest string, addresses *strings.Replacer) []string {
	var flags []string
	for _, line := range regexp.MustCompile(`(?m)^    - (--.*)$`).FindAllSubmatch(must(os.ReadFile(manifest)), -1) {
		flags = append(flags, addresses.Replace(string(line[1])))
	}
	return flags
}

func clientConfig(authority string, own tls.Certificate) *tls.Config {
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(must(os.ReadFile(authority)))
	return &tls.Config{RootCAs: trusted, Certificates: []tls.Certificate{own}}
}

func port(address string) string {
	_, port, err := net.SplitHostPort(address)
	check(err)
	return port
}
