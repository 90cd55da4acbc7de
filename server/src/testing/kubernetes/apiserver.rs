//! The process of a kube-apiserver.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rpc_net::system::LISTENER_SHARES_BOUND_PORT;
use rustls::{ClientConnection, StreamOwned};
use storage::BoxError;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;

use super::KubernetesError;
use super::credentials::Credentials;

/// Becomes the program, and leaves a shell that kills their process group when the test's end of the pipe closes.
const GUARDED: &str = r#"exec 3<&0; { read -r _ <&3; kill -s KILL 0; } & exec "$@" </dev/null 3<&-"#;

const FLAGS: [&str; 8] = [
    "--bind-address=127.0.0.1",
    // The service `kubernetes` would refuse a loopback address as its endpoint.
    "--advertise-address=127.0.0.1",
    "--endpoint-reconciler-type=none",
    "--allow-privileged=true",
    "--authorization-mode=RBAC",
    "--service-account-issuer=https://kubernetes.default.svc",
    "--service-cluster-ip-range=10.0.0.0/24",
    // No controller makes the accounts that pods would need.
    "--disable-admission-plugins=ServiceAccount",
];

/// The second shows that the apiserver reaches its store, and has made the namespace.
const READY_PATHS: [&str; 2] = ["/readyz", "/api/v1/namespaces/default"];
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The lines of its log that an error shows.
const LOG_LINES: usize = 10;

/// Dropping it kills the process.
#[derive(Debug)]
pub(super) struct Apiserver {
    child: Arc<Mutex<Child>>,
    address: SocketAddr,
    log: PathBuf,
    /// Keeps the port from others, as that of a test server does.
    _reservation: Option<TcpSocket>,
}

impl Apiserver {
    pub(super) fn spawn(
        program: &Path,
        flags: &[String],
        directory: &Path,
        (reservation, address): (TcpSocket, SocketAddr),
    ) -> io::Result<Apiserver> {
        let reservation = LISTENER_SHARES_BOUND_PORT.then_some(reservation);
        let log = directory.join("apiserver.log");
        let output = File::create(&log)?;

        let mut command = Command::new("/bin/sh");
        command.args(["-c", GUARDED, "sh"]).arg(program).args(FLAGS).arg(format!("--secure-port={}", address.port()));
        command.arg("--cert-dir").arg(directory).args(flags);
        command.process_group(0).stdin(Stdio::piped()).stdout(output.try_clone()?).stderr(output);

        Ok(Apiserver { child: Arc::new(Mutex::new(command.spawn()?)), address, log, _reservation: reservation })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn log(&self) -> &Path {
        &self.log
    }

    /// Asks on a thread of its own, so that the future works under any executor.
    pub(super) async fn ready(&self, credentials: &Credentials) -> Result<(), KubernetesError> {
        let child = Arc::clone(&self.child);
        let address = self.address;
        let credentials = credentials.clone();
        let (report, reported) = oneshot::channel();
        let ask = move || {
            let outcome = await_ready(&child, address, &credentials, || report.is_closed());
            drop(report.send(outcome));
        };
        std::thread::Builder::new().name("kubernetes".to_owned()).spawn(ask).map_err(super::not_started)?;

        let outcome = reported.await.unwrap_or_else(|_| Err("was not asked, because a thread panicked".to_owned()));
        outcome.map_err(|why| {
            KubernetesError::Apiserver(format!("kube-apiserver {why}; its log ends:\n{}", self.log_end()))
        })
    }

    fn log_end(&self) -> String {
        let log = std::fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);

        let lines: Vec<&str> = log.lines().filter(|line| !line.is_empty()).collect();
        lines.split_at(lines.len().saturating_sub(LOG_LINES)).1.join("\n")
    }
}

impl Drop for Apiserver {
    fn drop(&mut self) {
        let mut child = self.child.lock();
        // It may have ended by itself. The wait closes the pipe, which ends the shell beside it.
        drop(child.kill());
        drop(child.wait());
    }
}

fn await_ready(
    child: &Mutex<Child>,
    address: SocketAddr,
    credentials: &Credentials,
    is_cancelled: impl Fn() -> bool,
) -> Result<(), String> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let Err(why) = READY_PATHS.iter().try_for_each(|path| get(address, credentials, path)) else { return Ok(()) };
        if let Ok(Some(status)) = child.lock().try_wait() {
            return Err(format!("has ended ({status})"));
        }
        if Instant::now() >= deadline || is_cancelled() {
            return Err(format!("is not ready after {READY_TIMEOUT:?} ({why})"));
        }

        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Errors: the status is not 200.
fn get(address: SocketAddr, credentials: &Credentials, path: &str) -> Result<(), BoxError> {
    let socket = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT)?;
    socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    let mut stream =
        StreamOwned::new(ClientConnection::new(Arc::clone(&credentials.tls), address.ip().into())?, socket);

    let request = format!("GET {path} HTTP/1.0\r\nAuthorization: Bearer {}\r\n\r\n", credentials.token);
    stream.write_all(request.as_bytes())?;
    let mut status = String::new();
    BufReader::new(stream).read_line(&mut status)?;

    if status.split(' ').nth(1) == Some("200") { Ok(()) } else { Err(format!("{path}: {}", status.trim()).into()) }
}
