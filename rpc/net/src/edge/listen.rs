//! Sockets that listen at an endpoint.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixStream};
use tracing::warn;

use super::endpoint::{Address, Endpoint};
use super::unix::UnixSocket;

/// Connections that the kernel queues until they are accepted.
const BACKLOG: u32 = 1024;
/// Idle time before a TCP keep-alive probe, and between probes. The watches of a vanished machine end in minutes; HTTP/2 pings would need
/// hours.
const PROBE_AFTER: Duration = Duration::from_secs(30);

/// A socket that listens at an endpoint; clones share it, and the last one closes it.
#[derive(Clone, Debug)]
pub struct Listener {
    endpoint: Endpoint,
    socket: Arc<Socket>,
}

#[derive(Debug)]
enum Socket {
    /// Over TCP.
    Tcp(TcpListener),
    /// On a socket file.
    Unix(UnixSocket),
}

/// One accepted connection.
#[derive(Debug)]
pub(crate) enum Accepted {
    /// Over TCP, and from where.
    Tcp(TcpStream, SocketAddr),
    /// On a socket file.
    Unix(UnixStream),
}

impl AsFd for Accepted {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Accepted::Tcp(stream, _) => stream.as_fd(),
            Accepted::Unix(stream) => stream.as_fd(),
        }
    }
}

/// Listens at every endpoint, or at none; the error names the endpoint. Needs a runtime.
/// The listeners are in the order of `endpoints`, followed by one on `::1` for each `localhost`.
pub async fn bind(endpoints: &[Endpoint]) -> Result<Vec<Listener>, String> {
    let mut listeners = Vec::with_capacity(endpoints.len());
    for endpoint in endpoints {
        let bound = bind_one(endpoint.clone()).await;
        listeners.push(bound.map_err(|error| format!("cannot listen on {endpoint}: {error}"))?);
    }
    let twins: Vec<Endpoint> = listeners.iter().filter_map(|listener| ipv6_twin(&listener.endpoint)).collect();
    for twin in twins.into_iter().filter(|twin| endpoints.iter().all(|named| named.address != twin.address)) {
        match bind_one(twin.clone()).await {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                warn!(address = %twin, "in use by another program, which clients of localhost may reach instead")
            }
            // The machine has no IPv6.
            Err(_) => {}
        }
    }
    Ok(listeners)
}

fn ipv6_twin(endpoint: &Endpoint) -> Option<Endpoint> {
    let Address::Tcp(bound) = endpoint.address else { return None };
    let address = Address::Tcp((Ipv6Addr::LOCALHOST, bound.port()).into());
    endpoint.localhost.then_some(Endpoint { address, ..*endpoint })
}

async fn bind_one(mut endpoint: Endpoint) -> io::Result<Listener> {
    let socket = match &mut endpoint.address {
        Address::Tcp(address) => {
            let listener = bind_tcp(*address)?;
            // Port 0 becomes the port that the system chose.
            *address = listener.local_addr()?;
            Socket::Tcp(listener)
        }
        Address::Unix(path) => Socket::Unix(UnixSocket::bind(path).await?),
    };
    Ok(Listener { endpoint, socket: Arc::new(socket) })
}

fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    // As in Go, 0.0.0.0 includes IPv6: one socket for both families, if the machine has IPv6.
    if address.ip() == IpAddr::V4(Ipv4Addr::UNSPECIFIED)
        && let Ok(listener) = bind_exactly((Ipv6Addr::UNSPECIFIED, address.port()).into())
    {
        return Ok(listener);
    }
    bind_exactly(address)
}

fn bind_exactly(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // A restart must not wait for connections of the last run that the kernel still remembers.
    socket.set_reuseaddr(true)?;
    if address.ip() == IpAddr::V6(Ipv6Addr::UNSPECIFIED) {
        // Overrides the system's default.
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

fn prepare_tcp(stream: &TcpStream) -> io::Result<()> {
    // Replies are small and awaited: Nagle's algorithm would delay them.
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, PROBE_AFTER)?;
    sockopt::set_tcp_keepintvl(stream, PROBE_AFTER)?;
    Ok(())
}

impl Listener {
    /// Where it listens.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The next connection. Dropping the future loses none.
    pub(super) async fn accept(&self) -> io::Result<Accepted> {
        match &*self.socket {
            Socket::Tcp(listener) => {
                let (stream, from) = listener.accept().await?;
                prepare_tcp(&stream)?;
                Ok(Accepted::Tcp(stream, from))
            }
            Socket::Unix(socket) => socket.accept().await.map(Accepted::Unix),
        }
    }
}
