//! The real server within your program: it serves the etcd API, and your code uses the same keyspace in process.
//!
//! ```
//! # use server::embed::Server;
//! # use storage::Put;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! let server = Server::builder(&dir).listen("http://127.0.0.1:0").start().await?;
//! println!("clients connect to {}", server.endpoint());
//!
//! server.keyspace().put(Put::new("greeting", "hello")?).await?;
//! server.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The server is a single node. It has threads of its own, so the futures here work under any executor. It sets no
//! allocator, logger, signal handler or resource limit, and reads no `ETCD_` variable. It logs through `tracing`, if
//! the process has a global subscriber.
//!
//! A panic in a client's call stops the server. To learn of it, the first start adds a panic hook, which calls the
//! earlier one.

mod builder;
mod cancelled;
mod error;
mod panic_watch;
pub(crate) mod process;

use storage::Keyspace;

pub use builder::ServerBuilder;
pub(crate) use builder::single_node_settings;
pub use error::StartError;
use process::{Ending, ServerProcess, Started};

/// A running server. Dropping it is a [`shutdown`](Server::shutdown) that blocks the thread, and reports no error.
#[derive(Debug)]
pub struct Server {
    process: ServerProcess,
    started: Started,
}

impl Server {
    /// Begins to describe a server on this data directory, which the start creates if it is missing.
    pub fn builder(data_dir: impl AsRef<std::path::Path>) -> ServerBuilder {
        ServerBuilder::new(data_dir.as_ref())
    }

    /// The first URL that the server listens on, with the port that it got.
    pub fn endpoint(&self) -> &str {
        &self.started.endpoint
    }

    /// The keyspace that clients see. Calls on it bypass RBAC and the limits of requests, but not the quota.
    ///
    /// Leave closing it to the server. If its disk fails, the server stops serving, and [`Keyspace::failed`] resolves.
    pub fn keyspace(&self) -> &Keyspace {
        &self.started.keyspace
    }

    /// Ends the server as `SIGTERM` ends the program: calls under way get 3 seconds, and the keyspace is flushed.
    /// Then the directory and the ports are free, even if clones of the keyspace remain.
    ///
    /// Errors: the error that has ended the keyspace, before or during the shutdown; `NoSpace` if a put was still
    /// waiting for space, as with [`Keyspace::close`].
    pub async fn shutdown(self) -> Result<(), storage::Error> {
        self.process.end(Ending::InOrder).await
    }
}
