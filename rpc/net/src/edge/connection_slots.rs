//! Connection slots: how many connections each address may have, and which connection is evicted for a new one.
//!
//! All addresses share the process's connection limit. Idle connections must not lock other clients out, so one is
//! evicted when its slot is needed: first those that never sent a request, then the longest idle. An authenticated
//! connection with an open request or watch is never evicted. An unauthenticated one counts as idle unless the server
//! is working on a complete request from it (`unauthenticated.rs`).
//!
//! Busy connections could still fill every slot, so each client address has a reserved share. Each address also has one
//! overflow slot beyond the limit. The connection in it may be a health probe, so its plain HTTP requests are answered
//! at once. Its gRPC calls wait for a regular slot.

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

/// One slot in this many is reserved for the client addresses, in equal shares.
const RESERVED_PART: usize = 4;
/// Idle time before a connection may be evicted; until then it may be in its handshake, or between two requests.
const IDLE_MIN: Duration = Duration::from_secs(1);
/// The pause between two attempts to find a slot.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

static CLOSED: RareLine = RareLine::new();
static FULL: RareLine = RareLine::new();

/// The slots of all addresses.
#[derive(Debug)]
struct ConnectionSlots {
    slots_max: usize,
    began: Instant,
    taken: Mutex<TakenSlots>,
    freed: Notify,
}

#[derive(Debug)]
struct TakenSlots {
    addresses: Vec<AddressShare>,
    /// In order of arrival.
    occupants: BTreeMap<u64, Arc<Occupant>>,
    last_number: u64,
}

#[derive(Debug)]
struct AddressShare {
    endpoint: Endpoint,
    /// Slots that no other address gets.
    reserved: usize,
    taken: usize,
    has_overflow: bool,
}

/// The state of a connection that eviction depends on.
#[derive(Debug)]
pub(super) struct Occupant {
    slots: Arc<ConnectionSlots>,
    number: u64,
    address: usize,
    is_overflow: AtomicBool,
    /// Calls that are not answered yet, open streams included.
    calls: AtomicUsize,
    /// The same for calls of the gateway.
    gateway_calls: AtomicUsize,
    /// Complete requests that the server is working on. They keep the slot without a login.
    busy_guards: AtomicUsize,
    /// True once a call with a valid login was answered.
    is_authenticated: AtomicBool,
    has_sent_request: AtomicBool,
    /// The time of its arrival or last reply, in milliseconds.
    idle_since: AtomicU64,
    is_leaving: AtomicBool,
    leave: Notify,
    cut: Notify,
}

/// The slots of one address.
#[derive(Debug)]
pub(super) struct AddressSlots {
    all: Arc<ConnectionSlots>,
    address: usize,
}

/// A slot; dropping it frees it.
#[derive(Debug)]
pub(super) struct ConnectionSlot(Arc<Occupant>);

/// Marks a connection as busy while an HTTP request or an unauthenticated call is being answered.
#[derive(Debug)]
pub(super) struct BusyGuard(Arc<Occupant>);

/// An open call of the gateway.
#[derive(Debug)]
pub(super) struct GatewayCall(Arc<Occupant>);

/// Divides `slots_max` slots among the endpoints.
pub(super) fn share<'a>(slots_max: usize, endpoints: impl Iterator<Item = &'a Endpoint>) -> Vec<AddressSlots> {
    let all = Arc::new(ConnectionSlots::new(slots_max, endpoints));
    let count = all.taken.lock().addresses.len();
    (0..count).map(|address| AddressSlots { all: Arc::clone(&all), address }).collect()
}

impl AddressSlots {
    /// Waits for a slot.
    pub(super) async fn find(&self) -> ConnectionSlot {
        loop {
            let freed = self.all.freed.notified();
            if let Some(slot) = self.all.try_acquire(self.address) {
                return slot;
            }
            let _ = timeout(RETRY_INTERVAL, freed).await;
        }
    }
}

impl ConnectionSlots {
    fn new<'a>(slots_max: usize, endpoints: impl Iterator<Item = &'a Endpoint>) -> ConnectionSlots {
        let share = |endpoint: &Endpoint| AddressShare {
            endpoint: endpoint.clone(),
            reserved: 0,
            taken: 0,
            has_overflow: false,
        };
        let mut addresses: Vec<AddressShare> = endpoints.map(share).collect();
        let mut used_by_clients: Vec<&mut AddressShare> = addresses
            .iter_mut()
            .filter(|share| matches!(share.endpoint.serves, Serves::Everything | Serves::Grpc))
            .collect();
        let reserved = slots_max / RESERVED_PART / used_by_clients.len().max(1);
        used_by_clients.iter_mut().for_each(|share| share.reserved = reserved);
        let taken = TakenSlots { addresses, occupants: BTreeMap::new(), last_number: 0 };
        ConnectionSlots { slots_max, began: Instant::now(), taken: Mutex::new(taken), freed: Notify::new() }
    }

    fn try_acquire(self: &Arc<Self>, address: usize) -> Option<ConnectionSlot> {
        let mut taken = self.taken.lock();
        let is_overflow = !taken.take(self.slots_max, address);
        if is_overflow {
            if self.evict_one(&taken, address) {
                return None;
            }
            if let Some(unsaid) = FULL.is_due() {
                warn!(
                    places = self.slots_max,
                    unsaid,
                    "all places for connections are in use, and more clients want one; the limit follows ulimit -n"
                );
            }
            if taken.share(address).has_overflow {
                self.evict_overflow(&taken, address);
                return None;
            }
            taken.share(address).has_overflow = true;
        }
        taken.last_number += 1;
        let occupant = Arc::new(Occupant {
            slots: Arc::clone(self),
            number: taken.last_number,
            address,
            is_overflow: AtomicBool::new(is_overflow),
            calls: AtomicUsize::new(0),
            gateway_calls: AtomicUsize::new(0),
            busy_guards: AtomicUsize::new(0),
            is_authenticated: AtomicBool::new(false),
            has_sent_request: AtomicBool::new(false),
            idle_since: AtomicU64::new(self.now()),
            is_leaving: AtomicBool::new(false),
            leave: Notify::new(),
            cut: Notify::new(),
        });
        taken.occupants.insert(occupant.number, Arc::clone(&occupant));
        Some(ConnectionSlot(occupant))
    }

    /// Evicts the longest idle connection that frees a slot for `address`; false if none is idle.
    fn evict_one(&self, taken: &TakenSlots, address: usize) -> bool {
        let above_share = |other: usize| taken.addresses.get(other).is_some_and(|share| share.taken > share.reserved);
        let may_leave =
            |other: &&Arc<Occupant>| !other.is_overflow() && (other.address == address || above_share(other.address));
        let idle = taken.occupants.values().filter(may_leave).filter_map(|other| Some((other.idle_for()?, other)));
        let first = idle.max_by_key(|(idle_for, other)| (!other.has_sent_request(), other.has_calls(), *idle_for));
        let Some((idle_for, occupant)) = first else { return false };
        occupant.ask_to_leave();
        if let Some(unsaid) = CLOSED.is_due() {
            let endpoint = taken.addresses.get(occupant.address).map(|share| share.endpoint.to_string());
            let endpoint = endpoint.unwrap_or_default();
            let places = self.slots_max;
            warn!(endpoint, silent_for = ?idle_for, places, unsaid, "a silent connection is closed: another one needs its place");
        }
        true
    }

    /// Evicts the connection in the overflow slot of an address, unless it is being answered.
    fn evict_overflow(&self, taken: &TakenSlots, address: usize) {
        let overflow = taken.occupants.values().find(|other| other.is_overflow() && other.address == address);
        overflow
            .filter(|overflow| overflow.idle_for().is_some())
            .into_iter()
            .for_each(|overflow| overflow.ask_to_leave());
    }

    /// Moves a connection from the overflow slot to a regular slot. If none is free, evicts an idle connection instead.
    fn promote(&self, overflow: &Occupant) {
        let mut taken = self.taken.lock();
        if overflow.is_overflow() && taken.take(self.slots_max, overflow.address) {
            taken.share(overflow.address).has_overflow = false;
            overflow.is_overflow.store(false, Ordering::Relaxed);
            self.freed.notify_waiters();
        } else if overflow.is_overflow() {
            self.evict_one(&taken, overflow.address);
        }
    }

    fn free(&self, occupant: &Occupant) {
        let mut taken = self.taken.lock();
        taken.occupants.remove(&occupant.number);
        let share = taken.share(occupant.address);
        if occupant.is_overflow() {
            share.has_overflow = false;
        } else {
            share.taken -= 1;
        }
        self.freed.notify_waiters();
    }

    /// Milliseconds since the slots were made.
    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl TakenSlots {
    fn share(&mut self, address: usize) -> &mut AddressShare {
        self.addresses.get_mut(address).expect("a number that an endpoint was given")
    }

    /// Takes a slot if there is one that is not reserved for another address.
    fn take(&mut self, slots_max: usize, address: usize) -> bool {
        let committed: usize = self.addresses.iter().map(|share| share.taken.max(share.reserved)).sum();
        let share = self.share(address);
        let is_free = share.taken < share.reserved || committed < slots_max;
        share.taken += usize::from(is_free);
        is_free
    }
}

impl Occupant {
    pub(super) fn is_overflow(&self) -> bool {
        self.is_overflow.load(Ordering::Relaxed)
    }

    fn has_sent_request(&self) -> bool {
        self.has_sent_request.load(Ordering::Relaxed)
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.is_authenticated.load(Ordering::Relaxed)
    }

    /// Records whether the connection has a login.
    pub(super) fn set_authenticated(&self, is_authenticated: bool) {
        self.is_authenticated.store(is_authenticated, Ordering::Relaxed);
        self.has_sent_request.fetch_or(is_authenticated, Ordering::Relaxed);
    }

    fn has_calls(&self) -> bool {
        self.calls.load(Ordering::Relaxed) > 0 || self.gateway_calls.load(Ordering::Relaxed) > 0
    }

    /// True while a request is being answered. Open calls count only on an authenticated connection in a regular slot.
    fn is_in_use(&self) -> bool {
        self.busy_guards.load(Ordering::Relaxed) > 0
            || self.has_calls() && self.is_authenticated() && !self.is_overflow()
    }

    /// The idle time, if the connection may be evicted and is not leaving yet.
    fn idle_for(&self) -> Option<Duration> {
        let since = self.idle_since.load(Ordering::Relaxed);
        let idle_for = Duration::from_millis(self.slots.now().saturating_sub(since));
        let may_leave = !self.is_in_use() && !self.is_leaving.load(Ordering::Relaxed);
        (may_leave && idle_for >= IDLE_MIN).then_some(idle_for)
    }

    fn ask_to_leave(&self) {
        self.is_leaving.store(true, Ordering::Relaxed);
        self.leave.notify_one();
    }

    fn was_answered(&self) {
        self.idle_since.store(self.slots.now(), Ordering::Relaxed);
    }

    /// Marks the connection as busy until the result is dropped.
    pub(super) fn mark_busy(self: &Arc<Self>) -> BusyGuard {
        self.has_sent_request.store(true, Ordering::Relaxed);
        self.busy_guards.fetch_add(1, Ordering::Relaxed);
        BusyGuard(Arc::clone(self))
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

    /// Waits until the connection has a regular slot.
    pub(super) async fn await_regular_slot(&self) {
        while self.is_overflow() {
            let freed = self.slots.freed.notified();
            self.slots.promote(self);
            if self.is_overflow() {
                let _ = timeout(RETRY_INTERVAL, freed).await;
            }
        }
    }
}

impl ConnectionSlot {
    /// The connection in this slot.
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
            self.0.has_sent_request.store(true, Ordering::Relaxed);
        }
    }

    /// Returns when the slot is needed and nothing is being answered.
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
        !self.0.has_sent_request()
    }

    /// True while something is being answered.
    pub(super) fn is_in_use(&self) -> bool {
        self.0.is_in_use()
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.0.slots.free(&self.0);
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.busy_guards.fetch_sub(1, Ordering::Relaxed);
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
