//! Keeps gRPC clients away while HTTP probes are answered.
//!
//! Most gRPC clients stay with an address that has sent its SETTINGS frame, however many calls it refuses. So a banned
//! connection is closed before that frame. TLS offers only HTTP/1.1, which probes accept and gRPC clients do not.
//!
//! Each closed connection makes its client wait longer before the next. A client without another address would return
//! long after the ban's end, and lose its leases. So a ban may first *hold* the connection, as a starting etcd does: it
//! stays unread, and is served as soon as the ban ends.
//!
//! A connection that is older than the ban gets GOAWAY with its next answer. Closing it at once would leave its client
//! in doubt whether a write was applied.

use std::fmt;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use rustls::server::Acceptor;

use super::frame_head::PREFACE;

/// How often a held connection asks whether the ban has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// A whole TLS record, with its head.
const PEEK_BYTES: usize = (16 << 10) + 5;

type Condition = Arc<dyn Fn() -> bool + Send + Sync>;

/// Says when HTTP/2 is banned; by default never.
#[derive(Clone, Default)]
pub struct Http2Ban {
    applies: Option<Condition>,
    holds: Option<Condition>,
}

impl Http2Ban {
    pub fn during(condition: impl Fn() -> bool + Send + Sync + 'static) -> Http2Ban {
        Http2Ban { applies: Some(Arc::new(condition)), holds: None }
    }

    /// While `condition` is true too, a gRPC client's connection is held, for at most the handshake timeout.
    pub fn holding_while(self, condition: impl Fn() -> bool + Send + Sync + 'static) -> Http2Ban {
        Http2Ban { holds: Some(Arc::new(condition)), ..self }
    }

    pub(in crate::edge) fn applies(&self) -> bool {
        self.applies.as_ref().is_some_and(|condition| condition())
    }

    fn holds(&self) -> bool {
        self.holds.as_ref().is_some_and(|condition| condition()) && self.applies()
    }

    /// Waits while a new connection is to be held. It takes no byte from the socket.
    pub(in crate::edge) async fn hold(&self, socket: BorrowedFd<'_>, has_tls: bool) {
        let mut caller = Caller::Unknown;
        while self.holds() {
            if caller == Caller::Unknown {
                caller = Caller::at(socket, has_tls);
            }
            if caller == Caller::Other {
                return;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

impl fmt::Debug for Http2Ban {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Http2Ban").field(&self.applies()).finish()
    }
}

/// What the first bytes of a connection say about its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    /// Too few bytes have arrived.
    Unknown,
    /// It speaks HTTP/2, and not HTTP/1.1.
    Grpc,
    Other,
}

impl Caller {
    /// The socket must not block.
    fn at(socket: BorrowedFd<'_>, has_tls: bool) -> Caller {
        let mut first = vec![0; PEEK_BYTES];
        match recv(socket, first.as_mut_slice(), RecvFlags::PEEK) {
            Err(Errno::AGAIN | Errno::INTR) => return Caller::Unknown,
            Err(_) | Ok((0, _)) => return Caller::Other,
            Ok((bytes, _)) => first.truncate(bytes),
        }

        if has_tls { Caller::of_client_hello(&first) } else { Caller::of_plain_bytes(&first) }
    }

    fn of_plain_bytes(first: &[u8]) -> Caller {
        if first.starts_with(PREFACE) {
            Caller::Grpc
        } else if PREFACE.starts_with(first) {
            Caller::Unknown
        } else {
            Caller::Other
        }
    }

    fn of_client_hello(mut first: &[u8]) -> Caller {
        let mut acceptor = Acceptor::default();
        while !first.is_empty() {
            if !matches!(acceptor.read_tls(&mut first), Ok(1..)) {
                return Caller::Other;
            }
        }

        let accepted = match acceptor.accept() {
            Ok(Some(accepted)) => accepted,
            Ok(None) => return Caller::Unknown,
            Err(_) => return Caller::Other,
        };
        let hello = accepted.client_hello();
        let offers = |protocol: &[u8]| hello.alpn().is_some_and(|mut all| all.any(|offered| offered == protocol));
        if offers(b"h2") && !offers(b"http/1.1") { Caller::Grpc } else { Caller::Other }
    }
}

#[cfg(test)]
mod tests {
    use kit::pki::TestCa;
    use rustls::ClientConnection;
    use rustls::pki_types::ServerName;

    use super::*;

    fn client_hello(protocols: &[&str]) -> Vec<u8> {
        let mut config = TestCa::new("authority").client_config(None);
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
        let name = ServerName::try_from("localhost").expect("a name");
        let mut hello = Vec::new();
        ClientConnection::new(Arc::new(config), name).expect("a client").write_tls(&mut hello).expect("memory");
        hello
    }

    #[test]
    fn a_client_hello_counts_when_it_is_whole() {
        for (protocols, expected) in [
            (["h2"].as_slice(), Caller::Grpc),
            (&["grpc-exp", "h2"], Caller::Grpc),
            (&["h2", "http/1.1"], Caller::Other),
            (&["http/1.1"], Caller::Other),
            (&[], Caller::Other),
        ] {
            let hello = client_hello(protocols);
            assert_eq!(Caller::of_client_hello(&hello), expected, "{protocols:?}");
            for bytes in 1..hello.len() {
                assert_eq!(Caller::of_client_hello(hello.split_at(bytes).0), Caller::Unknown, "{bytes} bytes");
            }
        }
        assert_eq!(Caller::of_client_hello(PREFACE), Caller::Other);
    }

    #[test]
    fn in_the_clear_only_the_whole_preface_names_a_grpc_client() {
        assert_eq!(Caller::of_plain_bytes(PREFACE), Caller::Grpc);
        assert_eq!(Caller::of_plain_bytes(b"P"), Caller::Unknown);
        assert_eq!(Caller::of_plain_bytes(b"POST /"), Caller::Other);
        assert_eq!(Caller::of_plain_bytes(&client_hello(&["h2"])), Caller::Other);
    }
}
