//! One URL to listen on: its address, TLS or not, and the requests it serves.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

/// One URL to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Where connections arrive.
    pub address: Address,
    /// True if connections begin with a TLS handshake.
    pub tls: bool,
    /// The requests served here.
    pub serves: Serves,
    /// True if the URL said `localhost`: the address is 127.0.0.1, and `::1` is served too.
    pub localhost: bool,
}

/// An address that a socket can listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// A TCP address.
    Tcp(SocketAddr),
    /// The path of a socket file.
    Unix(PathBuf),
}

/// The kinds of request that an endpoint serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serves {
    /// gRPC and the HTTP routes.
    Everything,
    /// gRPC alone.
    Grpc,
    /// The HTTP routes alone.
    Http,
    /// The health and metrics routes alone.
    Probes,
    /// The web UI.
    Ui,
}

impl Endpoint {
    /// True if other machines can reach the keys here without TLS.
    pub fn is_open_to_others(&self) -> bool {
        let for_others = matches!(self.address, Address::Tcp(address) if !address.ip().is_loopback());
        for_others && !self.tls && matches!(self.serves, Serves::Everything | Serves::Grpc)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secure = if self.tls { "s" } else { "" };
        match &self.address {
            Address::Tcp(address) => write!(f, "http{secure}://{address}"),
            Address::Unix(path) => write!(f, "unix{secure}://{}", path.display()),
        }
    }
}

impl fmt::Display for Serves {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Serves::Everything => "everything",
            Serves::Grpc => "grpc",
            Serves::Http => "http",
            Serves::Probes => "metrics",
            Serves::Ui => "ui",
        })
    }
}
