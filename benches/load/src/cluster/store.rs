//! The store under load: servers that the run starts, or one that is running already.

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::Failure;
use crate::bench::certificates::Certificates;
use crate::bench::data_volume::DataVolume;
use crate::bench::server::{Kind, Server};
use crate::cluster::Arguments;
use crate::cluster::link::Member;
use crate::cluster::run::{LAST_PAUSE, TIMEOUT};
use crate::pb::etcdserverpb as pb;
use crate::process::{self, Usage};

const STATUS: &str = "/etcdserverpb.Maintenance/Status";

pub(super) struct Store<'a> {
    pub(super) name: String,
    pub(super) members: Rc<[Member]>,
    /// The process of each member, as far as it is known.
    pub(super) pids: Rc<[Cell<Option<u32>>]>,
    pub(super) directories: Vec<PathBuf>,
    pub(super) servers: Vec<Server>,
    pub(super) volume: Option<&'a DataVolume>,
}

impl<'a> Store<'a> {
    /// The store at `--endpoint`. Errors: a data directory is missing.
    pub(super) fn running(arguments: &Arguments) -> Result<Store<'a>, Failure> {
        let directories = &arguments.data_dir;
        if let Some(missing) = directories.iter().find(|directory| !directory.is_dir()) {
            return Err(format!("--data-dir {} is no directory", missing.display()).into());
        }
        Ok(Store {
            name: arguments.endpoint.clone(),
            members: arguments.endpoint.split(',').map(|endpoint| Member::new(endpoint.to_owned(), None)).collect(),
            pids: arguments.server_pid.iter().map(|pid| Cell::new(Some(*pid))).collect(),
            directories: directories.clone(),
            servers: Vec::new(),
            volume: None,
        })
    }

    /// Starts one node or three members on fresh data.
    pub(super) async fn start(
        kind: Kind,
        arguments: &Arguments,
        quota_bytes: u64,
        volume: &'a DataVolume,
    ) -> Result<Store<'a>, Failure> {
        let tls = arguments.tls.then(|| Certificates::make(&volume.path())).transpose()?;
        let prepare = |name: &str| {
            let mut server = Server::new(kind, &arguments.binaries, &volume.path().join(name), &[])?;
            server.tls.clone_from(&tls);
            server.last_flags = vec![format!("--quota-backend-bytes={quota_bytes}")];
            if arguments.capacity.capacity {
                server.tune_compaction();
            }

            server.last_flags.extend_from_slice(&arguments.flags);
            if arguments.steady.is_chosen() || arguments.capacity.capacity {
                server.disable_scrub();
            }
            Ok::<Server, Failure>(server)
        };
        let mut servers = Vec::new();
        if arguments.members {
            servers.extend(Server::bootstrap([prepare("a")?, prepare("b")?, prepare("c")?]).await?);
        } else {
            let mut server = prepare("server")?;
            server.run().await?;
            servers.push(server);
        }

        let client = tls.map(|tls| tls.client);
        let member = |server: &Server| Member::new(server.endpoint(), client.clone());
        if arguments.members {
            // The first member serves the list and the snapshot, so it must have the same role in each run: follower.
            let leader = find_leader(&Vec::from_iter(servers.iter().map(member))).await?;
            servers.rotate_left(leader + 1);
        }

        Ok(Store {
            name: format!("{}, {}", kind.name(), if arguments.members { "three members" } else { "one node" }),
            members: servers.iter().map(member).collect(),
            pids: servers.iter().map(|server| Cell::new(server.pid())).collect(),
            directories: vec![volume.path()],
            servers,
            volume: Some(volume),
        })
    }

    /// True if the run has started several members, and so can stop them.
    pub(super) fn has_own_members(&self) -> bool {
        self.servers.len() > 1
    }

    /// The bytes that have reached the store's disk, if that is known.
    pub(super) fn written_bytes(&self) -> Result<Option<u64>, Failure> {
        self.volume.filter(|volume| volume.counts_disk()).map(|volume| volume.written(None)).transpose()
    }

    /// The same without a sync of the file system, which would delay requests.
    pub(super) fn written_bytes_without_sync(&self) -> Option<u64> {
        self.volume?.written_without_sync()
    }

    /// The CPU time of the running servers and of all ended child processes, so that a difference spans a restart.
    pub(super) fn cpu_time(&self) -> Duration {
        let running: u64 = self.servers.iter().filter_map(Server::pid).map(|pid| Usage::of(pid).cpu_micros).sum();
        Duration::from_micros(running + process::ended_children_micros())
    }

    pub(super) fn peer_addresses(&self) -> impl Iterator<Item = &str> {
        self.servers.iter().map(Server::peer_address)
    }

    /// How written bytes are counted.
    pub(super) fn counts_by(&self) -> &'static str {
        self.volume.map_or("/proc", DataVolume::counts_by)
    }

    /// The index of the leader.
    pub(super) async fn leader(&self) -> Result<usize, Failure> {
        find_leader(&self.members).await
    }

    pub(super) async fn stop(&mut self, member: usize) -> Result<(), Failure> {
        self.server(member)?.stop().await
    }

    /// Stops the servers in order.
    pub(super) async fn stop_all(&mut self) -> Result<(), Failure> {
        for server in &mut self.servers {
            server.stop().await?;
        }
        Ok(())
    }

    pub(super) async fn kill(&mut self, member: usize) -> Result<(), Failure> {
        self.server(member)?.kill().await
    }

    /// Starts a member on its data. Answers the time until its first linearizable read.
    pub(super) async fn start_again(&mut self, member: usize) -> Result<Duration, Failure> {
        let took = self.server(member)?.run().await?;
        for (pid, server) in self.pids.iter().zip(&self.servers) {
            pid.set(server.pid());
        }
        Ok(took)
    }

    fn server(&mut self, member: usize) -> Result<&mut Server, Failure> {
        Ok(self.servers.get_mut(member).ok_or("there is no such member")?)
    }
}

async fn find_leader(members: &[Member]) -> Result<usize, Failure> {
    let began = Instant::now();
    while began.elapsed() < TIMEOUT {
        for (index, member) in members.iter().enumerate() {
            if is_leader(member).await.map_err(|failure| format!("the status of {}: {failure}", member.endpoint))? {
                return Ok(index);
            }
        }
        sleep(LAST_PAUSE).await;
    }
    Err(format!("there is no leader after {TIMEOUT:?}").into())
}

async fn is_leader(member: &Member) -> Result<bool, Failure> {
    let status: pb::StatusResponse = member.connect().await?.call(STATUS, &pb::StatusRequest {}).await?;
    Ok(status.header.is_some_and(|header| header.member_id == status.leader))
}
