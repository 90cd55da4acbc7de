//! What outlives the crashes of a test server: its port, its directory and its settings.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use rpc_net::edge::Address;
use rpc_net::system::LISTENER_SHARES_BOUND_PORT;
use storage::Options;
use tempfile::TempDir;
use tokio::net::TcpSocket;

use super::ServerError;
use crate::embed::single_node_settings;
use crate::flags::Settings;

/// The program derives its limit from the process's file descriptors, which it raises. A test server leaves them alone.
const CONNECTIONS_MAX: usize = 10_000;
/// The server has the small buffers and segments of such a volume. So it starts soon, and tests meet flushes.
const VOLUME_BYTES: u64 = 64 << 20;

/// The address and the data directory of one test server.
#[derive(Debug)]
pub(super) struct ServerSite {
    pub(super) endpoint: String,
    pub(super) directory: TempDir,
    pub(super) settings: Settings,
    /// Bound, but never listening. While the server is down, the system refuses connections to the port, and gives the
    /// port to nobody who asks for a free one. `None` where it would keep the server's listener out.
    _reservation: Option<TcpSocket>,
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
        if first_address != Some(&Address::Tcp(address)) {
            return Err(ServerError::new("it is a single node with a port of its own; leave out --listen-client-urls"));
        }
        Ok(ServerSite {
            endpoint,
            directory,
            settings,
            _reservation: LISTENER_SHARES_BOUND_PORT.then_some(reservation),
        })
    }
}

pub(super) fn reserve_port() -> io::Result<(TcpSocket, SocketAddr)> {
    let socket = TcpSocket::new_v4()?;
    // Lets the server's listener share the port.
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}

fn settings(endpoint: &str, directory: &Path, flags: &[String]) -> Result<Settings, ServerError> {
    let flags = [&[format!("--listen-client-urls={endpoint}")], flags].concat();
    let options = Options { ballast_bytes: 0, ..Options::for_volume(VOLUME_BYTES) };
    single_node_settings(directory, &flags, CONNECTIONS_MAX, &options).map_err(ServerError::new)
}
