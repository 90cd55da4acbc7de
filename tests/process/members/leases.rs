//! The TTL of a lease across elections.

use std::time::Instant;

use super::fleet::{Fleet, eventually};

const TTL: i64 = 600;

/// Lets a lease get ten seconds old, perhaps renews it, and kills the leader. Answers the TTL under the next one.
async fn ttl_after_an_election(flags: &[&str], renews: bool) -> i64 {
    let mut fleet = Fleet::found("http", flags).await;
    let [leader, follower, other] = fleet.roles().await;
    let mut client = fleet.client(follower).await;
    let before_grant = Instant::now();
    let lease = eventually(async || client.lease_grant(TTL, None).await).await.id();
    eventually(async || {
        let left = client.lease_time_to_live(lease, None).await.map(|left| left.ttl()).ok();
        left.filter(|left| *left < TTL - 9).ok_or("it is too young")
    })
    .await;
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
