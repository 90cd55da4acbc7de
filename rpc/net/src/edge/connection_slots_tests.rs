//! Which connection gets a slot, and which one is evicted for it.

use super::*;
use crate::edge::Address;

const CLIENTS: usize = 0;
const PROBES: usize = 1;

/// Eight slots for an address that clients use, whose share are two of them, and one for probes.
fn slots() -> Arc<ConnectionSlots> {
    let endpoint = |serves| Endpoint { address: Address::Unix("a".into()), tls: false, localhost: false, serves };
    let slots = ConnectionSlots::new(8, [endpoint(Serves::Everything), endpoint(Serves::Probes)].iter());
    // Old enough to have connections that came long ago.
    Arc::new(ConnectionSlots { began: Instant::now().checked_sub(IDLE_MIN * 100).expect("an uptime"), ..slots })
}

fn enter(slots: &Arc<ConnectionSlots>, address: usize, count: usize) -> Vec<ConnectionSlot> {
    let entered = (0..count).map(|_| slots.try_acquire(address).expect("a place"));
    entered.inspect(|slot| slot.0.is_authenticated.store(true, Ordering::Relaxed)).collect()
}

/// Lets connections be silent for a while, the first for the longest.
fn make_idle(idle: &[ConnectionSlot]) {
    (0..).zip(idle).for_each(|(came, slot)| slot.0.idle_since.store(came, Ordering::Relaxed));
}

fn leaving(slots: &[ConnectionSlot]) -> Vec<bool> {
    slots.iter().map(|slot| slot.0.is_leaving.load(Ordering::Relaxed)).collect()
}

#[test]
fn no_address_takes_the_share_of_another_and_each_has_a_place_for_a_guest() {
    let slots = slots();
    let probes = enter(&slots, PROBES, 7);
    assert_eq!(probes.iter().filter(|slot| slot.0.is_overflow()).count(), 1);
    assert!(slots.try_acquire(PROBES).is_none());
    let clients = enter(&slots, CLIENTS, 3);
    assert_eq!(clients.iter().filter(|slot| slot.0.is_overflow()).count(), 1);
    assert!(slots.try_acquire(CLIENTS).is_none());
    drop(probes);
    drop(clients);
    // Only clients have a share: without them it is free, and without probes they have everything.
    let clients = enter(&slots, CLIENTS, 8);
    assert!(clients.iter().all(|slot| !slot.0.is_overflow()));
    assert!(slots.try_acquire(PROBES).is_some_and(|slot| slot.0.is_overflow()));
}

#[test]
fn the_longest_silence_leaves_and_first_whoever_never_asked() {
    let slots = slots();
    let (probes, clients) = (enter(&slots, PROBES, 4), enter(&slots, CLIENTS, 4));
    clients.iter().for_each(|client| client.count_calls(1));
    drop(probes.first().expect("four").occupant().mark_busy());
    make_idle(&probes);
    for expected in [[false, true, false, false], [false, true, true, false], [false, true, true, true], [true; 4]] {
        assert!(slots.try_acquire(CLIENTS).is_none(), "whoever leaves has not left yet");
        assert_eq!(leaving(&probes), expected);
    }
    assert_eq!(leaving(&clients), [false; 4]);
    drop(probes);
    assert!(slots.try_acquire(CLIENTS).is_some_and(|slot| !slot.0.is_overflow()));
}

#[test]
fn nobody_leaves_who_is_answered_or_has_just_come() {
    let slots = slots();
    let (watching, asking) = (enter(&slots, CLIENTS, 4), enter(&slots, PROBES, 4));
    watching.iter().for_each(|slot| slot.count_calls(1));
    let busy_guards: Vec<BusyGuard> = asking.iter().map(|slot| slot.occupant().mark_busy()).collect();
    make_idle(&watching);
    make_idle(&asking);
    let overflow = slots.try_acquire(CLIENTS).expect("a place for a guest");
    assert!(overflow.0.is_overflow() && slots.try_acquire(CLIENTS).is_none());
    // An answer ends a silence.
    watching.iter().for_each(|slot| slot.count_calls(0));
    drop(busy_guards);
    assert!(slots.try_acquire(CLIENTS).is_none());
    assert_eq!((leaving(&watching), leaving(&asking)), (vec![false; 4], vec![false; 4]));
}

#[tokio::test]
async fn a_guest_settles_as_soon_as_there_is_a_place() {
    let slots = slots();
    let mut clients = enter(&slots, CLIENTS, 9);
    let overflow = clients.pop().expect("nine");
    clients.iter().for_each(|client| client.count_calls(1));
    slots.promote(&overflow.0);
    assert!(overflow.0.is_overflow());
    clients.pop();
    overflow.occupant().await_regular_slot().await;
    assert!(!overflow.0.is_overflow());
    assert!(slots.try_acquire(CLIENTS).is_some_and(|next| next.0.is_overflow()));
}

#[tokio::test]
async fn a_guest_whose_calls_wait_leaves_for_the_next() {
    let slots = slots();
    let clients = enter(&slots, CLIENTS, 9);
    clients.iter().for_each(|client| client.count_calls(1));
    make_idle(&clients);
    assert!(slots.try_acquire(CLIENTS).is_none());
    assert_eq!(leaving(&clients).iter().position(|leaving| *leaving), Some(8));
    clients.last().expect("nine").is_needed().await;
}
