//! A real server within a test's process, for testing clients of the etcd API.
//!
//! ```
//! # use server::testing::Server;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let server = Server::start().await;
//! println!("give {} to the client", server.endpoint());
//!
//! let mut server = Server::builder().simulated_disk().start().await?;
//! server.crash().await; // a power cut
//! server.restart().await?; // at the same endpoint, with every acknowledged write
//! # Ok(())
//! # }
//! ```
//!
//! Each server has threads of its own, so the futures here work under any executor, or under [`block_on`]. Many
//! servers run side by side. [`Kubernetes`] adds a real kube-apiserver.
//!
//! A server sets no allocator, logger, panic hook, signal handler or resource limit, and reads no `ETCD_` variable. It
//! logs through `tracing`, if the process has a global subscriber.

mod builder;
mod error;
mod kubernetes;
mod site;
mod unsynced_fs;

use std::path::Path;
use std::sync::Arc;

use storage::Keyspace;
pub use storage::block_on;
use storage::fs::sim::CrashStyle;
use storage::fs::{FileSystem, SimFs};

use crate::embed::process::{Ending, Host, ServerProcess};
pub use builder::ServerBuilder;
pub use error::ServerError;
pub use kubernetes::{Kubernetes, KubernetesBuilder, KubernetesError};
use site::ServerSite;
use unsynced_fs::UnsyncedFs;

/// A single node on a free port of 127.0.0.1. Dropping it ends the server and removes its directory.
#[derive(Debug)]
pub struct Server {
    /// `None` after a crash or a stop. As the first field, it ends before its directory is removed.
    process: Option<(ServerProcess, Keyspace)>,
    site: ServerSite,
    disk: Option<SimFs>,
    /// The seed of the next power cut.
    seed: u64,
}

impl Server {
    /// Starts an empty server in a temporary directory. It accepts calls when this returns.
    ///
    /// # Panics
    ///
    /// If the system refuses a directory, a port or a thread. [`ServerBuilder::start`] returns that error instead.
    pub async fn start() -> Server {
        Server::builder().start().await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Begins to describe a server with flags, or on a simulated disk.
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    /// The URL for clients, such as `http://127.0.0.1:40123`. It stays the same through crashes and restarts.
    pub fn endpoint(&self) -> &str {
        &self.site.endpoint
    }

    /// The keyspace that clients see; `None` after a crash or a stop. Each start opens a new one, so ask again after a
    /// restart. Calls on it bypass RBAC. Leave closing it to the server.
    pub fn keyspace(&self) -> Option<&Keyspace> {
        self.process.as_ref().map(|(_, keyspace)| keyspace)
    }

    /// The temporary data directory, which the server never fsyncs. On a simulated disk, the data lies at this path of
    /// that disk.
    pub fn data_dir(&self) -> &Path {
        self.site.directory.path()
    }

    /// The simulated disk, for making it fail or fill up; `None` for a real directory.
    ///
    /// A power cut replaces the disk by what has survived, so ask again after a crash or a restart. A server whose
    /// disk fails ends, as the program does, and [`restart`](Server::restart) brings it back.
    pub fn disk(&self) -> Option<&SimFs> {
        self.disk.as_ref()
    }

    /// Ends the server at once. Calls under way get no answer, and new connections are refused.
    ///
    /// On a simulated disk this is a power cut, which keeps a random part of the sectors that were not fsynced. In a
    /// real directory nothing that was written is lost, as after `kill -9`.
    pub async fn crash(&mut self) {
        self.crash_with(CrashStyle::Sectors).await;
    }

    /// Like [`crash`](Server::crash), with a choice of the unsynced changes that survive on a simulated disk.
    pub async fn crash_with(&mut self, style: CrashStyle) {
        self.end(Ending::Crash).await;
        self.disk = self.disk.as_ref().map(|disk| disk.crash(style, self.seed));
        self.seed = self.seed.wrapping_add(1);
    }

    /// Ends the server in order, as `SIGTERM` ends the program: calls under way get 3 seconds to finish.
    pub async fn stop(&mut self) {
        self.end(Ending::InOrder).await;
    }

    /// Starts the server again with its data, at the same endpoint. A server that still runs is stopped first.
    /// A simulated disk that a fault has frozen goes through a power cut.
    ///
    /// Errors: the start is refused, for example because the data is corrupt. The server is then down.
    pub async fn restart(&mut self) -> Result<(), ServerError> {
        self.stop().await;
        if self.disk.as_ref().is_some_and(SimFs::is_frozen) {
            self.crash().await;
        }

        let fs: Arc<dyn FileSystem> = match self.disk.clone() {
            Some(disk) => Arc::new(disk),
            None => Arc::new(UnsyncedFs),
        };
        let host = Host { fs, simulated_disk: self.disk.clone(), at_drop: Ending::Crash };
        let (process, started) =
            ServerProcess::start(self.site.settings.clone(), host).await.map_err(ServerError::new)?;
        self.process = Some((process, started.keyspace));
        Ok(())
    }

    async fn end(&mut self, ending: Ending) {
        if let Some((process, _)) = self.process.take() {
            // After a crash or a failed disk, an error is expected.
            drop(process.end(ending).await);
        }
    }
}
