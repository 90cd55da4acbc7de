//! A server under measurement: started, stopped, killed.

use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

use crate::Failure;
use crate::bench::certificates::Certificates;
use crate::bench::late_syncs::with_late_syncs;
use crate::connection::Connection;
use crate::pb::etcdserverpb as pb;
use crate::worker::RANGE;

/// How long a start or a stop may take.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// kine's defaults, except that a start does not defragment the database.
const SQLITE: &str = "_journal_mode=WAL&_busy_timeout=30000&_synchronous=NORMAL&_txlock=immediate&_stmt_cache_size=20\
                      &cache=shared&_kine_disable_startup_vacuum";

/// Which server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// Sternpost.
    Sternpost,
    /// A second Sternpost, such as the one before a change.
    Before,
    /// etcd, with its defaults.
    Etcd,
    /// etcd with `--listen-client-http-urls`, which makes gRPC through TLS faster.
    EtcdApart,
    /// kine with SQLite.
    Kine,
    /// A bare tonic server that stores nothing.
    Floor,
}

/// The programs.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Binaries {
    /// The server.
    #[arg(long, env = "STERNPOST_BINARY")]
    sternpost: Option<PathBuf>,
    /// The server `before`.
    #[arg(long, env = "BEFORE_BINARY")]
    before: Option<PathBuf>,
    /// The etcd to compare with.
    #[arg(long, env = "ETCD_BINARY")]
    etcd: Option<PathBuf>,
    /// etcd's program for commands against a server.
    #[arg(long, env = "ETCDCTL_BINARY")]
    etcdctl: Option<PathBuf>,
    /// etcd's program for commands on files.
    #[arg(long, env = "ETCDUTL_BINARY")]
    etcdutl: Option<PathBuf>,
    /// The kine to compare with.
    #[arg(long, env = "KINE_BINARY")]
    kine: Option<PathBuf>,
    /// A command that limits each server and then becomes it, such as "taskset -c 0".
    #[arg(long, value_delimiter = ' ')]
    under: Vec<String>,
    /// A further flag for one of --servers, as in before=--segment-bytes=67108864; may be repeated.
    #[arg(long, value_name = "SERVER=FLAG", value_parser = OwnFlag::parse)]
    flag_for: Vec<OwnFlag>,
}

/// A flag that only one kind of server gets.
#[derive(Clone, Debug)]
struct OwnFlag {
    kind: Kind,
    flag: String,
}

/// A process.
pub(crate) struct Server {
    pub(crate) kind: Kind,
    /// Host and port for clients.
    pub(crate) address: String,
    /// Where a Sternpost serves its metrics without TLS.
    pub(crate) metrics_address: Option<String>,
    /// Demands mutual TLS from the next start on.
    pub(crate) tls: Option<Certificates>,
    /// Flags for the next start that override the usual ones.
    pub(crate) last_flags: Vec<String>,
    /// Delays each fsync from the next start on.
    pub(crate) sync_delay: Option<Duration>,
    /// Those of `--flag-for`, which override even `last_flags`.
    own_flags: Vec<String>,
    data: String,
    command: Vec<String>,
    child: Option<Child>,
    output: PathBuf,
    peer_url: String,
    /// Where `etcd-apart` serves HTTP.
    apart_address: String,
}

impl Kind {
    /// As it is written in results.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Sternpost => "sternpost",
            Kind::Before => "before",
            Kind::Etcd => "etcd",
            Kind::EtcdApart => "etcd-apart",
            Kind::Kine => "kine",
            Kind::Floor => "floor",
        }
    }

    /// True for any build of Sternpost.
    pub(crate) fn is_sternpost(self) -> bool {
        matches!(self, Kind::Sternpost | Kind::Before)
    }
}

impl OwnFlag {
    fn parse(text: &str) -> Result<OwnFlag, Failure> {
        let parts = text.split_once('=').filter(|(_, flag)| flag.starts_with('-'));
        let (server, flag) = parts.ok_or("write SERVER=FLAG, as in before=--segment-bytes=67108864")?;
        let kind = Kind::from_str(server, false).map_err(|_| format!("no server is called {server}"))?;
        Ok(OwnFlag { kind, flag: flag.to_owned() })
    }
}

impl Binaries {
    /// Errors: `--flag-for` names a server that is not among `servers`, so that the flag would be lost.
    pub(crate) fn check_flags_for(&self, servers: &[Kind]) -> Result<(), Failure> {
        match self.flag_for.iter().find(|own| !servers.contains(&own.kind)) {
            Some(own) => Err(format!("--flag-for names {}, and --servers does not", own.kind.name()).into()),
            None => Ok(()),
        }
    }

    /// Errors: a server has no program. Its turn may come only after a long run of the others.
    pub(crate) fn check_programs_of(&self, servers: &[Kind]) -> Result<(), Failure> {
        for &kind in servers {
            let program = self.of(kind)?;
            // A bare name is looked up in `PATH` at the start.
            if program.components().count() > 1 && !program.is_file() {
                return Err(format!("{} has no program at {}", kind.name(), program.display()).into());
            }
        }
        Ok(())
    }

    pub(crate) fn etcdctl(&self) -> Result<PathBuf, Failure> {
        Ok(self.etcdctl.clone().ok_or("ETCDCTL_BINARY names no etcdctl")?)
    }

    pub(crate) fn etcdutl(&self) -> Result<PathBuf, Failure> {
        Ok(self.etcdutl.clone().ok_or("ETCDUTL_BINARY names no etcdutl")?)
    }

    /// The program of a kind. Errors: it was not named.
    pub(crate) fn of(&self, kind: Kind) -> Result<PathBuf, Failure> {
        match kind {
            Kind::Sternpost => Ok(self.sternpost.clone().ok_or("STERNPOST_BINARY names no server")?),
            Kind::Before => Ok(self.before.clone().ok_or("BEFORE_BINARY names no server")?),
            Kind::Kine => Ok(self.kine.clone().ok_or("KINE_BINARY names no kine")?),
            Kind::Etcd | Kind::EtcdApart => Ok(self.etcd.clone().ok_or("ETCD_BINARY names no etcd")?),
            Kind::Floor => Ok(std::env::current_exe()?),
        }
    }
}

impl Server {
    /// Starts one over the data in `data` and waits until it answers. Sternpost gets `flags` besides.
    pub(crate) async fn start(kind: Kind, binaries: &Binaries, data: &Path, flags: &[&str]) -> Result<Server, Failure> {
        let mut server = Server::new(kind, binaries, &data.join("server"), flags)?;
        server.run().await?;
        Ok(server)
    }

    /// Starts three servers as the members of a new cluster. Those with mutual TLS demand it of their peers too.
    pub(crate) async fn bootstrap([mut a, mut b, mut c]: [Server; 3]) -> Result<[Server; 3], Failure> {
        [&mut a, &mut b, &mut c].into_iter().for_each(Server::secure_peers);
        let all = format!("a={},b={},c={}", a.peer_url, b.peer_url, c.peer_url);
        for (name, member) in [("a", &mut a), ("b", &mut b), ("c", &mut c)] {
            member.make_member(name, &all);
        }
        tokio::try_join!(a.run(), b.run(), c.run())?;
        Ok([a, b, c])
    }

    fn secure_peers(&mut self) {
        let Some(Certificates { ca, certificate, key, .. }) = &self.tls else { return };
        self.peer_url = self.peer_url.replace("http:", "https:");
        self.command.extend([
            format!("--peer-trusted-ca-file={ca}"),
            format!("--peer-cert-file={certificate}"),
            format!("--peer-key-file={key}"),
            "--peer-client-cert-auth".to_owned(),
        ]);
    }

    /// From the next start on, `command` precedes its own. That command must become the server.
    pub(crate) fn run_under(&mut self, command: Vec<String>) {
        self.command.splice(..0, command);
    }

    /// From the next start on it is the member `name` of the new `cluster`.
    fn make_member(&mut self, name: &str, cluster: &str) {
        let url = &self.peer_url;
        self.command.extend([
            format!("--name={name}"),
            format!("--initial-advertise-peer-urls={url}"),
            format!("--initial-cluster={cluster}"),
        ]);
        self.command.extend(self.kind.is_sternpost().then(|| format!("--listen-peer-urls={url}")));
    }

    /// One that does not run yet.
    pub(crate) fn new(kind: Kind, binaries: &Binaries, data: &Path, flags: &[&str]) -> Result<Server, Failure> {
        let path = |path: &Path| path.to_str().map(str::to_owned).ok_or("a path is not UTF-8");
        let mut command = binaries.under.clone();
        command.push(path(&binaries.of(kind)?)?);
        let mut metrics_address = None;
        if kind.is_sternpost() {
            let address = metrics_address.insert(free_address()?);
            command.push(format!("--listen-metrics-urls=http://{address}"));
            // The load announces no compaction as an apiserver does, but must pay for kept history as if it did.
            command.push("--history-retention=24h".to_owned());
            command.extend(flags.iter().map(|&flag| flag.to_owned()));
        }

        let address = free_address()?;
        Ok(Server {
            kind,
            output: std::env::temp_dir().join(format!("load-{}-{}-{address}.log", std::process::id(), kind.name())),
            address,
            metrics_address,
            tls: None,
            last_flags: Vec::new(),
            sync_delay: None,
            own_flags: binaries.flag_for.iter().filter(|own| own.kind == kind).map(|own| own.flag.clone()).collect(),
            data: path(data)?,
            command,
            child: None,
            peer_url: format!("http://{}", free_address()?),
            apart_address: free_address()?,
        })
    }

    /// The URL for clients.
    pub(crate) fn endpoint(&self) -> String {
        self.url(&self.address)
    }

    /// Host and port of the JSON gateway.
    pub(crate) fn http_address(&self) -> &str {
        if self.kind == Kind::EtcdApart { &self.apart_address } else { &self.address }
    }

    /// Host and port for peers.
    pub(crate) fn peer_address(&self) -> &str {
        self.peer_url.split_once("://").expect("the URL has a scheme").1
    }

    /// Turns Sternpost's daily scrub off from the next start on. It begins after a minute, and would distort a short run.
    pub(crate) fn disable_scrub(&mut self) {
        if self.kind.is_sternpost() {
            self.last_flags.push("--scrub-interval=0".to_owned());
        }
    }

    /// Gives etcd smaller batches of compaction from the next start on. Each batch blocks its writes.
    pub(crate) fn tune_compaction(&mut self) {
        if matches!(self.kind, Kind::Etcd | Kind::EtcdApart) {
            self.last_flags.push("--compaction-batch-limit=350".to_owned());
            self.last_flags.push("--compaction-sleep-interval=5ms".to_owned());
        }
    }

    fn url(&self, address: &str) -> String {
        format!("{}://{address}", if self.tls.is_some() { "https" } else { "http" })
    }

    fn flags(&self) -> Vec<String> {
        let (data, endpoint) = (&self.data, self.endpoint());
        let pages = self.url(&self.apart_address);
        let sqlite = format!("sqlite://{data}?{SQLITE}");
        let mut flags: Vec<&str> = match self.kind {
            Kind::Sternpost | Kind::Before => {
                vec!["--data-dir", data, "--listen-client-urls", &endpoint, "--quota-backend-bytes=-1"]
            }
            #[rustfmt::skip]
            Kind::Etcd | Kind::EtcdApart => vec![
                "--data-dir", data, "--listen-client-urls", &endpoint, "--advertise-client-urls", &endpoint,
                "--listen-peer-urls", &self.peer_url, "--quota-backend-bytes=34359738368", "--log-level", "error",
            ],
            #[rustfmt::skip]
            Kind::Kine => vec![
                "--endpoint", &sqlite, "--listen-address", &self.address, "--metrics-bind-address=0", "--slow-sql-threshold=0",
            ],
            Kind::Floor => vec!["floor", "--listen", &self.address],
        };
        if self.kind == Kind::EtcdApart {
            flags.extend(["--listen-client-http-urls", &pages]);
        }
        if let Some(Certificates { ca, certificate, key, .. }) = &self.tls {
            flags.extend(["--trusted-ca-file", ca]);
            match self.kind {
                Kind::Kine => flags.extend(["--server-cert-file", certificate, "--server-key-file", key]),
                _ => flags.extend(["--cert-file", certificate, "--key-file", key, "--client-cert-auth"]),
            }
        }
        flags.into_iter().map(str::to_owned).chain(self.last_flags.clone()).chain(self.own_flags.clone()).collect()
    }

    /// Starts it again over the same data; says how long it took until it answered a linearizable read.
    pub(crate) async fn run(&mut self) -> Result<Duration, Failure> {
        let (program, arguments) = self.command.split_first().ok_or("no command")?;
        let output = File::create(&self.output)?;
        let began = Instant::now();
        let mut command = Command::new(program);
        command.args(arguments).args(self.flags()).stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = match self.sync_delay {
            Some(delay) => with_late_syncs(delay, || command.spawn())?,
            None => command.spawn(),
        };
        self.child = Some(child.map_err(|error| format!("{program}: {error}"))?);
        while !self.answers().await {
            self.still_runs()?;
            if began.elapsed() > TIMEOUT {
                return Err(format!("{} is not ready after {TIMEOUT:?}", self.kind.name()).into());
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(began.elapsed())
    }

    /// The process to measure.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Stops it in order, and waits until it has ended.
    pub(crate) async fn stop(&mut self) -> Result<(), Failure> {
        self.end(Signal::TERM).await
    }

    /// Ends it the hard way.
    pub(crate) async fn kill(&mut self) -> Result<(), Failure> {
        self.end(Signal::KILL).await
    }

    /// Sends a signal, and does not wait.
    pub(crate) fn signal(&self, signal: Signal) -> Result<(), Failure> {
        let Some(child) = &self.child else { return Ok(()) };
        Ok(kill_process(Pid::from_child(child), signal)?)
    }

    async fn end(&mut self, signal: Signal) -> Result<(), Failure> {
        self.signal(signal)?;
        let Some(mut child) = self.child.take() else { return Ok(()) };
        let began = Instant::now();
        while child.try_wait()?.is_none() {
            if began.elapsed() > TIMEOUT {
                child.kill()?;
                return Err(format!("{} did not end within {TIMEOUT:?}", self.kind.name()).into());
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn still_runs(&mut self) -> Result<(), Failure> {
        let ended = match &mut self.child {
            Some(child) => child.try_wait()?,
            None => None,
        };
        let Some(status) = ended else { return Ok(()) };
        let said = std::fs::read_to_string(&self.output).unwrap_or_default();
        // A refused flag is named before the usage text, and any other failure at the end.
        let lines: Vec<&str> = said.lines().collect();
        let last = [lines.first(), lines.last()].into_iter().flatten().copied().collect::<Vec<_>>().join(" … ");
        Err(format!("{} ended, {status}: {last}", self.kind.name()).into())
    }

    async fn answers(&self) -> bool {
        let tls = self.tls.as_ref().map(|tls| tls.client.clone());
        let Ok(mut connection) = Connection::open(&self.endpoint(), tls).await else { return false };
        connection.call::<()>(RANGE, &pb::RangeRequest { key: b"ready".to_vec(), ..Default::default() }).await.is_ok()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            drop(child.kill());
            drop(child.wait());
        }
        drop(std::fs::remove_file(&self.output));
    }
}

/// A loopback address with an unused port. The port lies below those that the system gives to connections: one of those could take
/// it while a server restarts.
pub(crate) fn free_address() -> Result<String, Failure> {
    const FIRST_PORT: u32 = 12_000;
    const PORTS: u32 = 20_000;
    static TRIED: AtomicU32 = AtomicU32::new(0);
    // Processes that run at the same time begin at different ports.
    let offset = std::process::id().wrapping_mul(101);
    (0..PORTS)
        .map(|_| FIRST_PORT + offset.wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed)) % PORTS)
        .map(|port| format!("127.0.0.1:{port}"))
        .find(|address| TcpListener::bind(address).is_ok())
        .ok_or_else(|| "no port is free".into())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        binaries: Binaries,
    }

    fn with_flag_for(text: &str) -> Result<Binaries, clap::Error> {
        Ok(Line::try_parse_from(["load", "--sternpost=new", "--before=old", "--flag-for", text])?.binaries)
    }

    #[test]
    fn a_flag_for_one_server_reaches_only_that_server() {
        let binaries = with_flag_for("before=--segment-bytes=1").unwrap();
        let flags = |kind| Server::new(kind, &binaries, Path::new("data"), &[]).unwrap().flags();

        assert_eq!(flags(Kind::Before).last().unwrap(), "--segment-bytes=1");
        assert!(!flags(Kind::Sternpost).concat().contains("--segment-bytes"));
    }

    #[test]
    fn a_flag_that_no_server_would_get_is_refused() {
        for (text, cause) in [("before", "SERVER=FLAG"), ("--a=1", "SERVER=FLAG"), ("old=--a", "is called old")] {
            let refusal = OwnFlag::parse(text).unwrap_err().to_string();
            assert!(refusal.contains(cause), "{refusal}");
        }

        let binaries = with_flag_for("before=--a").unwrap();
        assert!(binaries.check_flags_for(&[Kind::Sternpost]).is_err());
        assert!(binaries.check_flags_for(&[Kind::Sternpost, Kind::Before]).is_ok());
    }
}
