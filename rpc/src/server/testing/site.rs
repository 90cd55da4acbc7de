//! What outlives the crashes of a test server: its port, its directory and its settings.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use rpc_cli::Stop;
use rpc_net::edge::Address;
use storage::Options;
use tempfile::TempDir;
use tokio::net::TcpSocket;

use super::ServerError;
use crate::flags::{self, Settings};

/// The program derives its limit from the process's file descriptors, which it raises. A test server leaves them alone.
const CONNECTIONS_MAX: usize = 10_000;
/// The server has the small buffers and segments of such a volume. So it starts soon, and tests meet flushes.
const VOLUME_BYTES: u64 = 64 << 20;

/// The place of one test server.
#[derive(Debug)]
pub(super) struct ServerSite {
    pub(super) endpoint: String,
    pub(super) directory: TempDir,
    pub(super) settings: Settings,
    /// Bound, but never listening. While the server is down, the system refuses connections to the port, and gives the
    /// port to nobody who asks for a free one.
    _reservation: TcpSocket,
}

impl ServerSite {
    /// Takes a free port and a new directory.
    pub(super) fn reserve(scheme: &str, flags: &[String]) -> Result<ServerSite, ServerError> {
        let (reservation, address) =
            reserve_port().map_err(|error| ServerError::new(format_args!("no free port on 127.0.0.1: {error}")))?;
        let directory = tempfile::Builder::new().prefix("sternpost-").tempdir();
        let directory = directory.map_err(|error| ServerError::new(format_args!("no temporary directory: {error}")))?;
        let endpoint = format!("{scheme}://{address}");
        let settings = settings(&endpoint, directory.path(), flags)?;

        let first_address = settings.listen.first().map(|endpoint| &endpoint.address);
        let is_in_place = settings.data_dir == directory.path() && first_address == Some(&Address::Tcp(address));
        if !is_in_place || settings.node.replicated != Some(false) {
            return Err(ServerError::new(
                "it is a single node with a directory and a port of its own; \
                 leave out --data-dir, --listen-client-urls, --replicated and --config-file",
            ));
        }
        Ok(ServerSite { endpoint, directory, settings, _reservation: reservation })
    }
}

fn reserve_port() -> io::Result<(TcpSocket, SocketAddr)> {
    let socket = TcpSocket::new_v4()?;
    // Lets the server's listener share the port.
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}

fn settings(endpoint: &str, directory: &Path, flags: &[String]) -> Result<Settings, ServerError> {
    let mut arguments = vec![
        format!("--data-dir={}", directory.display()),
        format!("--listen-client-urls={endpoint}"),
        "--replicated=false".to_owned(),
    ];
    arguments.extend_from_slice(flags);
    let options = |_: &Path| Options { ballast_bytes: 0, ..Options::for_volume(VOLUME_BYTES) };
    flags::parse(&arguments, &[], || Ok(CONNECTIONS_MAX), &options).map_err(|stop| match stop {
        Stop::Print(_) => ServerError::new("--help and --version start no server"),
        Stop::Usage(text) | Stop::Refused(text) => ServerError::new(text),
    })
}
