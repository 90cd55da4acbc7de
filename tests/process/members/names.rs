//! Members that call each other by name, with a name server that gives stale answers, or none.
//!
//! The script `namespaces` gives each member a host, and makes this process their name server.

use std::sync::Arc;

use kit::skip;
use tokio::net::UdpSocket;
use tokio::sync::watch;

use super::fleet::{Fleet, eventually};

const ALL: [usize; 3] = [0, 1, 2];
/// No host has this number.
const NOWHERE: usize = 9;

/// The host that each member's name leads to; `None` during an outage.
type Zone = watch::Sender<Option<[usize; 3]>>;

/// Answers the questions for `mN.test`. Only those for an IPv4 address get a record.
async fn serve_names(socket: UdpSocket, zone: Arc<Zone>) {
    const NAME_AT: usize = 12;
    const TYPE_A: [u8; 2] = [0, 1];

    let mut packet = [0; 512];
    while let Ok((_, asker)) = socket.recv_from(&mut packet).await {
        let Some(hosts) = *zone.borrow() else { continue };
        let type_at = NAME_AT + packet[NAME_AT..].iter().position(|byte| *byte == 0).unwrap() + 1;
        let host = hosts.get(usize::from(packet[NAME_AT + 2].wrapping_sub(b'0')));
        let host = host.filter(|_| packet[type_at..type_at + 2] == TYPE_A);

        let flags_and_counts = [0x81, 0x80, 0, 1, 0, u8::from(host.is_some()), 0, 0, 0, 0];
        let mut answer = [&packet[..2], &flags_and_counts, &packet[NAME_AT..type_at + 4]].concat();
        if let Some(host) = host {
            // The name by reference, type A, class IN, no TTL, and four bytes.
            answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 192, 0, 2, 10 + u8::try_from(*host).unwrap()]);
        }
        socket.send_to(&answer, asker).await.unwrap();
    }
}

async fn bootstrapped() -> Option<(Fleet, Arc<Zone>)> {
    if std::env::var_os("STERNPOST_TEST_NAMESPACES").is_none() {
        skip("needs its own network: run tests/process/members/namespaces");
        return None;
    }
    let zone = Arc::new(Zone::new(Some(ALL)));
    tokio::spawn(serve_names(UdpSocket::bind("192.0.2.1:53").await.unwrap(), Arc::clone(&zone)));

    let mut fleet = Fleet::default();
    for nth in ALL {
        fleet.prepare("http", &[]).await;
        let url = format!("http://m{nth}.test:2380");
        fleet.servers[nth].give(&["--initial-advertise-peer-urls", &url, "--listen-peer-urls=http://0.0.0.0:2380"]);
        fleet.wiring.send_modify(|wiring| wiring.urls[nth] = url);
    }
    fleet.start_initial_members().await;
    fleet.put(0, "a", "1").await;
    Some((fleet, zone))
}

impl Fleet {
    /// A follower asks the leader for the time of a lease over the connection for questions.
    async fn check_leases_work(&self, leader: usize, at: usize) {
        self.move_leader(leader, &ALL).await;
        let id = eventually(async || self.client(at).await.lease_grant(60, None).await).await.id();
        let left = eventually(async || self.client(at).await.lease_time_to_live(id, None).await).await;
        assert!(left.ttl() > 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_a_stale_name_has_led_to_another_member_is_dropped() {
    let Some((mut fleet, zone)) = bootstrapped().await else { return };
    fleet.servers[1].kill();
    zone.send_replace(Some([0, 2, 2]));
    fleet.start(&[1]).await;
    fleet.servers[1].await_line("why=\"it refuses: another member answers at that URL").await;

    zone.send_replace(Some(ALL));
    fleet.check_leases_work(1, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_ready_once_the_others_can_call_it() {
    let Some((mut fleet, zone)) = bootstrapped().await else { return };
    zone.send_replace(Some([0, 1, NOWHERE]));
    fleet.stop(2).await;

    fleet.start(&[2]).await;
    fleet.await_readiness(2, "waiting until these members can call this one").await;
    assert_eq!(fleet.get(2, "a").await.as_deref(), Some("1"));

    zone.send_replace(Some(ALL));
    fleet.await_readiness(2, "ok").await;
    assert!(!fleet.servers[2].log().contains("still cannot call"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_call_the_last_address_while_the_name_server_is_silent() {
    let Some((fleet, zone)) = bootstrapped().await else { return };
    zone.send_replace(None);

    fleet.cut(&[(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)]);
    for server in &fleet.servers {
        server.await_line("no leader").await;
        server.await_line("a member cannot be reached").await;
    }
    fleet.cut(&[]);

    fleet.check_leases_work(1, 0).await;
    for nth in ALL {
        assert_eq!(fleet.get(nth, "a").await.as_deref(), Some("1"));
    }
}
