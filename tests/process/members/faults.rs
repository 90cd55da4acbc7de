//! Members die, hang, are cut off, come and go, while the history checker records their clients.

use std::time::Instant;

use kit::support::recording::Recording;
use kit::{Rng, seed, size};
use rustix::process::Signal;

use super::fleet::{Fleet, eventually};

/// A short tail of the log, so that absent members often need the state of another.
const HURRIED: &[&str] =
    &["--heartbeat-interval=50", "--election-timeout=500", "--recent-changes=200", "--recent-bytes=32768"];

#[derive(Clone, Copy, Debug)]
enum MemberFault {
    Killed,
    Stopped,
    Frozen,
    Deaf,
    Mute,
    CutOff,
    LostBase,
    AllKilled,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_three_members_see_one_history_through_all_faults() {
    use MemberFault::*;
    let (seed, mut fleet) = (seed(), Fleet::bootstrap("http", HURRIED).await);
    let (recording, mut rng) = (Recording::begin(&fleet.servers, seed), Rng::new(seed));
    let rounds = 0..size(1, 2, 24);
    for (round, fault) in rounds.flat_map(|round| {
        [Killed, Stopped, Frozen, Deaf, Mute, CutOff, LostBase, AllKilled].map(|fault| (round, fault))
    }) {
        recording.answer_more(100 + rng.below(200) as u64).await;
        let mut roles = fleet.roles().await;
        // Faults hit the leader and a follower in turn, and the next round exchanges the two.
        roles.rotate_left(usize::from((seed + round + fault as u64) % 2 == 1));
        let ([hit, one, two], begun) = (roles, Instant::now());
        match fault {
            Killed | LostBase => fleet.servers[hit].kill(),
            Stopped => fleet.stop(hit).await,
            Frozen => fleet.servers[hit].signal(Signal::STOP),
            Deaf => fleet.cut(&[(one, hit), (two, hit)]),
            Mute => fleet.cut(&[(hit, one), (hit, two)]),
            CutOff => fleet.cut(&[(one, hit), (two, hit), (hit, one), (hit, two)]),
            AllKilled => {
                fleet.servers.iter_mut().for_each(|server| server.kill());
                fleet.start(&[one, two]).await;
            }
        }
        fleet.leader_among(&[one, two]).await;
        recording.answer_more(50).await;
        println!("round {round}, {fault:?}: clients go on after {:?}", begun.elapsed());
        recording.answer_more(rng.below(1500) as u64).await;
        // The read begins while the member still has its old beliefs.
        let read = recording.read_through(hit);
        match fault {
            Frozen => fleet.servers[hit].signal(Signal::CONT),
            Deaf | Mute | CutOff => fleet.cut(&[]),
            Killed | Stopped | AllKilled => fleet.start(&[hit]).await,
            LostBase => {
                std::fs::remove_file(fleet.servers[hit].data().join("base.redb")).unwrap();
                fleet.start(&[hit]).await;
            }
        }
        read.await.unwrap();
        fleet.get(hit, "a").await;
    }
    let report = recording.check().await;
    assert!(report.unknown_not_found > 0 && report.watch_events > 1000, "{report:?}");
    fleet.check_equal(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_behind_a_small_mtu_is_replaced_and_leads_again_once_it_is_mended() {
    let fleet = Fleet::bootstrap("http", &["--heartbeat-interval=50", "--election-timeout=500"]).await;
    let [old, one, two] = fleet.roles().await;
    let large = "x".repeat(100_000);

    fleet.wiring.send_modify(|wiring| wiring.small_mtu = Some(old));
    let mut client = fleet.client(old).await;
    let stuck = tokio::spawn(async move { client.put("stuck", "x".repeat(100_000), None).await });
    fleet.leader_among(&[one, two]).await;
    fleet.put(one, "large", &large).await;
    fleet.await_readiness(old, "linearizable_read failed").await;
    assert!(stuck.await.unwrap().is_err());

    fleet.wiring.send_modify(|wiring| wiring.small_mtu = None);
    let id = fleet.id(old).await;
    eventually(async || fleet.client(fleet.roles().await[0]).await.move_leader(id).await).await;
    fleet.put(old, "large", &large).await;
    fleet.await_readiness(old, "ok").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_three_members_serve_reads_although_the_connection_for_entries_is_lost_for_good() {
    let mut fleet = Fleet::bootstrap("http", &["--election-timeout=2000"]).await;
    let [leader, follower, down] = fleet.roles().await;
    fleet.servers[down].kill();
    fleet.put(follower, "colour", "blue").await;

    fleet.wiring.send_modify(|wiring| wiring.breaks_for_good = true);
    // The put waits for longer than a leader stays without a quorum's answers.
    assert!(fleet.client(leader).await.put("large", "x".repeat(100_000), None).await.is_err());
    for nth in [leader, follower] {
        assert_eq!(fleet.get(nth, "colour").await.as_deref(), Some("blue"));
    }

    fleet.wiring.send_modify(|wiring| wiring.breaks_for_good = false);
    fleet.put(follower, "colour", "red").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_becomes_three_members_and_a_single_node_again() {
    let mut fleet = Fleet::default();
    fleet.prepare("http", &[]).await;
    fleet.start(&[0]).await;
    let (recording, id) = (Recording::begin(&fleet.servers, seed()), fleet.id(0).await);
    recording.answer_more(300).await;
    fleet.servers[0].kill();
    fleet.servers[0].give(&["--replicated"]);
    fleet.start(&[0]).await;
    fleet.grow(0).await;
    fleet.grow(1).await;
    let (leader, last) = (fleet.roles().await[0], fleet.id(2).await);
    fleet.client(leader).await.move_leader(last).await.unwrap();
    recording.answer_more(300).await;
    fleet.remove_member(2, 1).await;
    fleet.remove_member(1, 0).await;
    recording.answer_more(300).await;
    fleet.servers[0].kill();
    fleet.servers[0].give(&["--replicated=false"]);
    fleet.start(&[0]).await;
    recording.answer_more(300).await;
    recording.check().await;
    assert_eq!((fleet.id(0).await, fleet.servers[0].data().join("raft").read_dir().unwrap().count()), (id, 0));
}
