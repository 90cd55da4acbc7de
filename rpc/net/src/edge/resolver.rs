//! Connects to other members by name, and finds the names of callers, also while the name server is slow or gone.
//!
//! Each name has one lookup at a time, on a thread of its own. A lookup outlives the call that began it, and its answer
//! serves the next one.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use dns_lookup::LookupErrorKind;
use parking_lot::Mutex;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use crate::edge::member_url::resolvable_host;
use crate::threads::on_own_thread;

/// A name with a known address waits so long for a newer one.
const LOOKUP_WAIT: Duration = Duration::from_millis(200);
/// Callers tell their own names too. Beyond this number, idle names that never led to a connection are forgotten.
const NAMES_MAX: usize = 256;
/// The port of a name that is looked up for no connection.
const NO_PORT: u16 = 0;

static NAMES: Mutex<BTreeMap<(String, u16), watch::Sender<KnownName>>> = Mutex::new(BTreeMap::new());
/// Limits the lookups of addresses that run at the same time.
static REVERSE_LOOKUPS: Semaphore = Semaphore::const_new(16);

#[derive(Clone, Debug, Default)]
struct KnownName {
    is_looking: bool,
    /// The last answer.
    addresses: Vec<SocketAddr>,
    /// The address of the last connection.
    worked: Option<SocketAddr>,
    /// Why the last lookup has failed, if it has.
    failure: Option<String>,
}

/// Connects to a host, from `source` if that is possible. `limit` is the time for the connection, and does not count the lookup.
pub async fn connect(host: &str, port: u16, source: Option<IpAddr>, limit: Duration) -> io::Result<TcpStream> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return connect_to_any(&[SocketAddr::new(address, port)], source, limit).await;
    }

    let name = look_up(host, port)?;
    let known = answer(&name).await;
    let outcome = connect_to_any(&known.candidates(), source, limit).await;
    match (outcome, known.failure) {
        (Err(_), Some(why)) => Err(io::Error::other(format!("{host} does not resolve: {why}"))),
        (outcome, _) => outcome.inspect(|stream| name.send_modify(|known| known.worked = stream.peer_addr().ok())),
    }
}

/// True if the resolver says that the host has no address; false also if the resolver does not answer.
pub async fn is_unknown_host(host: &str) -> bool {
    let host = host.to_owned();
    let failure = tokio::task::spawn_blocking(move || dns_lookup::lookup_host(&host).err().map(|error| error.kind()));
    matches!(failure.await, Ok(Some(LookupErrorKind::NoName | LookupErrorKind::NoData)))
}

/// Waits for the running lookup; only briefly if an earlier one has answered.
async fn answer(name: &watch::Sender<KnownName>) -> KnownName {
    let mut changes = name.subscribe();
    let wait = if name.borrow().addresses.is_empty() { Duration::MAX } else { LOOKUP_WAIT };
    drop(timeout(wait, changes.wait_for(|known| !known.is_looking)).await);
    name.borrow().clone()
}

/// What the check of a caller asks about names. Tests have answers of their own.
pub(super) trait NameService {
    async fn addresses_of(&self, host: &str) -> Vec<IpAddr>;
    /// The system tells only one name of an address.
    async fn name_of(&self, address: IpAddr) -> Option<String>;
    /// The names that this process has dialled.
    fn dialled(&self) -> Vec<String>;
}

pub(super) struct SystemNames;

impl NameService for SystemNames {
    async fn addresses_of(&self, host: &str) -> Vec<IpAddr> {
        let Ok(name) = look_up(host, NO_PORT) else { return Vec::new() };
        answer(&name).await.addresses.iter().map(|address| address.ip().to_canonical()).collect()
    }

    async fn name_of(&self, address: IpAddr) -> Option<String> {
        on_own_thread(&REVERSE_LOOKUPS, move || dns_lookup::lookup_addr(&address).ok()).await.ok()?
    }

    fn dialled(&self) -> Vec<String> {
        NAMES.lock().keys().filter(|(_, port)| *port != NO_PORT).map(|(host, _)| host.clone()).collect()
    }
}

impl KnownName {
    /// An address that worked comes first if the answer has it, and counts without the answer while lookups fail.
    fn candidates(&self) -> Vec<SocketAddr> {
        let mut candidates = self.addresses.clone();
        candidates.sort_by_key(|address| Some(*address) != self.worked);
        candidates.extend(self.worked.filter(|worked| self.failure.is_some() && !self.addresses.contains(worked)));
        candidates
    }
}

/// Begins a lookup, unless one is under way. Errors: no thread could be started.
fn look_up(host: &str, port: u16) -> io::Result<watch::Sender<KnownName>> {
    let mut names = NAMES.lock();
    if names.len() > NAMES_MAX {
        names.retain(|_, name| name.borrow().is_looking || name.borrow().worked.is_some());
    }
    let name = names.entry((host.to_owned(), port)).or_default().clone();
    if !name.send_if_modified(|known| !std::mem::replace(&mut known.is_looking, true)) {
        return Ok(name);
    }

    let answered = name.clone();
    let host = resolvable_host(host);
    let lookup = move || {
        let found = (host, port).to_socket_addrs();
        answered.send_modify(|known| {
            known.is_looking = false;
            known.failure = found.map(|found| known.addresses = found.collect()).err().map(|error| error.to_string());
        });
    };
    let thread = std::thread::Builder::new().name("lookup".to_owned()).spawn(lookup);
    thread.inspect_err(|_| name.send_modify(|known| known.is_looking = false))?;
    Ok(name)
}

/// The addresses share the time.
async fn connect_to_any(addresses: &[SocketAddr], source: Option<IpAddr>, limit: Duration) -> io::Result<TcpStream> {
    let share = limit / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
    let mut failure = io::Error::other("the name has no address");
    for address in addresses {
        match timeout(share, connect_from(source, *address)).await {
            Ok(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream),
            Ok(Err(error)) => failure = error,
            Err(_) => failure = io::Error::new(io::ErrorKind::TimedOut, "the connection timed out"),
        }
    }
    Err(failure)
}

async fn connect_from(source: Option<IpAddr>, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(source) = source.filter(|source| !source.is_loopback() || address.ip().is_loopback()) {
        // The system chooses in place of an address of another family, or of a NAT.
        drop(socket.bind(SocketAddr::new(source, 0)));
    }
    socket.connect(address).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_comes_from_its_source_if_this_machine_has_that_address() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();

        for (source, expected) in [("127.0.0.9", "127.0.0.9"), ("::1", "127.0.0.1")] {
            let _call = connect("127.0.0.1", port, source.parse().ok(), Duration::from_secs(60)).await.expect("a call");
            assert_eq!(listener.accept().await.expect("a call").1.ip().to_string(), expected);
        }
    }
}
