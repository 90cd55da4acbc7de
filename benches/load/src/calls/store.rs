//! The servers that a suite calls: a single one, or three members of which a follower is called.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::sleep;

use crate::Failure;
use crate::bench::certificates::Certificates;
use crate::bench::data_volume::text;
use crate::bench::server::{Binaries, Kind, Server, free_address};
use crate::calls::client::Client;
use crate::calls::command::{self, Printed};
use crate::calls::http::Site;
use crate::calls::timer::Outcome;
use crate::pb::etcdserverpb as pb;

const STATUS: &str = "/etcdserverpb.Maintenance/Status";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum History {
    /// etcd has only this setting, and keeps none all the same.
    Kept,
    Off,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) kind: Kind,
    pub(super) keys: u64,
    pub(super) through_follower: bool,
    pub(super) history: History,
}

pub(super) struct Store<'a> {
    pub(super) setup: Setup,
    /// The server that is called.
    pub(super) server: Server,
    /// The other members, or a server on restored data.
    pub(super) others: Vec<Server>,
    pub(super) client: Client,
    /// Host and port of the web UI, which a single Sternpost serves.
    pub(super) ui_address: String,
    /// The largest heap of a command since the row began.
    pub(super) command_mib: f64,
    binaries: &'a Binaries,
    directory: PathBuf,
}

impl<'a> Store<'a> {
    /// Starts the servers below an empty directory.
    pub(super) async fn start(
        setup: Setup,
        binaries: &'a Binaries,
        directory: PathBuf,
        flags: &[&str],
    ) -> Result<Store<'a>, Failure> {
        let ui_address = free_address()?;
        let prepare = |name: &str| {
            let mut server = new_server(setup, binaries, &directory.join(name))?;
            server.last_flags.extend(flags.iter().map(|&flag| flag.to_owned()));
            Ok::<Server, Failure>(server)
        };

        let (server, others) = if setup.through_follower {
            let mut members = [prepare("a")?, prepare("b")?, prepare("c")?];
            let tls = Certificates::make(&directory)?;
            for member in &mut members {
                member.tls = Some(tls.clone());
            }
            take_follower(Server::bootstrap(members).await?).await?
        } else {
            let mut server = prepare("server")?;
            if setup.kind.is_sternpost() {
                server.last_flags.push(format!("--listen-ui-urls=http://{ui_address}"));
            }
            server.run().await?;
            (server, Vec::new())
        };

        let client = Client::connect(&server).await?;
        Ok(Store { setup, server, others, client, ui_address, command_mib: 0.0, binaries, directory })
    }

    /// The servers that run.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.others.iter().chain([&self.server]).filter_map(Server::pid).collect()
    }

    /// Starts the stopped server over its data, and connects anew.
    pub(super) async fn start_again(&mut self) -> Outcome {
        self.server.run().await?;
        self.client = Client::connect(&self.server).await?;
        Ok(())
    }

    /// Starts one of the `others` over a data directory.
    pub(super) async fn start_other(&mut self, data: &str) -> Outcome {
        let mut server = new_server(self.setup, self.binaries, Path::new(data))?;
        server.run().await?;
        self.others.push(server);
        Ok(())
    }

    /// Starts an etcd whose cost does not count.
    pub(super) async fn start_etcd(&self) -> Result<Server, Failure> {
        let mut etcd = Server::new(Kind::Etcd, self.binaries, &self.directory.join("etcd"), &[])?;
        etcd.run().await?;
        Ok(etcd)
    }

    pub(super) fn gateway(&self) -> Site {
        Site::new(self.server.http_address(), self.server.tls.as_ref().map(|tls| &*tls.client))
    }

    /// The path of a file or folder beside the data. A single server's data is `server`.
    pub(super) fn path(&self, name: &str) -> Result<String, Failure> {
        Ok(text(&self.directory.join(name))?.to_owned())
    }

    /// Deletes those of the files and folders that exist.
    pub(super) fn discard(&self, names: &[&str]) -> Outcome {
        for path in names.iter().map(|name| self.directory.join(name)) {
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else if path.exists() {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Runs a command against the server: Sternpost's own, or etcdctl. Its output stays in the file `OUTPUT`.
    pub(super) async fn command(&mut self, words: &[&str]) -> Result<Printed, Failure> {
        let endpoint = self.server.endpoint();
        let tls = self.server.tls.clone();
        let mut words = [words, &["--endpoints", &endpoint]].concat();
        if let Some(Certificates { ca, certificate, key, .. }) = &tls {
            words.extend(["--cacert", ca, "--cert", certificate, "--key", key]);
        }

        if self.setup.kind.is_sternpost() {
            return self.run(&self.binaries.of(self.setup.kind)?, &words).await;
        }
        words.push("--command-timeout=1h");
        self.run(&self.binaries.etcdctl()?, &words).await
    }

    /// Runs a command on files: Sternpost's own, or etcdutl.
    pub(super) async fn file_command(&mut self, words: &[&str]) -> Result<Printed, Failure> {
        let kind = self.setup.kind;
        let program = if kind.is_sternpost() { self.binaries.of(kind)? } else { self.binaries.etcdutl()? };
        self.run(&program, words).await
    }

    async fn run(&mut self, program: &Path, words: &[&str]) -> Result<Printed, Failure> {
        // ext4 writes a file out at once if it was truncated.
        self.discard(&[command::OUTPUT])?;
        let (printed, heap_mib) = command::run(program, words, &self.directory).await?;
        self.command_mib = self.command_mib.max(heap_mib);
        Ok(printed)
    }
}

fn new_server(setup: Setup, binaries: &Binaries, data: &Path) -> Result<Server, Failure> {
    let mut server = Server::new(setup.kind, binaries, data, &[])?;
    if setup.kind == Kind::Etcd && setup.through_follower {
        server.kind = Kind::EtcdApart;
    }

    // At the usual cost, bcrypt would be all that the rows of users measure.
    server.last_flags = vec!["--log-level=error".to_owned(), "--bcrypt-cost=4".to_owned()];
    server.disable_scrub();
    if setup.history == History::Off {
        server.last_flags.push("--history-retention=0".to_owned());
    }
    Ok(server)
}

/// A follower, and the other two members.
async fn take_follower(members: [Server; 3]) -> Result<(Server, Vec<Server>), Failure> {
    let mut others = Vec::from(members);
    for _ in 0..1000 {
        let member = others.remove(0);
        let client = Client::connect(&member).await?;
        let status: pb::StatusResponse = client.call(STATUS, &pb::StatusRequest {}).await?;
        if status.leader != 0 && status.header.is_some_and(|header| header.member_id != status.leader) {
            return Ok((member, others));
        }
        others.push(member);
        sleep(Duration::from_millis(10)).await;
    }
    Err("no member follows a leader".into())
}
