//! Renewals through a follower, and the TTL of a lease across elections.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use etcd_client::{Client, GetOptions};
use tokio::time::{interval, timeout};

use super::fleet::{Fleet, eventually};

const TTL: i64 = 600;

/// A lease that is gone has a TTL of -1.
pub(super) async fn await_ttl_below(client: &mut Client, lease: i64, limit: i64) {
    eventually(async || {
        let left = client.lease_time_to_live(lease, None).await.map(|left| left.ttl()).ok();
        left.filter(|left| *left < limit).ok_or("it is too young")
    })
    .await;
}

/// Lets a lease get ten seconds old, perhaps renews it, and kills the leader. Answers the TTL under the next one.
async fn ttl_after_an_election(flags: &[&str], renews: bool) -> i64 {
    let mut fleet = Fleet::bootstrap("http", flags).await;
    let [leader, follower, other] = fleet.roles().await;
    let mut client = fleet.client(follower).await;
    let before_grant = Instant::now();
    let lease = eventually(async || client.lease_grant(TTL, None).await).await.id();
    await_ttl_below(&mut client, lease, TTL - 9).await;
    if renews {
        // This renews once.
        client.lease_keep_alive(lease).await.unwrap();
    }

    fleet.servers[leader].kill();
    fleet.leader_among(&[follower, other]).await;
    let left = eventually(async || client.lease_time_to_live(lease, None).await).await.ttl();

    let age = i64::try_from(before_grant.elapsed().as_secs()).unwrap() + 1;
    assert!(left >= TTL - age, "the lease ends early: {left} s are left after at most {age}");
    left
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_with_checkpoints_a_lease_keeps_its_age_and_no_renewal_is_lost() {
    let (plain, kept, renewed) = tokio::join!(
        ttl_after_an_election(&[], false),
        ttl_after_an_election(&["--experimental-enable-lease-checkpoint"], false),
        ttl_after_an_election(&["--feature-gates=LeaseCheckpoint=true"], true),
    );

    assert!(kept < plain.min(renewed) - 1, "{kept} beside {plain} and {renewed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_has_the_revision_with_which_it_answers_a_renewal() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, follower, _] = fleet.roles().await;
    let mut client = fleet.client(follower).await;
    let lease = eventually(async || client.lease_grant(TTL, None).await).await.id();
    let (mut renewals, mut answers) = client.lease_keep_alive(lease).await.unwrap();

    let mut writer = fleet.client(leader).await;
    let writes = tokio::spawn(async move {
        loop {
            drop(writer.put("a", "1", None).await);
        }
    });

    let mut revisions = BTreeSet::new();
    for _ in 0..100_000 {
        renewals.keep_alive().await.unwrap();
        let renewed = answers.message().await.unwrap().unwrap().header().unwrap().revision();

        let found = client.get("a", Some(GetOptions::new().with_serializable())).await.unwrap();
        let read = found.header().unwrap().revision();
        assert!(read >= renewed, "revision {read} follows {renewed}");
        revisions.insert(renewed);
        if revisions.len() == 200 {
            break;
        }
    }
    writes.abort();
    assert_eq!(revisions.len(), 200, "too few puts have succeeded");
}

/// How one follower differs from the other two members.
#[derive(Clone, Copy, PartialEq)]
enum Follower {
    Alike,
    HasCheckpoints,
    /// It is down at the cut, and could return with any flags.
    ReturnsWithCheckpoints,
    /// It restarts just after the cut, with no grace period and a short election timeout.
    RestartsAtCut,
    /// The other follower does the same, so no successor knows of a grace period.
    RestartsWithTheOtherAtCut,
}

/// Cuts the leader off, and renews a lease there for as long as it answers. Checks that the successor keeps the lease for
/// the TTL of the last renewal, less any grace period that it cannot know. True if there was a renewal without a quorum.
async fn renews_while_cut_off(kind: Follower) -> bool {
    const TTL: i64 = 10;
    const GRACE: Duration = Duration::from_millis(2 * (2000 + 100));
    let mut fleet = Fleet::bootstrap("http", &["--election-timeout=2000"]).await;
    let [leader, follower, other] = fleet.roles().await;
    if matches!(kind, Follower::HasCheckpoints | Follower::ReturnsWithCheckpoints) {
        fleet.stop(follower).await;
        fleet.servers[follower].give(&["--enable-lease-checkpoint"]);
    }
    if kind == Follower::HasCheckpoints {
        fleet.start(&[follower]).await;
    }

    let mut client = fleet.client(leader).await;
    let lease = eventually(async || client.lease_grant(TTL, None).await).await.id();
    await_ttl_below(&mut client, lease, TTL - 4).await;
    let before_cut = Instant::now();
    let (mut renewals, mut answers) = client.lease_keep_alive(lease).await.unwrap();

    fleet.cut(&[(leader, follower), (leader, other), (follower, leader), (other, leader)]);
    let restarted: &[usize] = match kind {
        Follower::RestartsAtCut => &[follower],
        Follower::RestartsWithTheOtherAtCut => &[follower, other],
        Follower::Alike | Follower::HasCheckpoints | Follower::ReturnsWithCheckpoints => &[],
    };
    for &member in restarted {
        fleet.servers[member].kill();
        fleet.servers[member].give(&["--enable-lease-checkpoint", "--election-timeout=500"]);
        fleet.servers[member].spawn();
    }
    while let Ok(Ok(_)) = timeout(Duration::from_secs(1), client.get("a", None)).await {}

    let mut last_renewal = None;
    let mut pace = interval(Duration::from_millis(50));
    loop {
        pace.tick().await;
        let sent = Instant::now();
        renewals.keep_alive().await.unwrap();
        let Ok(answer) = timeout(Duration::from_secs(2), answers.message()).await else { break };
        assert_eq!(answer.unwrap().unwrap().ttl(), TTL);
        assert!(sent < before_cut + Duration::from_secs(60), "it renews for ever");
        last_renewal = Some(sent);
    }

    if kind == Follower::ReturnsWithCheckpoints {
        fleet.start(&[follower]).await;
    }
    await_ttl_below(&mut fleet.client(follower).await, lease, 0).await;
    let kept = last_renewal.unwrap_or(before_cut).elapsed();
    let forgotten = if kind == Follower::RestartsWithTheOtherAtCut { GRACE } else { Duration::ZERO };
    assert!(
        (kept + forgotten).as_secs() >= TTL.unsigned_abs(),
        "the lease has expired {kept:?} after its last renewal"
    );
    last_renewal.is_some()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_renews_only_as_long_as_every_successor_would_keep_the_lease() {
    let renews = tokio::join!(
        renews_while_cut_off(Follower::Alike),
        renews_while_cut_off(Follower::HasCheckpoints),
        renews_while_cut_off(Follower::ReturnsWithCheckpoints),
    );

    assert_eq!(renews, (true, false, false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_successor_keeps_the_grace_period_through_a_restart_with_other_flags() {
    renews_while_cut_off(Follower::RestartsAtCut).await;
}

/// etcd's new leader also adds only its own election timeout, whatever the old leader has promised.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_that_restarts_without_a_grace_period_shortens_a_lease_by_less_than_that_period() {
    renews_while_cut_off(Follower::RestartsWithTheOtherAtCut).await;
}
