//! The network between members: a relay before each peer port, which stalls the connections of a cut.

use std::collections::BTreeSet;
use std::io;
use std::sync::OnceLock;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// A message of this size does not pass a small MTU.
const LARGE_BYTES: usize = 8 << 10;

/// The state of the network.
#[derive(Default)]
pub(super) struct Wiring {
    /// The advertised peer URL of each member.
    pub(super) urls: Vec<String>,
    /// Senders and receivers between which nothing passes.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    /// A member whose connections stall at their first large message, as behind a wrong MTU.
    pub(super) small_mtu: Option<usize>,
    /// A large message breaks its connection, and no new one opens, as with TLS behind a wrong MTU.
    pub(super) breaks_for_good: bool,
}

/// Passes connections on to member `to` at `port`.
pub(super) async fn relay(listener: TcpListener, to: usize, port: u16, wiring: watch::Receiver<Wiring>) {
    while let Ok((caller, _)) = listener.accept().await {
        tokio::spawn(pass_on(caller, to, port, wiring.clone()));
    }
}

async fn pass_on(mut caller: TcpStream, to: usize, port: u16, mut wiring: watch::Receiver<Wiring>) -> io::Result<()> {
    if wiring.borrow().breaks_for_good {
        return Ok(());
    }
    let mut member = TcpStream::connect(("127.0.0.1", port)).await?;
    caller.set_nodelay(true).and(member.set_nodelay(true))?;
    let ((mut calls, mut back), (mut answers, mut onward)) = (caller.split(), member.split());
    let caller_nth = OnceLock::new();
    let mut wiring_back = wiring.clone();
    let forth = async {
        let (mut buffer, mut from) = (vec![0; 64 << 10], None);
        while let len @ 1.. = calls.read(&mut buffer).await? {
            if len >= LARGE_BYTES && wiring.borrow().breaks_for_good {
                break;
            }
            // The greeting has the sender's URL.
            let index_of =
                |url: &String| buffer[..len.min(1024)].windows(url.len()).position(|part| part == url.as_bytes());
            from = from.or_else(|| {
                wiring.borrow().urls.iter().zip(0..).filter_map(|(url, nth)| Some((index_of(url)?, nth))).min()
            });
            if let Some((_, from)) = from {
                caller_nth.get_or_init(|| from);
            }
            let stalls = |now: &Wiring, from| {
                let is_too_large = len >= LARGE_BYTES && now.small_mtu.is_some_and(|nth| nth == from || nth == to);
                is_too_large || now.cuts.contains(&(from, to))
            };
            drop(wiring.wait_for(|now| from.is_none_or(|(_, from)| !stalls(now, from))).await);
            onward.write_all(&buffer[..len]).await?;
        }
        Ok(())
    };
    // A member that cannot be called gets raft's messages in the answers to its own calls.
    let backwards = async {
        let mut buffer = vec![0; 64 << 10];
        while let len @ 1.. = answers.read(&mut buffer).await? {
            let is_open = |now: &Wiring| caller_nth.get().is_none_or(|from| !now.cuts.contains(&(to, *from)));
            drop(wiring_back.wait_for(is_open).await);
            back.write_all(&buffer[..len]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = forth => ended,
        ended = backwards => ended,
    }
}
