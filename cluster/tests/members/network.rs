//! The links between addresses. As in TCP, a connection keeps the order, and a cut delays messages until it heals.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use cluster::PeerMessage;
use cluster::guards::identity::PeerGreeting;

use crate::clock::TICKS_PER_SECOND;

/// Messages that may wait for one member, as in the server.
const WAITING_MAX: usize = 4096;
/// The size of a message beside its entries.
const HEAD_BYTES: usize = 40;
/// The bytes per second of a sound link.
const FAST: usize = 100 << 20;

/// The peer URL of a machine. It may pass to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Address(pub(crate) usize);

impl Address {
    pub(crate) fn of(urls: &[String]) -> Option<Address> {
        urls.first().map(|url| Address(url.parse().unwrap()))
    }

    pub(crate) fn urls(self) -> Vec<String> {
        vec![self.0.to_string()]
    }
}

/// A message with the greeting of its connection.
pub(crate) struct Envelope {
    pub(crate) greeting: Arc<PeerGreeting>,
    pub(crate) message: PeerMessage,
}

/// One connection.
#[derive(Default)]
struct Lane {
    waiting: VecDeque<Envelope>,
    /// The bytes of the first message that have passed.
    passed: usize,
}

impl Lane {
    /// The messages that are complete after so many more bytes.
    fn transmit(&mut self, bytes: usize) -> Vec<Envelope> {
        let mut arrived = Vec::new();
        self.passed += bytes;
        while let Some(size) = self.waiting.front().map(|first| HEAD_BYTES + first.message.entry_bytes()) {
            if size > self.passed {
                return arrived;
            }
            self.passed -= size;
            arrived.extend(self.waiting.pop_front());
        }
        self.passed = 0;
        arrived
    }
}

/// One direction between two addresses. As in the server, entries have a connection of their own.
struct Link {
    /// For small messages, and for entries.
    lanes: [Lane; 2],
    is_cut: bool,
    bytes_per_second: usize,
}

impl Default for Link {
    fn default() -> Link {
        Link { lanes: Default::default(), is_cut: false, bytes_per_second: FAST }
    }
}

impl Link {
    fn bytes_per_tick(&self) -> usize {
        if self.is_cut { 0 } else { self.bytes_per_second / TICKS_PER_SECOND }
    }

    /// Busy lanes share the bandwidth.
    fn transmit(&mut self) -> Vec<Envelope> {
        let busy = self.lanes.iter().filter(|lane| !lane.waiting.is_empty()).count();
        let share = self.bytes_per_tick() / busy.max(1);
        self.lanes.iter_mut().flat_map(|lane| lane.transmit(share)).collect()
    }

    fn send(&mut self, envelope: Envelope) -> bool {
        let waiting = &mut self.lanes[usize::from(envelope.message.belongs_with_entries())].waiting;
        let has_capacity = waiting.len() < WAITING_MAX;
        waiting.extend(has_capacity.then_some(envelope));
        has_capacity
    }
}

pub(crate) struct Delivery {
    pub(crate) to: Address,
    pub(crate) envelopes: Vec<Envelope>,
}

/// All links, by sender and receiver; clones share them.
#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Mutex<BTreeMap<(Address, Address), Link>>>);

impl Network {
    /// False if messages are dropped.
    pub(crate) fn send(&self, from: Address, to: Address, greeting: PeerGreeting, messages: Vec<PeerMessage>) -> bool {
        let greeting = Arc::new(greeting);
        let mut links = self.links();
        let link = links.entry((from, to)).or_default();
        messages.into_iter().all(|message| link.send(Envelope { greeting: Arc::clone(&greeting), message }))
    }

    /// The messages that arrive in this tick.
    pub(crate) fn transmit(&self) -> Vec<Delivery> {
        self.links().iter_mut().map(|(&(_, to), link)| Delivery { to, envelopes: link.transmit() }).collect()
    }

    pub(crate) fn bytes_per_tick(&self, from: Address, to: Address) -> usize {
        self.links().entry((from, to)).or_default().bytes_per_tick()
    }

    /// True if a question and its answer pass.
    pub(crate) fn connects(&self, one: Address, other: Address) -> bool {
        self.bytes_per_tick(one, other) > 0 && self.bytes_per_tick(other, one) > 0
    }

    pub(crate) fn cut(&self, from: Address, to: Address) {
        self.links().entry((from, to)).or_default().is_cut = true;
    }

    pub(crate) fn throttle(&self, from: Address, to: Address, bytes_per_second: usize) {
        self.links().entry((from, to)).or_default().bytes_per_second = bytes_per_second;
    }

    /// Loses the messages on their way to an address.
    pub(crate) fn break_connections_to(&self, address: Address) {
        for (_, link) in self.links().iter_mut().filter(|((_, to), _)| *to == address) {
            link.lanes = Default::default();
        }
    }

    /// Makes all links sound.
    pub(crate) fn heal(&self) {
        for link in self.links().values_mut() {
            link.is_cut = false;
            link.bytes_per_second = FAST;
        }
    }

    fn links(&self) -> MutexGuard<'_, BTreeMap<(Address, Address), Link>> {
        self.0.lock().unwrap()
    }
}
