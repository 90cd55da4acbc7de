//! Finds the connections whose writes may wait for the keyspace's beat without slowing their clients down.
//!
//! A client that waits for each answer never has two writes open, so its connection is always served at once. Where
//! several such clients share a connection, each answer is soon followed by the next write, and that connection is
//! served at once too. An apiserver's connection shows neither habit.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rpc_net::edge::ClientAddress;
use storage::OnBehalf;
use tonic::Request;

/// Connections that share a slot reset each other's record, so both are served at once.
const SLOTS: usize = 1024;
/// A write that comes this soon after an answer may have waited for that answer.
const ECHO: Duration = Duration::from_millis(2);
/// A connection follows its answers if this many of its last 16 writes were echoes.
const ECHOES_OF_FOLLOWER: u32 = 14;
/// After so long without a write, the address may belong to another connection.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);

/// The habits of the connections that write.
#[derive(Debug)]
pub(super) struct WriteHabits {
    slots: Box<[Mutex<Option<ConnectionHabit>>]>,
}

#[derive(Debug)]
struct ConnectionHabit {
    client: SocketAddr,
    open_writes: u32,
    has_overlapped: bool,
    answered: Instant,
    /// One bit for each of the last writes.
    echoes: u16,
}

/// A write that is not answered yet. Dropping it records the answer.
pub(super) struct OpenWrite<'a> {
    /// `None` for a client without a TCP address.
    from: Option<(SocketAddr, &'a Mutex<Option<ConnectionHabit>>)>,
    may_wait: bool,
}

impl WriteHabits {
    pub(super) fn new() -> WriteHabits {
        WriteHabits { slots: (0..SLOTS).map(|_| Mutex::default()).collect() }
    }

    pub(super) fn open(&self, client: Option<SocketAddr>) -> OpenWrite<'_> {
        let from = client.and_then(|client| Some((client, self.slots.get(slot_of(client))?)));
        let may_wait = from.is_some_and(|(client, slot)| {
            let now = Instant::now();
            let mut slot = slot.lock();
            slot.take_if(|habit| habit.client != client || habit.is_forgotten(now));
            slot.get_or_insert_with(|| ConnectionHabit::new(client, now)).open(now)
        });
        OpenWrite { from, may_wait }
    }
}

/// The connection that a call came through.
pub(super) fn connection_of<T>(call: &Request<T>) -> Option<SocketAddr> {
    call.extensions().get::<ClientAddress>().map(|address| address.0)
}

fn slot_of(client: SocketAddr) -> usize {
    let host = match client.ip() {
        IpAddr::V4(host) => host.octets().last().copied(),
        IpAddr::V6(host) => host.octets().last().copied(),
    };
    // Linux gives outgoing connections even ports.
    (usize::from(client.port() / 2) + 97 * usize::from(host.unwrap_or(0))) % SLOTS
}

impl ConnectionHabit {
    fn new(client: SocketAddr, now: Instant) -> ConnectionHabit {
        ConnectionHabit { client, open_writes: 0, has_overlapped: false, answered: now, echoes: u16::MAX }
    }

    fn is_forgotten(&self, now: Instant) -> bool {
        self.open_writes == 0 && now.duration_since(self.answered) > FORGOTTEN_AFTER
    }

    /// Records a write. True if it may wait.
    fn open(&mut self, now: Instant) -> bool {
        let is_echo = now.duration_since(self.answered) < ECHO;
        self.echoes = self.echoes << 1 | u16::from(is_echo);
        self.has_overlapped |= self.open_writes > 0;
        self.open_writes += 1;

        self.has_overlapped && self.echoes.count_ones() < ECHOES_OF_FOLLOWER
    }

    fn answer(&mut self, now: Instant) {
        // The record may be newer than the write.
        self.open_writes = self.open_writes.saturating_sub(1);
        self.answered = now;
    }
}

impl OpenWrite<'_> {
    /// Lets the write wait for the beat, if its connection can afford that.
    pub(super) fn paced<'k>(&self, write: OnBehalf<'k>) -> OnBehalf<'k> {
        if self.may_wait { write.on_beat() } else { write }
    }
}

impl Drop for OpenWrite<'_> {
    fn drop(&mut self) {
        let Some((client, slot)) = self.from else { return };
        if let Some(habit) = slot.lock().as_mut().filter(|habit| habit.client == client) {
            habit.answer(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    /// Sends 100 rounds of simultaneous writes, each `pause` after the last answers. Counts the writes that may wait.
    fn waiting_writes(clients: usize, pause: Duration) -> usize {
        let mut now = Instant::now();
        let mut habit = ConnectionHabit::new(address(2), now);
        let mut waiting = 0;
        for _ in 0..100 {
            now += pause;
            waiting += (0..clients).filter(|_| habit.open(now)).count();
            now += MS;
            (0..clients).for_each(|_| habit.answer(now));
        }
        waiting
    }

    #[test]
    fn a_client_that_waits_for_each_answer_never_waits_for_the_beat() {
        assert_eq!([0, 3, 5, 100].map(|pause_ms| waiting_writes(1, MS * pause_ms)), [0; 4]);
    }

    #[test]
    fn a_shared_connection_waits_only_if_its_writes_do_not_follow_its_answers() {
        assert_eq!([2, 8, 100].map(|clients| waiting_writes(clients, MS)), [0; 3]);
        assert_eq!(waiting_writes(2, 10 * MS), 198);
    }

    #[test]
    fn a_connection_inherits_no_habit_from_another() {
        let habits = WriteHabits::new();
        let [first, second] = [address(2), address(2 + 2 * 1024)];
        assert_eq!(slot_of(first), slot_of(second));
        let slot = habits.slots.get(slot_of(first)).expect("within the slots");
        *slot.lock() =
            Some(ConnectionHabit { has_overlapped: true, echoes: 0, ..ConnectionHabit::new(first, Instant::now()) });

        assert!(habits.open(Some(first)).may_wait);
        assert!(!habits.open(Some(second)).may_wait);
        assert!(!habits.open(None).may_wait);
    }
}
