// The databases under kine, each in a directory of its own.
package main

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// The password has the characters that URLs give a meaning.
const password = "s3cret/@:+%x"

const nobody = 65534

type database struct {
	endpoint string
	// ca is self-signed, and is the certificate of the server and of its clients too. SQLite has none.
	ca string
	// wrong are endpoints that the import must refuse, each with a part of the message.
	wrong map[string]string
	stop  func()
}

var databases = map[string]func(dir string) database{"sqlite": sqlite, "postgres": postgres, "mariadb": mariadb}

func sqlite(dir string) database {
	other := filepath.Join(dir, "other.db")
	execute(exec.Command("sqlite3", other, "CREATE TABLE kine (id INTEGER)"))
	must(os.Mkdir(filepath.Join(dir, "db"), 0o700))
	return database{
		endpoint: "sqlite://" + filepath.Join(dir, "db/state.db") + "?_journal_mode=WAL&_busy_timeout=30000&_txlock=immediate",
		wrong:    map[string]string{other: "no such column", os.Args[0]: "not a database"},
		stop:     func() {},
	}
}

func postgres(dir string) database {
	home := serverHome(dir)
	certificate(home, "server")
	must(os.WriteFile(home+"/password", []byte(password), 0o644))
	execute(unprivileged(home, "initdb", "-D", "data", "-U", "kine", "--pwfile", "password", "-A", "scram-sha-256", "-E", "UTF8", "-N"))
	must(os.WriteFile(home+"/data/pg_hba.conf", []byte("hostssl all all 127.0.0.1/32 scram-sha-256 clientcert=verify-ca\n"), 0o600))
	address, port := freeAddress()
	server := unprivileged(home, "postgres", "-D", "data", "-h", "127.0.0.1", "-p", port, "-k", home, "-F",
		"-l", "--ssl_ca_file="+home+"/server.pem", "--ssl_cert_file="+home+"/server.pem", "--ssl_key_file="+home+"/server.key")
	stop := start(server, dir+"/server.log", syscall.SIGINT)
	await("PostgreSQL", func() error { return exec.Command("pg_isready", "-h", "127.0.0.1", "-p", port).Run() })
	at := func(password, name string) string {
		return fmt.Sprintf("postgres://%s@%s/%s", url.UserPassword("kine", password), address, name)
	}
	wrong := map[string]string{at(password, "postgres"): "does not exist", at("s3cret", ""): "authentication failed"}
	return database{endpoint: at(password, "K3s"), ca: home + "/server.pem", wrong: wrong, stop: stop}
}

func mariadb(dir string) database {
	home := serverHome(dir)
	certificate(home, "server")
	execute(unprivileged(home, "mariadb-install-db", "--no-defaults", "--datadir="+home+"/data", "--skip-test-db"))
	users := fmt.Sprintf("CREATE DATABASE other;\nGRANT ALL ON *.* TO kine@'127.0.0.1' IDENTIFIED BY '%s' REQUIRE X509;\n", password)
	must(os.WriteFile(home+"/users.sql", []byte(users), 0o644))
	address, port := freeAddress()
	server := unprivileged(home, "mariadbd", "--no-defaults", "--datadir="+home+"/data", "--socket="+home+"/socket",
		"--bind-address=127.0.0.1", "--port="+port, "--skip-name-resolve", "--init-file="+home+"/users.sql",
		"--innodb-flush-log-at-trx-commit=0",
		"--ssl-ca="+home+"/server.pem", "--ssl-cert="+home+"/server.pem", "--ssl-key="+home+"/server.key")
	stop := start(server, dir+"/server.log", syscall.SIGTERM)
	await("MariaDB", func() error { return dial(address) })
	at := func(password, name string) string {
		return fmt.Sprintf("mysql://kine:%s@tcp(%s)/%s", password, address, name)
	}
	wrong := map[string]string{at(password, "other"): "doesn't exist", at("s3cret", ""): "Access denied"}
	return database{endpoint: at(password, ""), ca: home + "/server.pem", wrong: wrong, stop: stop}
}

// serverHome makes a directory in which an unprivileged server can write.
func serverHome(dir string) string {
	home := filepath.Join(dir, "server")
	must(os.Mkdir(home, 0o777))
	must(os.Chmod(home, 0o777))
	return home
}

// certificate writes NAME.key and the self-signed NAME.pem, and returns the path of the latter.
func certificate(home, name string) string {
	execute(unprivileged(home, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-subj", "/CN=127.0.0.1", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", name+".key", "-out", name+".pem"))
	return filepath.Join(home, name+".pem")
}

// unprivileged prepares a command that does not run as root, which the database servers refuse.
func unprivileged(home, program string, arguments ...string) *exec.Cmd {
	command := exec.Command(program, arguments...)
	command.Dir = home
	if os.Geteuid() == 0 {
		command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return command
}

func execute(command *exec.Cmd) {
	if output, err := command.CombinedOutput(); err != nil {
		must(fmt.Errorf("%s: %w\n%s", command, err, output))
	}
}

// start runs a server. The returned function ends it with the signal, and may be called again.
func start(command *exec.Cmd, logPath string, signal syscall.Signal) func() {
	log := value(os.Create(logPath))
	defer log.Close()
	command.Stdout = log
	command.Stderr = log
	must(command.Start())
	stop := func() {
		_ = command.Process.Signal(signal)
		_ = command.Wait()
	}
	cleanups = append(cleanups, stop)
	return stop
}

func freeAddress() (address, port string) {
	address = value(servers.FreePort())
	_, port, err := net.SplitHostPort(address)
	must(err)
	return address, port
}

func dial(address string) error {
	connection, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	return connection.Close()
}

func await(what string, attempt func() error) {
	deadline := time.Now().Add(time.Minute)
	for err := attempt(); err != nil; err = attempt() {
		if time.Now().After(deadline) {
			must(fmt.Errorf("waiting for %s: %w", what, err))
		}
		time.Sleep(50 * time.Millisecond)
	}
}
