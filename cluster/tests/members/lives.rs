//! Seeded lives of clusters: every kind of fault and mistake in a random order, under load.

use std::panic::catch_unwind;

use kit::Rng;
use storage::LeaseId;
use storage::fs::SimFs;

use crate::callers::Load;
use crate::clock::seconds;
use crate::faults::Cut;
use crate::flags::Replacer;
use crate::ledger::Told;
use crate::second_cluster::{Difference, Listing, earlier_installation};
use crate::world::{ALL, LONG_TAIL, SHORT_TAIL, World, others};
use crate::wrong_disks::NewWrites;

const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug)]
enum FaultKind {
    Partition,
    OneWayPartition,
    TotalPartition,
    PowerCut,
    TotalPowerCut,
    Turmoil,
    SlowLinks,
    WrongClock,
    FullVolume,
    OldDirectory,
    LostQuorum,
    OldDiskFoundOut,
    WipedDisk,
    ClonedDisk,
    RecycledAddress,
    Leftover,
    TwoLeftovers,
    UnequalVolumes,
    CorruptRows,
    CorruptFiles,
}

fn all_kinds_shuffled(rng: &mut Rng) -> Vec<FaultKind> {
    use FaultKind::*;
    let mut kinds = vec![
        Partition,
        OneWayPartition,
        TotalPartition,
        PowerCut,
        TotalPowerCut,
        Turmoil,
        SlowLinks,
        WrongClock,
        FullVolume,
        OldDirectory,
        LostQuorum,
        OldDiskFoundOut,
        WipedDisk,
        ClonedDisk,
        RecycledAddress,
        Leftover,
        TwoLeftovers,
        UnequalVolumes,
        CorruptRows,
        CorruptFiles,
    ];
    kinds.sort_by_cached_key(|_| rng.number());
    kinds
}

fn strike(world: &mut World, kind: FaultKind, earlier: &[SimFs; 3], rng: &mut Rng) {
    let leader = world.leader();
    let follower = *rng.pick(&others(leader));
    let hit = *rng.pick(&[leader, follower]);
    let time = seconds(*rng.pick(&[1, 3, 6, 14]));
    world.log_event(format!("{kind:?}, while member {} leads", world.id(leader).0));
    match kind {
        FaultKind::Partition => world.partition(hit, Cut::Both, time),
        FaultKind::OneWayPartition => world.partition(hit, *rng.pick(&[Cut::Incoming, Cut::Outgoing]), time),
        FaultKind::TotalPartition => world.total_partition(time),
        FaultKind::PowerCut => world.power_cut(hit, time),
        FaultKind::TotalPowerCut => world.total_power_cut(),
        FaultKind::Turmoil => world.turmoil(rng),
        FaultKind::SlowLinks => world.slow_links(hit, time),
        FaultKind::WrongClock => world.wrong_clock(hit, *rng.pick(&[-30 * DAY_MS, -20_000, 20_000, 30 * DAY_MS]), time),
        FaultKind::FullVolume => world.full_volume(hit, time),
        FaultKind::OldDirectory => world.old_directory(hit, rng.chance(50)),
        FaultKind::LostQuorum => world.lost_quorum(1 + rng.below(30), NewWrites::Writes(1 + rng.below(30))),
        FaultKind::OldDiskFoundOut => world.old_disk_found_out(1 + rng.below(30)),
        FaultKind::WipedDisk => world.wiped_disk(hit),
        FaultKind::ClonedDisk => world.cloned_disk(hit, *rng.pick(&others(hit))),
        FaultKind::RecycledAddress => {
            world.recycled_address(hit, *rng.pick(&Difference::ALL), *rng.pick(&Listing::ALL))
        }
        FaultKind::Leftover => world.leftovers(&[hit], earlier),
        FaultKind::TwoLeftovers => world.leftovers(&others(hit), earlier),
        FaultKind::UnequalVolumes => world.unequal_volumes(hit),
        FaultKind::CorruptRows => world.corrupt_rows(hit, *rng.pick(&ALL)),
        FaultKind::CorruptFiles => world.corrupt_files(hit),
    }
}

fn live(seed: u64) {
    let mut rng = Rng::new(seed);
    let earlier = earlier_installation(seed, rng.below(2));
    let tail_bytes = *rng.pick(&[SHORT_TAIL, SHORT_TAIL, LONG_TAIL]);
    let mut world = World::bootstrap(seed, tail_bytes, *rng.pick(&[Replacer::Operator, Replacer::Rejoin]));
    world.load = *rng.pick(&[Load::LIGHT, Load::BULKY]);
    for (kind, lease) in all_kinds_shuffled(&mut rng).into_iter().zip(100..) {
        // Nobody renews this lease, so it expires during the fault or after it.
        world.grant(LeaseId(lease), rng.between(2, 6));
        strike(&mut world, kind, &earlier, &mut rng);
        world.expect_service(&ALL);
    }
    world.check_end();
    let acknowledged = world.ledger.count(|told| matches!(told, Told::Acknowledged(_)));
    let unknown = world.ledger.count(|told| matches!(told, Told::Unknown(_)));
    let snapshots: usize = world.machines.iter().map(|machine| machine.snapshots).sum();
    println!("life {seed}: {:?}, {acknowledged} writes, {unknown} given up, {snapshots} copies", world.time.now());
    assert!(acknowledged > 100 && unknown > 0, "the life was too quiet");
}

#[test]
fn members_serve_and_agree_through_all_faults() {
    let first = kit::seed();
    for number in 0..kit::size(3, 40, 150) {
        // The first life has the seed of the run, so a small run repeats any life.
        let seed = first.wrapping_add(number << 32);
        let replay = format!("STERNPOST_TEST_SEED={seed} cargo test --workspace --test members lives::");
        assert!(catch_unwind(|| live(seed)).is_ok(), "life {seed} failed; to replay it: {replay}");
    }
}
