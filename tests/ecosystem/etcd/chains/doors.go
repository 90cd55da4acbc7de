// The places where Sternpost verifies a chain, and Go's verdict for each.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// limit bounds one handshake.
const limit = 60 * time.Second

// These two give the options with which crypto/tls verifies each side.
func (c *chain) asClient() error {
	return c.verdictOfGo(x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
}

func (c *chain) asServer() error { return c.verdictOfGo(x509.VerifyOptions{DNSName: c.host}) }

func (c *chain) verdictOfGo(options x509.VerifyOptions) error {
	options.Roots, options.Intermediates = x509.NewCertPool(), x509.NewCertPool()
	// etcd heeds neither label nor headers in a CA file.
	for block, rest := pem.Decode(c.trusted); block != nil; block, rest = pem.Decode(rest) {
		options.Roots.AppendCertsFromPEM(servers.PEM("CERTIFICATE", block.Bytes))
	}

	var parsed []*x509.Certificate
	for _, der := range c.shown.Certificate {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("a certificate cannot be parsed: %w", err)
		}
		parsed = append(parsed, certificate)
	}
	for _, certificate := range parsed[1:] {
		options.Intermediates.AddCert(certificate)
	}
	_, err := parsed[0].Verify(options)
	return err
}

// listeners is a cluster of one member, whose two ports share a CA file.
type listeners struct {
	*servers.Server
	clientPort, peerPort, caFile string
}

func startServer(dir string) *listeners {
	s := &listeners{clientPort: must(servers.FreePort()), peerPort: must(servers.FreePort())}
	own := servers.SelfSigned("server", servers.ForLocalhost)
	cert, key := write(dir, "cert", own.ChainPEM()), write(dir, "key", own.KeyPEM())
	s.caFile = write(dir, "ca", own.ChainPEM())

	peerURL := "https://" + s.peerPort
	s.Server = must(servers.Prepare(servers.Sternpost, must(servers.Binary(servers.Sternpost)), dir, "https://"+s.clientPort, own.ClientConfig(own),
		"--cert-file", cert, "--key-file", key, "--trusted-ca-file", s.caFile,
		"--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", s.caFile,
		"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL, "--initial-cluster", "default="+peerURL,
		// The caller's address is no part of Go's verdict, and no name server must be asked for the generated names.
		"--peer-skip-client-san-verification", "--replicated"))
	if err := s.Run(context.Background()); err != nil {
		panic(err)
	}
	return s
}

// trust replaces the CA file, and tells whether the server has loaded it.
func (s *listeners) trust(chains []*chain) bool {
	marker := servers.SelfSigned("marker", servers.AsAuthority)
	text := marker.ChainPEM()
	for _, c := range chains {
		text = append(text, c.trusted...)
	}
	write(filepath.Dir(s.caFile), filepath.Base(s.caFile), text)

	// A handshake waits for a look at the files, unless the machine is very slow.
	shown := marker.Issue("client").TLS()
	for range 3 {
		if s.admits(s.clientPort, shown) && s.admits(s.peerPort, shown) {
			return true
		}
	}
	return false
}

// admits tells whether a port answers a caller. Only an alert is a refusal.
func (s *listeners) admits(address string, shown *tls.Certificate) bool {
	err := visit(address, shown)
	if alert := new(net.OpError); err != nil && (!errors.As(err, &alert) || alert.Op != "remote error") {
		panic(fmt.Sprintf("%s gives no verdict: %v\n%s", address, err, s.LogTail()))
	}
	return err == nil
}

func visit(address string, shown *tls.Certificate) error {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: limit}, "tcp", address, &tls.Config{
		InsecureSkipVerify:   true,
		NextProtos:           []string{"h2"},
		CurvePreferences:     []tls.CurveID{tls.X25519},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return shown, nil },
	})
	if err != nil {
		return err
	}
	defer conn.Close()

	// In TLS 1.3 the verdict follows the handshake. A write may fail after a refusal, whose alert is still to be read.
	_ = conn.SetDeadline(time.Now().Add(limit))
	_, _ = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
	_, err = conn.Read(make([]byte, 1))
	return err
}

func command(url, caFile string) []string {
	return []string{"health", "--endpoints", url, "--cacert", caFile}
}

func backup(url, caFile string) []string {
	return []string{"backup", "list", "s3://bucket/prefix", "--backup-endpoint", url, "--backup-ca-file", caFile}
}

// listen needs no name server: a command takes the host from the name of a socket file.
func listen(dir, host string) (net.Listener, string) {
	if net.ParseIP(host) == nil {
		path := filepath.Join(dir, host+":1")
		return must(net.Listen("unix", path)), "unixs://" + path
	}
	listener := must(net.Listen("tcp", host+":0"))
	return listener, "https://" + listener.Addr().String()
}

// trusts tells whether the program completes its first handshake with a server that shows the chain.
func trusts(dir string, c *chain, arguments func(url, caFile string) []string) bool {
	listener, url := listen(dir, c.host)
	defer listener.Close()
	caFile := write(dir, "cacert", c.trusted)

	program := exec.Command(must(servers.Binary(servers.Sternpost)), arguments(url, caFile)...)
	// With these keys the program asks no cloud for any. The system trusts the same certificates, which must lift no limit.
	program.Env = []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "SSL_CERT_FILE=" + caFile}
	program.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := program.Start(); err != nil {
		panic(err)
	}
	ended := make(chan struct{})
	go func() {
		_ = program.Wait()
		listener.Close()
		close(ended)
	}()
	defer func() {
		_ = program.Process.Kill()
		<-ended
	}()

	conn, err := listener.Accept()
	if err != nil {
		// The program has refused the CA file.
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(limit))
	config := &tls.Config{
		SessionTicketsDisabled: true,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.shown, nil },
	}
	err = tls.Server(conn, config).Handshake()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		panic("the program gives no verdict")
	}
	return err == nil
}

// write replaces a file at once, and returns its path.
func write(dir, name string, content []byte) string {
	path := filepath.Join(dir, name)
	if err := errors.Join(os.WriteFile(path+".new", content, 0o600), os.Rename(path+".new", path)); err != nil {
		panic(err)
	}
	return path
}
