//! Short fixed stories, each about one way in which a member can mislead clients or harm the others.

use crate::callers::{Load, REQUEST_TIMEOUT};
use crate::clock::{TICK, seconds};
use crate::faults::Cut;
use crate::flags::Replacer;
use crate::machine::Phase;
use crate::world::{ALL, LONG_TAIL, SHORT_TAIL, World, others};
use crate::wrong_disks::NewWrites;

/// A cluster at rest, with its leader and one follower.
fn cluster(tail_bytes: u64) -> (World, usize, usize) {
    let mut world = World::bootstrap(kit::seed(), tail_bytes, Replacer::Operator);
    let leader = world.leader();
    (world, leader, others(leader)[0])
}

#[test]
fn writes_that_timed_out_stay_dead_when_a_partition_heals() {
    let (mut world, _, follower) = cluster(LONG_TAIL);
    world.cut_off(follower, Cut::Both);
    // The first write is on the link already, the second waits in the queue, and the third finds no leader.
    for pause in [0, 2, 1] {
        world.write(follower, 0, seconds(2));
        world.run_for(seconds(pause) + TICK);
    }
    world.run_for(seconds(11));
    world.expect_service(&others(follower));
    world.heal();
    world.check_end();
}

#[test]
fn a_member_with_a_diverged_log_ends_no_other() {
    let (mut world, ..) = cluster(LONG_TAIL);
    world.lost_quorum(3, NewWrites::Writes(5));
    world.check_end();
}

#[test]
fn a_member_that_starts_from_an_old_copy_takes_writes_or_ends() {
    let (mut world, _, follower) = cluster(LONG_TAIL);
    world.old_directory(follower, true);
    world.check_end();
}

#[test]
fn a_follower_with_a_full_volume_shows_no_leader_and_stops_nobody() {
    let (mut world, _, follower) = cluster(LONG_TAIL);
    world.full_volume(follower, seconds(6));
    world.check_end();
}

#[test]
fn a_leader_with_a_full_volume_hands_over_and_expires_no_lease() {
    let (mut world, leader, _) = cluster(LONG_TAIL);
    world.full_volume(leader, seconds(9));
    world.check_end();
}

/// Lets a follower miss the tail, and writes several messages' worth of log while its snapshot transfer is delayed.
fn fall_behind_during_a_transfer(world: &mut World, leader: usize, late: usize) {
    world.stop(late);
    world.load = Load::HEAVY;
    world.run_for(seconds(4));
    world.load = Load::NONE;
    world.start(late);
    let fetches = |world: &mut World| matches!(world.machines[late].phase, Phase::Fetching(_)).then_some(());
    world.run_until("the member asks for a copy", seconds(5), fetches);
    world.throttle(late, 1 << 10);
    for _ in 0..24 {
        world.write(leader, 128 << 10, REQUEST_TIMEOUT);
        world.expect_service(&[leader]);
    }
}

#[test]
fn one_snapshot_is_enough_if_the_connection_breaks_while_the_member_catches_up() {
    let (mut world, leader, late) = cluster(SHORT_TAIL);
    fall_behind_during_a_transfer(&mut world, leader, late);
    world.throttle(late, 2 << 20);
    let committed = |world: &mut World| Some(world.machines[late].process()?.handle.store().committed());
    let copied = world.run_until("the member starts from its copy", seconds(5), committed);
    world.run_until("the member gets entries", seconds(5), |world| committed(world).filter(|now| *now > copied));
    world.run_for(4 * TICK);
    world.network.break_connections_to(world.address(late));
    world.check_end();
    assert_eq!(world.machines[late].snapshots, 1, "copies of the state");
}

#[test]
fn one_snapshot_is_enough_if_the_leader_changes_meanwhile() {
    let (mut world, leader, late) = cluster(SHORT_TAIL);
    fall_behind_during_a_transfer(&mut world, leader, late);
    world.move_leader(others(late).into_iter().find(|other| *other != leader).unwrap());
    world.heal();
    world.check_end();
    assert_eq!(world.machines[late].snapshots, 1, "copies of the state");
}

#[test]
fn values_in_the_log_survive_power_cuts_and_reach_a_member_in_a_snapshot() {
    let (mut world, ..) = cluster(SHORT_TAIL);
    world.load = Load::HEAVY;
    world.run_for(seconds(4));
    // The third member does not compress.
    assert_eq!(ALL.map(|nth| world.machines[nth].value_files() > 3), [true, true, false]);
    world.stop(1);
    world.run_for(seconds(6));
    world.move_leader(0);
    world.start(1);
    world.expect_service(&ALL);
    assert_eq!(world.machines[1].snapshots, 1, "copies of the state");
    // After each start the ledger reads all values again.
    world.total_power_cut();
    world.check_end();
}
