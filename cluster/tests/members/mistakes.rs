//! Short fixed stories, each about one mistake of an operator, or about bad luck on two members at once.

use crate::callers::Load;
use crate::flags::Replacer;
use crate::second_cluster::{Difference, Listing, earlier_installation};
use crate::world::{ALL, SHORT_TAIL, World, others};
use crate::wrong_disks::NewWrites;

/// Tells a story under load, with and without `--rejoin`. It gets the indexes of the leader and of a follower.
fn check(story: impl Fn(&mut World, usize, usize)) {
    check_with(Replacer::Operator, &story);
    check_with(Replacer::Rejoin, &story);
}

fn check_with(replacer: Replacer, story: impl Fn(&mut World, usize, usize)) {
    let mut world = World::bootstrap(kit::seed(), SHORT_TAIL, replacer);
    world.load = Load::LIGHT;
    let leader = world.leader();

    story(&mut world, leader, others(leader)[0]);
    world.check_end();
}

#[test]
fn a_stranger_at_a_recycled_address_gets_no_member_entry() {
    check_with(Replacer::Rejoin, |world, _, follower| {
        for difference in Difference::ALL {
            world.recycled_address(follower, difference, Listing::Nobody);
        }
        world.recycled_address(follower, Difference::Token, Listing::Copied);
        world.recycled_address(follower, Difference::Name, Listing::Copied);
    });
}

#[test]
fn two_clusters_that_call_one_address_stay_apart() {
    check_with(Replacer::Operator, |world, leader, _| {
        world.recycled_address(leader, Difference::Token, Listing::Colleague);
    });
}

#[test]
fn a_member_whose_old_disk_was_found_out_never_votes_again() {
    check(|world, _, _| world.old_disk_found_out(5));
}

#[test]
fn a_contradicted_member_keeps_the_last_copy_of_lost_writes() {
    check_with(Replacer::Rejoin, |world, _, _| world.lost_quorum(5, NewWrites::Writes(3)));
}

#[test]
fn a_member_keeps_the_last_copy_if_the_leader_has_trimmed_the_contradiction() {
    check_with(Replacer::Rejoin, |world, _, _| world.lost_quorum(5, NewWrites::BeyondTail));
}

#[test]
fn an_outvoted_member_whose_writes_the_snapshot_lacks_keeps_one_whole_copy() {
    check_with(Replacer::Rejoin, |world, leader, _| {
        world.lost_quorum(5, NewWrites::Outvoting);
        assert_eq!(world.machines[leader].diverged_folders().len(), 1);
    });
}

#[test]
fn a_wiped_member_returns_under_a_new_id() {
    check(|world, leader, _| world.wiped_disk(leader));
}

#[test]
fn a_clone_of_another_members_disk_does_not_start() {
    check(|world, leader, follower| world.cloned_disk(follower, leader));
}

#[test]
fn a_leftover_of_an_earlier_installation_ends_no_member() {
    let earlier = earlier_installation(kit::seed(), 0);
    check(|world, _, follower| world.leftovers(&[follower], &earlier));
}

#[test]
fn two_leftovers_neither_end_nor_overwrite_the_last_member() {
    let earlier = earlier_installation(kit::seed(), 0);
    check_with(Replacer::Rejoin, |world, leader, _| world.leftovers(&others(leader), &earlier));
}

#[test]
fn a_leftover_that_knows_all_initial_members_as_removed_ends_no_member() {
    let earlier = earlier_installation(kit::seed(), ALL.len());
    check_with(Replacer::Operator, |world, _, follower| world.leftovers(&[follower], &earlier));
}

#[test]
fn one_large_volume_does_not_fill_the_other_two() {
    check_with(Replacer::Operator, |world, leader, _| world.unequal_volumes(leader));
}

#[test]
fn two_members_with_corrupt_rows_step_out_one_after_the_other() {
    check_with(Replacer::Rejoin, |world, leader, _| world.corrupt_rows(leader, leader));
}

#[test]
fn a_member_passes_over_a_leader_whose_copy_is_corrupt() {
    check_with(Replacer::Operator, |world, leader, follower| world.corrupt_rows(follower, leader));
}

#[test]
fn two_members_with_corrupt_files_heal_under_their_ids() {
    check_with(Replacer::Rejoin, |world, _, follower| world.corrupt_files(follower));
}
