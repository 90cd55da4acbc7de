//! A real kube-apiserver on a test server.

mod apiserver;
mod credentials;
mod programs;

use std::fmt;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use storage::Keyspace;
use tempfile::TempDir;

use self::apiserver::Apiserver;
use self::credentials::Credentials;
use super::{Server, ServerBuilder, ServerError};

/// A real kube-apiserver on 127.0.0.1, which stores its objects in a test [`Server`].
///
/// As with envtest, no controller, scheduler or kubelet runs. Dropping it ends both servers and removes their files. The
/// apiserver also ends if the test's process is killed.
///
/// ```no_run
/// # use server::testing::Kubernetes;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut kubernetes = Kubernetes::start().await?;
/// println!("give {} to the client", kubernetes.kubeconfig().display());
/// kubernetes.cut_power().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Kubernetes {
    /// As the first field, it ends before its store and its files.
    apiserver: Apiserver,
    store: Server,
    credentials: Credentials,
    directory: TempDir,
}

/// The description of a cluster that is about to start; see [`Kubernetes::builder`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `start`"]
pub struct KubernetesBuilder {
    store: ServerBuilder,
    program: Option<PathBuf>,
    flags: Vec<String>,
}

/// Why Kubernetes does not run. Each text names the cause.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
#[derive(thiserror::Error)]
pub enum KubernetesError {
    /// A program is not installed. The text says how to get it.
    #[error("{0}")]
    MissingProgram(String),
    /// The store did not start.
    #[error("{0}")]
    Store(#[from] ServerError),
    /// The apiserver did not start, has ended, or does not become ready. The text has the end of its log.
    #[error("{0}")]
    Apiserver(String),
}

impl Kubernetes {
    /// Starts an empty cluster whose store has a simulated disk. It is ready when this returns, after a few seconds.
    ///
    /// It finds `kube-apiserver` as envtest does: at `TEST_ASSET_KUBE_APISERVER`, in the directory `KUBEBUILDER_ASSETS`,
    /// or else on the `PATH`.
    pub async fn start() -> Result<Kubernetes, KubernetesError> {
        Kubernetes::builder().start().await
    }

    /// Begins to describe a cluster with flags, another program or another store.
    pub fn builder() -> KubernetesBuilder {
        KubernetesBuilder { store: Server::builder().simulated_disk(), program: None, flags: Vec::new() }
    }

    /// The kubeconfig of an administrator.
    pub fn kubeconfig(&self) -> &Path {
        &self.credentials.kubeconfig
    }

    /// The URL of the apiserver, such as `https://127.0.0.1:40123`.
    pub fn url(&self) -> String {
        format!("https://{}", self.apiserver.address())
    }

    /// A `kubectl` command for this cluster. The program is found as `kube-apiserver` is. Errors: `MissingProgram`.
    pub fn kubectl(&self) -> Result<Command, KubernetesError> {
        let mut command = Command::new(programs::find("kubectl")?);
        command.env("KUBECONFIG", self.kubeconfig()).env("KUBECACHEDIR", self.directory.path().join("cache"));
        Ok(command)
    }

    /// The file with the output of the apiserver.
    pub fn log(&self) -> &Path {
        self.apiserver.log()
    }

    /// The keyspace with the objects, below `/registry/`; `None` while the store is down. Ask again after a power cut.
    pub fn keyspace(&self) -> Option<&Keyspace> {
        self.store.keyspace()
    }

    /// The store, to crash it, to leave it down, or to make its disk fail.
    pub fn store(&mut self) -> &mut Server {
        &mut self.store
    }

    /// Cuts the power of the store, starts it again, and waits until the apiserver is ready. The apiserver keeps running.
    pub async fn cut_power(&mut self) -> Result<(), KubernetesError> {
        self.store.crash().await;
        self.store.restart().await?;
        self.ready().await
    }

    /// Waits up to a minute until the apiserver is ready, and reads from its store.
    pub async fn ready(&self) -> Result<(), KubernetesError> {
        self.apiserver.ready(&self.credentials).await
    }
}

impl KubernetesBuilder {
    /// Adds a flag of kube-apiserver, such as `--feature-gates=WatchList=true`. It comes after the defaults.
    pub fn flag(mut self, flag: impl Into<String>) -> KubernetesBuilder {
        self.flags.push(flag.into());
        self
    }

    /// Names the kube-apiserver, instead of searching for one.
    pub fn program(self, path: impl Into<PathBuf>) -> KubernetesBuilder {
        KubernetesBuilder { program: Some(path.into()), ..self }
    }

    /// Describes the store. The default is `Server::builder().simulated_disk()`.
    pub fn store(self, store: ServerBuilder) -> KubernetesBuilder {
        KubernetesBuilder { store, ..self }
    }

    /// Starts an empty cluster, as [`Kubernetes::start`] does.
    pub async fn start(self) -> Result<Kubernetes, KubernetesError> {
        let program = self.program.map_or_else(|| programs::find("kube-apiserver"), programs::check)?;
        let store = self.store.start().await?;

        let directory = tempfile::Builder::new()
            .prefix("sternpost-kubernetes-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .map_err(not_started)?;
        let (reservation, address) = super::site::reserve_port().map_err(not_started)?;
        let credentials = Credentials::write(directory.path(), address).map_err(not_started)?;

        let flags =
            [vec![format!("--etcd-servers={}", store.endpoint())], credentials.flags.clone(), self.flags].concat();
        let apiserver = Apiserver::spawn(&program, &flags, directory.path(), (reservation, address));
        let kubernetes = Kubernetes { apiserver: apiserver.map_err(not_started)?, store, credentials, directory };

        kubernetes.ready().await?;
        Ok(kubernetes)
    }
}

fn not_started(error: impl fmt::Display) -> KubernetesError {
    KubernetesError::Apiserver(format!("cannot start kube-apiserver: {error}"))
}

/// The same text, because `unwrap` and a test's `?` print this one.
impl fmt::Debug for KubernetesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
