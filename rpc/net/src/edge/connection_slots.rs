//! Places for connections: how many each address may have, and which connection is evicted for a new one.
//!
//! All addresses share the process's connection limit. Idle connections must not lock other clients out, so one is evicted when its place
//! is needed: first those that never sent a request, then the longest idle. A connection with a login and an open request or watch is never
//! evicted. A connection without a login is idle unless the server is working on a whole request of it (`unauthenticated.rs`).
//! Busy connections could still fill every place, so each client address has a reserved share. Each address also has one guest place beyond
//! the limit. A guest may be a probe and gets pages at once; its gRPC calls wait for a regular place.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;
use tracing::warn;

use super::endpoint::{Endpoint, Serves};
use crate::meters::RareLine;

/// One place in this many is reserved for the client addresses, in equal shares.
const KEPT_PART: usize = 4;
/// Idle time before a connection may be evicted; until then it may be greeting, or between two requests.
const SILENT: Duration = Duration::from_secs(1);
/// The pause between two attempts to find a place.
const LOOK: Duration = Duration::from_millis(200);

static CLOSED: RareLine = RareLine::new();
static FULL: RareLine = RareLine::new();

/// The places of all addresses.
#[derive(Debug)]
struct ConnectionPlaces {
    most: usize,
    began: Instant,
    taken: Mutex<TakenPlaces>,
    freed: Notify,
}

#[derive(Debug)]
struct TakenPlaces {
    addresses: Vec<AddressShare>,
    /// In order of arrival.
    occupants: BTreeMap<u64, Arc<Occupant>>,
    came: u64,
}

#[derive(Debug)]
struct AddressShare {
    endpoint: Endpoint,
    /// Places that no other address gets.
    kept: usize,
    taken: usize,
    has_guest: bool,
}

/// The state of a connection that eviction depends on.
#[derive(Debug)]
pub(super) struct Occupant {
    places: Arc<ConnectionPlaces>,
    number: u64,
    address: usize,
    is_guest: AtomicBool,
    /// Calls that are not answered yet, open streams included.
    calls: AtomicUsize,
    /// The same for calls of the gateway.
    gateway_calls: AtomicUsize,
    /// Whole requests that the server is working on. They keep the place without a login.
    pages: AtomicUsize,
    /// True once a call with a valid login was answered.
    is_known: AtomicBool,
    has_asked: AtomicBool,
    /// The time of its arrival or last reply, in milliseconds.
    silent_since: AtomicU64,
    is_leaving: AtomicBool,
    leave: Notify,
    cut: Notify,
}

/// The places of one address.
#[derive(Debug)]
pub(super) struct AddressPlaces {
    all: Arc<ConnectionPlaces>,
    address: usize,
}

/// A place; dropping it frees it.
#[derive(Debug)]
pub(super) struct ConnectionPlace(Arc<Occupant>);

/// A page, or a stranger's call, that is being answered.
#[derive(Debug)]
pub(super) struct PageAnswer(Arc<Occupant>);

/// An open call of the gateway.
#[derive(Debug)]
pub(super) struct GatewayCall(Arc<Occupant>);

/// Divides `most` places among the endpoints.
pub(super) fn share<'a>(most: usize, endpoints: impl Iterator<Item = &'a Endpoint>) -> Vec<AddressPlaces> {
    let all = Arc::new(ConnectionPlaces::new(most, endpoints));
    let count = all.taken.lock().addresses.len();
    (0..count).map(|address| AddressPlaces { all: Arc::clone(&all), address }).collect()
}

impl AddressPlaces {
    /// Waits for a place.
    pub(super) async fn find(&self) -> ConnectionPlace {
        loop {
            let freed = self.all.freed.notified();
            if let Some(place) = self.all.look(self.address) {
                return place;
            }
            let _ = timeout(LOOK, freed).await;
        }
    }
}

impl ConnectionPlaces {
    fn new<'a>(most: usize, endpoints: impl Iterator<Item = &'a Endpoint>) -> ConnectionPlaces {
        let share =
            |endpoint: &Endpoint| AddressShare { endpoint: endpoint.clone(), kept: 0, taken: 0, has_guest: false };
        let mut addresses: Vec<AddressShare> = endpoints.map(share).collect();
        let mut used_by_clients: Vec<&mut AddressShare> = addresses
            .iter_mut()
            .filter(|share| matches!(share.endpoint.serves, Serves::Everything | Serves::Grpc))
            .collect();
        let kept = most / KEPT_PART / used_by_clients.len().max(1);
        used_by_clients.iter_mut().for_each(|share| share.kept = kept);
        let taken = TakenPlaces { addresses, occupants: BTreeMap::new(), came: 0 };
        ConnectionPlaces { most, began: Instant::now(), taken: Mutex::new(taken), freed: Notify::new() }
    }

    fn look(self: &Arc<Self>, address: usize) -> Option<ConnectionPlace> {
        let mut taken = self.taken.lock();
        let is_guest = !taken.take(self.most, address);
        if is_guest {
            if self.evict_one(&taken, address) {
                return None;
            }
            if let Some(unsaid) = FULL.is_due() {
                warn!(
                    places = self.most,
                    unsaid,
                    "all places for connections are in use, and more clients want one; the limit follows ulimit -n"
                );
            }
            if taken.share(address).has_guest {
                self.dismiss_guest(&taken, address);
                return None;
            }
            taken.share(address).has_guest = true;
        }
        taken.came += 1;
        let occupant = Arc::new(Occupant {
            places: Arc::clone(self),
            number: taken.came,
            address,
            is_guest: AtomicBool::new(is_guest),
            calls: AtomicUsize::new(0),
            gateway_calls: AtomicUsize::new(0),
            pages: AtomicUsize::new(0),
            is_known: AtomicBool::new(false),
            has_asked: AtomicBool::new(false),
            silent_since: AtomicU64::new(self.now()),
            is_leaving: AtomicBool::new(false),
            leave: Notify::new(),
            cut: Notify::new(),
        });
        taken.occupants.insert(occupant.number, Arc::clone(&occupant));
        Some(ConnectionPlace(occupant))
    }

    /// Evicts the longest idle connection that frees a place for `address`; false if none is idle.
    fn evict_one(&self, taken: &TakenPlaces, address: usize) -> bool {
        let above_share = |other: usize| taken.addresses.get(other).is_some_and(|share| share.taken > share.kept);
        let may_leave =
            |other: &&Arc<Occupant>| !other.is_guest() && (other.address == address || above_share(other.address));
        let silent = taken.occupants.values().filter(may_leave).filter_map(|other| Some((other.silent_for()?, other)));
        let first = silent.max_by_key(|(silent_for, other)| (!other.has_asked(), other.has_calls(), *silent_for));
        let Some((silent_for, occupant)) = first else { return false };
        occupant.ask_to_leave();
        if let Some(unsaid) = CLOSED.is_due() {
            let endpoint = taken.addresses.get(occupant.address).map(|share| share.endpoint.to_string());
            let endpoint = endpoint.unwrap_or_default();
            let places = self.most;
            warn!(endpoint, ?silent_for, places, unsaid, "a silent connection is closed: another one needs its place");
        }
        true
    }

    /// Evicts the guest of an address, unless it is being answered.
    fn dismiss_guest(&self, taken: &TakenPlaces, address: usize) {
        let guest = taken.occupants.values().find(|other| other.is_guest() && other.address == address);
        guest.filter(|guest| guest.silent_for().is_some()).into_iter().for_each(|guest| guest.ask_to_leave());
    }

    /// Gives a guest a regular place, if one is free now.
    fn settle(&self, guest: &Occupant) {
        let mut taken = self.taken.lock();
        if guest.is_guest() && taken.take(self.most, guest.address) {
            taken.share(guest.address).has_guest = false;
            guest.is_guest.store(false, Ordering::Relaxed);
            self.freed.notify_waiters();
        } else if guest.is_guest() {
            self.evict_one(&taken, guest.address);
        }
    }

    fn free(&self, occupant: &Occupant) {
        let mut taken = self.taken.lock();
        taken.occupants.remove(&occupant.number);
        let share = taken.share(occupant.address);
        if occupant.is_guest() {
            share.has_guest = false;
        } else {
            share.taken -= 1;
        }
        self.freed.notify_waiters();
    }

    /// Milliseconds since the places were made.
    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl TakenPlaces {
    fn share(&mut self, address: usize) -> &mut AddressShare {
        self.addresses.get_mut(address).expect("a number that an endpoint was given")
    }

    /// Takes a place if there is one that is not kept for another address.
    fn take(&mut self, most: usize, address: usize) -> bool {
        let spoken_for: usize = self.addresses.iter().map(|share| share.taken.max(share.kept)).sum();
        let share = self.share(address);
        let is_free = share.taken < share.kept || spoken_for < most;
        share.taken += usize::from(is_free);
        is_free
    }
}

impl Occupant {
    pub(super) fn is_guest(&self) -> bool {
        self.is_guest.load(Ordering::Relaxed)
    }

    fn has_asked(&self) -> bool {
        self.has_asked.load(Ordering::Relaxed)
    }

    pub(super) fn is_known(&self) -> bool {
        self.is_known.load(Ordering::Relaxed)
    }

    /// Records whether the connection has a login.
    pub(super) fn set_known(&self, is_known: bool) {
        self.is_known.store(is_known, Ordering::Relaxed);
        self.has_asked.fetch_or(is_known, Ordering::Relaxed);
    }

    fn has_calls(&self) -> bool {
        self.calls.load(Ordering::Relaxed) > 0 || self.gateway_calls.load(Ordering::Relaxed) > 0
    }

    /// True while a request is being answered. The open calls of a guest or a stranger do not count.
    fn is_in_use(&self) -> bool {
        self.pages.load(Ordering::Relaxed) > 0 || self.has_calls() && self.is_known() && !self.is_guest()
    }

    /// The idle time, if the connection may be evicted and is not leaving yet.
    fn silent_for(&self) -> Option<Duration> {
        let since = self.silent_since.load(Ordering::Relaxed);
        let silent_for = Duration::from_millis(self.places.now().saturating_sub(since));
        let may_leave = !self.is_in_use() && !self.is_leaving.load(Ordering::Relaxed);
        (may_leave && silent_for >= SILENT).then_some(silent_for)
    }

    fn ask_to_leave(&self) {
        self.is_leaving.store(true, Ordering::Relaxed);
        self.leave.notify_one();
    }

    fn was_answered(&self) {
        self.silent_since.store(self.places.now(), Ordering::Relaxed);
    }

    /// Marks the connection busy with a page until the result is dropped.
    pub(super) fn begin_page(self: &Arc<Self>) -> PageAnswer {
        self.has_asked.store(true, Ordering::Relaxed);
        self.pages.fetch_add(1, Ordering::Relaxed);
        PageAnswer(Arc::clone(self))
    }

    /// Counts a call of the gateway until the result is dropped.
    pub(super) fn begin_gateway_call(self: &Arc<Self>) -> GatewayCall {
        self.gateway_calls.fetch_add(1, Ordering::Relaxed);
        GatewayCall(Arc::clone(self))
    }

    /// Ends the connection, whatever it is doing.
    pub(super) fn cut_off(&self) {
        self.cut.notify_one();
    }

    /// Waits until the connection has a regular place.
    pub(super) async fn settled(&self) {
        while self.is_guest() {
            let freed = self.places.freed.notified();
            self.places.settle(self);
            if self.is_guest() {
                let _ = timeout(LOOK, freed).await;
            }
        }
    }
}

impl ConnectionPlace {
    /// The connection in this place.
    pub(super) fn occupant(&self) -> &Arc<Occupant> {
        &self.0
    }

    /// Records the number of unanswered calls.
    pub(super) fn count_calls(&self, calls: usize) {
        let before = self.0.calls.load(Ordering::Relaxed);
        if calls == before {
            return;
        }
        self.0.calls.store(calls, Ordering::Relaxed);
        if calls == 0 {
            self.0.was_answered();
        } else if before == 0 {
            self.0.has_asked.store(true, Ordering::Relaxed);
        }
    }

    /// Returns when the place is needed and nothing is being answered.
    pub(super) async fn is_needed(&self) {
        loop {
            self.0.leave.notified().await;
            if !self.0.is_in_use() {
                return;
            }
            self.0.is_leaving.store(false, Ordering::Relaxed);
        }
    }

    /// Returns after `Occupant::cut_off`.
    pub(super) async fn is_cut_off(&self) {
        self.0.cut.notified().await;
    }

    /// True if the client never sent a request, and so needs no GOAWAY.
    pub(super) fn is_unused(&self) -> bool {
        !self.0.has_asked()
    }

    /// True while something is being answered.
    pub(super) fn is_in_use(&self) -> bool {
        self.0.is_in_use()
    }
}

impl Drop for ConnectionPlace {
    fn drop(&mut self) {
        self.0.places.free(&self.0);
    }
}

impl Drop for PageAnswer {
    fn drop(&mut self) {
        self.0.pages.fetch_sub(1, Ordering::Relaxed);
        self.0.was_answered();
    }
}

impl Drop for GatewayCall {
    fn drop(&mut self) {
        self.0.gateway_calls.fetch_sub(1, Ordering::Relaxed);
        self.0.was_answered();
    }
}

#[cfg(test)]
#[path = "connection_slots_tests.rs"]
mod tests;
