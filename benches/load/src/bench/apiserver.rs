//! A real kube-apiserver on the loopback address, with the server under measurement as its store.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use http::{Request, StatusCode};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::Failure;
use crate::bench::certificates::Certificates;
use crate::bench::server::free_address;

/// How long a start may take.
const START_TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// A process, which its drop kills.
pub(crate) struct Apiserver {
    child: Child,
    address: String,
    certificates: Certificates,
    log: PathBuf,
}

impl Apiserver {
    /// Starts one with its files in `directory`, and waits until it is ready.
    pub(crate) async fn start(store: &str, directory: &Path) -> Result<Apiserver, Failure> {
        let program = std::env::var("KUBE_APISERVER_BINARY").map_err(|_| "KUBE_APISERVER_BINARY names no program")?;
        let certificates = Certificates::make(directory)?;
        let address = free_address()?;
        let (host, port) = address.split_once(':').ok_or("an address without a port")?;
        let log = directory.join("apiserver.log");
        let output = File::create(&log)?;

        let Certificates { ca, certificate, key, .. } = &certificates;
        let mut command = Command::new(&program);
        command.args(["--etcd-servers", store, "--bind-address", host, "--secure-port", port]);
        // The reconciler refuses a loopback address.
        command.args(["--advertise-address", host, "--endpoint-reconciler-type=none"]);
        command.args(["--tls-cert-file", certificate, "--tls-private-key-file", key, "--client-ca-file", ca]);
        command.args(["--service-account-key-file", certificate, "--service-account-signing-key-file", key]);
        command.args(["--service-account-issuer=load", "--service-cluster-ip-range=10.0.0.0/24"]);
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = command.spawn().map_err(|error| format!("{program}: {error}"))?;
        let mut apiserver = Apiserver { child, address, certificates, log };

        let began = Instant::now();
        while let Err(failure) = apiserver.check_ready().await {
            if apiserver.child.try_wait()?.is_some() || began.elapsed() > START_TIMEOUT {
                return Err(failure);
            }
            sleep(POLL).await;
        }
        Ok(apiserver)
    }

    /// Errors: `/readyz`, which includes the store, does not answer with 200.
    pub(crate) async fn check_ready(&self) -> Result<(), Failure> {
        let cause = match timeout(PROBE_TIMEOUT, self.readyz()).await {
            Ok(Ok(StatusCode::OK)) => return Ok(()),
            Ok(Ok(status)) => status.to_string(),
            Ok(Err(failure)) => failure.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let last = log.trim_end().lines().next_back().unwrap_or_default();
        Err(format!("kube-apiserver is not ready: {cause}; its log ends with: {last}").into())
    }

    async fn readyz(&self) -> Result<StatusCode, Failure> {
        let socket = TcpStream::connect(&self.address).await?;
        let name = socket.peer_addr()?.ip().into();
        let socket = TlsConnector::from(self.certificates.client.clone()).connect(name, socket).await?;
        let (requests, connection) = h2::client::handshake(socket).await?;
        // It ends when the request is dropped.
        tokio::spawn(connection);

        let request = Request::get(format!("https://{}/readyz", self.address)).body(())?;
        let (answer, _) = requests.ready().await?.send_request(request, true)?;
        Ok(answer.await?.status())
    }
}

impl Drop for Apiserver {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
