//! Who gets a place, and who leaves for it.

use super::*;
use crate::edge::Address;

const CLIENTS: usize = 0;
const PROBES: usize = 1;

/// Eight places for an address that clients use, whose share are two of them, and one for probes.
fn places() -> Arc<ConnectionPlaces> {
    let endpoint = |serves| Endpoint { address: Address::Unix("a".into()), tls: false, localhost: false, serves };
    let places = ConnectionPlaces::new(8, [endpoint(Serves::Everything), endpoint(Serves::Probes)].iter());
    // Old enough to have connections that came long ago.
    Arc::new(ConnectionPlaces { began: Instant::now().checked_sub(SILENT * 100).expect("an uptime"), ..places })
}

fn enter(places: &Arc<ConnectionPlaces>, address: usize, count: usize) -> Vec<ConnectionPlace> {
    let entered = (0..count).map(|_| places.look(address).expect("a place"));
    entered.inspect(|place| place.0.is_known.store(true, Ordering::Relaxed)).collect()
}

/// Lets connections be silent for a while, the first for the longest.
fn fall_silent(silent: &[ConnectionPlace]) {
    (0..).zip(silent).for_each(|(came, place)| place.0.silent_since.store(came, Ordering::Relaxed));
}

fn leaving(places: &[ConnectionPlace]) -> Vec<bool> {
    places.iter().map(|place| place.0.is_leaving.load(Ordering::Relaxed)).collect()
}

#[test]
fn no_address_takes_the_share_of_another_and_each_has_a_place_for_a_guest() {
    let places = places();
    let probes = enter(&places, PROBES, 7);
    assert_eq!(probes.iter().filter(|place| place.0.is_guest()).count(), 1);
    assert!(places.look(PROBES).is_none());
    let clients = enter(&places, CLIENTS, 3);
    assert_eq!(clients.iter().filter(|place| place.0.is_guest()).count(), 1);
    assert!(places.look(CLIENTS).is_none());
    drop(probes);
    drop(clients);
    // Only clients have a share: without them it is free, and without probes they have everything.
    let clients = enter(&places, CLIENTS, 8);
    assert!(clients.iter().all(|place| !place.0.is_guest()));
    assert!(places.look(PROBES).is_some_and(|place| place.0.is_guest()));
}

#[test]
fn the_longest_silence_leaves_and_first_whoever_never_asked() {
    let places = places();
    let (probes, clients) = (enter(&places, PROBES, 4), enter(&places, CLIENTS, 4));
    clients.iter().for_each(|client| client.count_calls(1));
    drop(probes.first().expect("four").occupant().begin_page());
    fall_silent(&probes);
    for expected in [[false, true, false, false], [false, true, true, false], [false, true, true, true], [true; 4]] {
        assert!(places.look(CLIENTS).is_none(), "whoever leaves has not left yet");
        assert_eq!(leaving(&probes), expected);
    }
    assert_eq!(leaving(&clients), [false; 4]);
    drop(probes);
    assert!(places.look(CLIENTS).is_some_and(|place| !place.0.is_guest()));
}

#[test]
fn nobody_leaves_who_is_answered_or_has_just_come() {
    let places = places();
    let (watching, asking) = (enter(&places, CLIENTS, 4), enter(&places, PROBES, 4));
    watching.iter().for_each(|place| place.count_calls(1));
    let pages: Vec<PageAnswer> = asking.iter().map(|place| place.occupant().begin_page()).collect();
    fall_silent(&watching);
    fall_silent(&asking);
    let guest = places.look(CLIENTS).expect("a place for a guest");
    assert!(guest.0.is_guest() && places.look(CLIENTS).is_none());
    // An answer ends a silence.
    watching.iter().for_each(|place| place.count_calls(0));
    drop(pages);
    assert!(places.look(CLIENTS).is_none());
    assert_eq!((leaving(&watching), leaving(&asking)), (vec![false; 4], vec![false; 4]));
}

#[tokio::test]
async fn a_guest_settles_as_soon_as_there_is_a_place() {
    let places = places();
    let mut clients = enter(&places, CLIENTS, 9);
    let guest = clients.pop().expect("nine");
    clients.iter().for_each(|client| client.count_calls(1));
    places.settle(&guest.0);
    assert!(guest.0.is_guest());
    clients.pop();
    guest.occupant().settled().await;
    assert!(!guest.0.is_guest());
    assert!(places.look(CLIENTS).is_some_and(|next| next.0.is_guest()));
}

#[tokio::test]
async fn a_guest_whose_calls_wait_leaves_for_the_next() {
    let places = places();
    let clients = enter(&places, CLIENTS, 9);
    clients.iter().for_each(|client| client.count_calls(1));
    fall_silent(&clients);
    assert!(places.look(CLIENTS).is_none());
    assert_eq!(leaving(&clients).iter().position(|leaving| *leaving), Some(8));
    clients.last().expect("nine").is_needed().await;
}
