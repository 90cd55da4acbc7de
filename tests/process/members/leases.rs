//! Renewals through a follower, and the TTL of a lease across elections.

use std::collections::BTreeSet;
use std::time::Instant;

use etcd_client::GetOptions;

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_has_the_revision_with_which_it_answers_a_renewal() {
    let fleet = Fleet::found("http", &[]).await;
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

/// etcd's leader renews until it steps down. A fix must make sure that no successor lets that lease expire early.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "known fault: a client of a leader that is cut off gives its lease up one renewal earlier than on etcd"]
async fn known_fault_a_leader_renews_just_after_it_has_lost_its_quorum() {
    let mut fleet = Fleet::found("http", &[]).await;
    let [leader, follower, other] = fleet.roles().await;
    let mut client = fleet.client(leader).await;
    let lease = eventually(async || client.lease_grant(TTL, None).await).await.id();
    let (mut renewals, mut answers) = client.lease_keep_alive(lease).await.unwrap();

    fleet.servers[follower].kill();
    fleet.servers[other].kill();

    renewals.keep_alive().await.unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl(), TTL);
}
