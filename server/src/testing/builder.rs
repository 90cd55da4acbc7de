//! The choices that a test has before its server starts.

use storage::fs::SimFs;

use super::site::ServerSite;
use super::{Server, ServerError};

/// The description of a server that is about to start; see [`Server::builder`].
#[derive(Clone, Debug, Default)]
#[must_use = "nothing happens before `start`"]
pub struct ServerBuilder {
    flags: Vec<String>,
    uses_tls: bool,
    is_simulated: bool,
    seed: u64,
}

impl ServerBuilder {
    /// Adds a flag of the program, such as `--quota-backend-bytes=1000000`.
    ///
    /// The start refuses flags that change the data directory or the client URL. The server is always a single node: it
    /// refuses or ignores the flags for members. The flags for logging have no effect.
    pub fn flag(mut self, flag: impl Into<String>) -> ServerBuilder {
        self.flags.push(flag.into());
        self
    }

    /// Makes the endpoint an `https://` URL. The flags `--cert-file` and `--key-file`, or `--auto-tls`, give the
    /// certificate.
    pub fn https(self) -> ServerBuilder {
        ServerBuilder { uses_tls: true, ..self }
    }

    /// Keeps the data on a simulated disk in memory, which can lose power, fail and fill up.
    pub fn simulated_disk(self) -> ServerBuilder {
        ServerBuilder { is_simulated: true, ..self }
    }

    /// Sets the seed that chooses the sectors which survive a power cut. The default is 0. A seed does not fix the
    /// moment of the cut.
    pub fn seed(self, seed: u64) -> ServerBuilder {
        ServerBuilder { seed, ..self }
    }

    /// Starts an empty server. It accepts calls when this returns.
    ///
    /// Errors: a flag is wrong; the system refuses a directory, a port or a thread.
    pub async fn start(self) -> Result<Server, ServerError> {
        let scheme = if self.uses_tls { "https" } else { "http" };
        let site = ServerSite::reserve(scheme, &self.flags)?;
        let mut server = Server { process: None, site, disk: self.is_simulated.then(SimFs::new), seed: self.seed };
        server.restart().await?;
        Ok(server)
    }
}
