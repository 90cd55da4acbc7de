//! The sender of a request, as far as the server can tell senders apart.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// Longer names are cut, in bytes.
const USER_BYTES_MAX: usize = 128;
const PROGRAM_BYTES_MAX: usize = 48;

/// A client. It has no port, because one program may open many connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrafficClient {
    /// The user, or else the name in the certificate; empty without either.
    user: String,
    /// `None` at a unix socket, and for the web UI.
    address: Option<IpAddr>,
    /// The first word of the header `user-agent`.
    program: String,
}

impl TrafficClient {
    pub fn new(user: &str, address: Option<IpAddr>, user_agent: &str) -> TrafficClient {
        let program = user_agent.split(' ').next().unwrap_or_default();
        TrafficClient {
            user: cut(user, USER_BYTES_MAX).to_owned(),
            address: address.map(|address| address.to_canonical()),
            program: cut(program, PROGRAM_BYTES_MAX).to_owned(),
        }
    }

    /// The same client under a user's name, unless that is empty.
    pub fn as_user(&self, user: &str) -> TrafficClient {
        TrafficClient::new(if user.is_empty() { &self.user } else { user }, self.address, &self.program)
    }

    pub fn is_user(&self, user: &str) -> bool {
        self.user == user
    }
}

/// As in `root@10.0.0.7 grpc-go/1.72.1`. It is not escaped.
impl fmt::Display for TrafficClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.user.is_empty() {
            write!(f, "{}@", self.user)?;
        }
        match self.address {
            Some(address) => write!(f, "{address}")?,
            None => f.write_str("local")?,
        }
        if self.program.is_empty() { Ok(()) } else { write!(f, " {}", self.program) }
    }
}

fn cut(text: &str, bytes_max: usize) -> &str {
    (0..=bytes_max.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}
