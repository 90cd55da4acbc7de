//! A server under the name of etcd, told what to do as etcd is: by a configuration file, and by a start script's flags.

mod root_password;
mod unread_log;

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kit::support::page::ask;
use rustix::process::{Pid, Signal, kill_process};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments, and variables of the environment.
type Told<'a> = (&'a [&'a str], &'a [(&'a str, &'a str)]);

/// A process that is gone when this is.
pub(crate) struct Running {
    child: Child,
    log: std::path::PathBuf,
}

impl Running {
    /// Starts the program under the name `etcd`, in a directory.
    pub(crate) fn start(directory: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Running {
        let program = directory.join("etcd");
        if !program.exists() {
            std::os::unix::fs::symlink(kit::support::program::program(), &program).expect("a link");
        }
        let log = directory.join("log");
        let file = std::fs::File::create(&log).expect("a file");
        let mut command = Command::new(&program);
        command.args(arguments).envs(variables.iter().copied()).current_dir(directory);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file);
        Running { child: command.spawn().expect("it starts"), log }
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log).expect("a log")
    }

    /// Waits until it listens, and returns where.
    pub(crate) async fn url(&mut self) -> String {
        let begun = Instant::now();
        loop {
            let log = self.log();
            let address = log.split_once("listening").and_then(|(_, after)| after.split_once("http://127.0.0.1:"));
            if let Some((_, after)) = address {
                let port: String = after.chars().take_while(char::is_ascii_digit).collect();
                return format!("http://127.0.0.1:{port}");
            }
            let ended = self.child.try_wait().expect("it is ours");
            assert!(ended.is_none() && begun.elapsed() < TIMEOUT, "{ended:?}\n{log}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Waits until it ends without having served, and returns what it said.
    fn refusal(mut self) -> String {
        let status = self.child.wait().expect("it is ours");
        assert_eq!(status.code(), Some(1), "{}", self.log());
        self.log()
    }

    /// Asks it to end, and expects that it does so in order.
    fn stop(mut self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("it is ours");
        let status = self.child.wait().expect("it is ours");
        assert!(status.success(), "{status}\n{}", self.log());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Fails if it has ended, as it should have.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

#[tokio::test]
async fn the_log_lets_no_key_break_or_reorder_its_line() {
    for (format, shown) in [("console", r"grün\n\xe2\x80\xae"), ("json", r"grün\n\u202e")] {
        let directory = tempfile::tempdir().expect("a directory");
        let text = format!(
            "listen-client-urls: http://127.0.0.1:0\nadvertise-client-urls: http://a:1\nlog-format: {format}\n\
             \"grün\\n\\u202e\": 1\n"
        );
        std::fs::write(directory.path().join("conf"), text).expect("a file");
        let mut server = Running::start(directory.path(), &["--config-file=conf"], &[]);
        server.url().await;
        assert!(server.log().contains(&format!("unknown key {shown} has no effect")), "{}", server.log());
    }
}

#[tokio::test]
async fn a_configuration_file_is_all_that_counts() {
    let directory = tempfile::tempdir().expect("a directory");
    let text = "name: filed\ndata-dir: here\nlisten-client-urls: http://127.0.0.1:0\nlog-format: json\n\
                advertise-client-urls: http://a:1\nquota-backend-bytes: 12345678\nsnapshot-count: 10000\n\
                initial-cluster: filed=http://127.0.0.1:2380\nwatch-progress-notify-interval: 5000000000\n\
                peer-transport-security:\n  client-cert-auth: true\n  cert-file: /p\n";
    std::fs::write(directory.path().join("conf"), text).expect("a file");
    let variables = [("ETCD_CONFIG_FILE", "conf"), ("ETCD_NAME", "filed")];
    let refusal = Running::start(directory.path(), &["--data-dir=there"], &variables).refusal();
    assert!(refusal.contains("--data-dir would have no effect") && !refusal.contains("ETCD_NAME"), "{refusal}");
    let mut server = Running::start(directory.path(), &["--data-dir=./here"], &variables);
    let url = server.url().await;
    assert_eq!(ask(&url, "GET", "/readyz").await, (200, "ok\n".to_owned()));
    let (_, page) = ask(&url, "GET", "/metrics").await;
    assert!(page.contains("\netcd_server_quota_backend_bytes 12345678\n"), "{page}");
    let log = server.log();
    assert!(log.contains("ignored beside the configuration file conf: --data-dir, ETCD_NAME"), "{log}");
    let inert = "accepted, without effect: --peer-cert-file, --peer-client-cert-auth, --snapshot-count";
    assert_eq!(log.lines().filter(|line| line.contains(inert)).count(), 1, "{log}");
    assert!(log.contains("\"name\":\"filed\"") && log.contains("notify-interval=5000000000ns"), "{log}");
    server.stop();
    assert!(directory.path().join("here/base.redb").exists() && !directory.path().join("there").exists());
}

#[tokio::test]
async fn a_file_from_a_guide_for_an_older_etcd_starts_a_member() {
    let directory = tempfile::tempdir().expect("a directory");
    let peer = format!("http://127.0.0.1:{}", kit::support::server::free_port());
    let text = format!(
        "data-dir: d\nlisten-client-urls: http://127.0.0.1:0\nlisten-peer-urls: {peer}\n\
         initial-advertise-peer-urls: {peer}\nreplicated: true\nstrict-reconfig-check: false\nproxy: off\n\
         enable-log-rotation: true\nhearbeat-interval: 200\nlog-output: default\n\
         client-transport-security:\n  ca-file:\npeer-transport-security:\n  peer-client-cert-auth: false\n"
    );
    std::fs::write(directory.path().join("conf"), text).expect("a file");
    let mut server = Running::start(directory.path(), &["--config-file=conf"], &[]);
    let url = server.url().await;
    let begun = Instant::now();
    while ask(&url, "GET", "/readyz").await.0 != 200 {
        assert!(begun.elapsed() < TIMEOUT, "{}", server.log());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let log = server.log();
    for key in ["strict-reconfig-check", "enable-log-rotation", "hearbeat-interval", "key peer-client-cert-auth"] {
        assert!(log.lines().any(|line| line.contains("WARN") && line.contains(key)), "{key}: {log}");
    }
    server.stop();
}

#[tokio::test]
async fn the_flags_of_a_start_script_for_etcd_will_do() {
    let directory = tempfile::tempdir().expect("a directory");
    let flags = [
        "--name=node",
        "-data-dir=d",
        "--listen-client-urls=http://127.0.0.1:0",
        "--advertise-client-urls=http://127.0.0.1:2379",
        "--listen-peer-urls=http://127.0.0.1:2380",
        "--initial-advertise-peer-urls=http://127.0.0.1:2380",
        "--initial-cluster=node=http://127.0.0.1:2380",
        "--snapshot-count",
        "10000",
        "--experimental-initial-corrupt-check=true",
        "--experimental-watch-progress-notify-interval=5s",
        "--feature-gates=InitialCorruptCheck=true",
    ];
    let variables = [("ETCD_UNSUPPORTED_ARCH", "arm64"), ("ETCD_QUOTA_BACKEND_BYTES", "-1")];
    let mut server = Running::start(directory.path(), &flags, &variables);
    let url = server.url().await;
    let (status, version) = ask(&url, "GET", "/version").await;
    assert!(status == 200 && version.contains("\"etcdserver\":\"3.7."), "{version}");
    let (_, page) = ask(&url, "GET", "/metrics").await;
    assert!(page.contains("\nsternpost_data_limit_bytes{limit=\"volume\"}"), "{page}");
    let log = server.log();
    assert_eq!(log.matches("accepted, without effect").count(), 1, "{log}");
    assert!(log.contains("environment variables that name no flag: ETCD_UNSUPPORTED_ARCH"), "{log}");
    server.stop();
}

#[tokio::test]
async fn a_keyspace_that_is_said_to_exist_is_not_created() {
    let directory = tempfile::tempdir().expect("a directory");
    // An empty directory is what a volume that is not mounted leaves.
    let (path, data) = (directory.path(), directory.path().join("data"));
    std::fs::create_dir(&data).expect("a directory");
    let conf = "data-dir: data\nlisten-client-urls: http://127.0.0.1:0\ninitial-cluster-state: existing\n";
    std::fs::write(path.join("conf"), conf).expect("a file");
    let ordinary = ["--data-dir=data", "--listen-client-urls=http://127.0.0.1:0"];
    let flagged = [ordinary.as_slice(), &["--initial-cluster-state=existing"]].concat();
    let variable = [("ETCD_INITIAL_CLUSTER_STATE", "existing")];
    let existing: [Told<'_>; 3] = [(&flagged, &[]), (&ordinary, &variable), (&["--config-file=conf"], &[])];
    for (arguments, variables) in existing {
        let said = Running::start(path, arguments, variables).refusal();
        assert!(said.starts_with("sternpost: cannot open data: it holds no keyspace"), "{arguments:?}: {said}");
        assert_eq!(said.lines().count(), 1, "{said}");
        assert_eq!(std::fs::read_dir(&data).expect("it is there").count(), 0, "{arguments:?}");
    }
    let mut first = Running::start(path, &ordinary, &[("ETCD_INITIAL_CLUSTER_STATE", "new")]);
    first.url().await;
    first.stop();
    for (arguments, variables) in existing {
        let mut server = Running::start(path, arguments, variables);
        server.url().await;
        server.stop();
    }
}

#[tokio::test]
async fn a_server_without_a_terminal_outlasts_a_hangup() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = directory.path().join("log");
    // A new session has no terminal, even if the tests run at one.
    let mut command = Command::new("setsid");
    command.arg(kit::support::program::program()).arg("--listen-client-urls=http://127.0.0.1:0");
    command.current_dir(directory.path()).stderr(std::fs::File::create(&log).expect("a file"));
    let mut server = Running { child: command.spawn().expect("it starts"), log };
    let url = server.url().await;

    kill_process(Pid::from_child(&server.child), Signal::HUP).expect("it is ours");
    let begun = Instant::now();
    while !server.log().contains("SIGHUP is ignored") {
        let ended = server.child.try_wait().expect("it is ours");
        assert!(ended.is_none() && begun.elapsed() < TIMEOUT, "{ended:?}\n{}", server.log());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(ask(&url, "GET", "/readyz").await.0, 200);
    server.stop();
}

#[test]
fn a_refused_start_names_the_file_and_the_next_step() {
    for (file, advice) in [("identity", "sternpost verify DIR"), ("displaced", "forbids a start")] {
        let directory = tempfile::tempdir().expect("a directory");
        let data = directory.path().join("data");
        std::fs::create_dir(&data).expect("a directory");
        std::fs::write(data.join(file), "not ours").expect("a file");
        let arguments = ["--data-dir=data", "--listen-client-urls=http://127.0.0.1:0"];
        let said = Running::start(directory.path(), &arguments, &[]).refusal();
        assert!(said.contains(&format!("data/{file} ")) && said.contains(advice), "{said}");
    }
}
