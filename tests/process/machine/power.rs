//! The power goes: a real kernel forgets what was not fsynced, while clients write and at exactly one system call.

use std::time::Instant;

use kit::{replay_command, seed, size};

use super::phases::Phase;
use super::scene::Scene;
use super::volume::Volume;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_whose_power_is_cut_loses_nothing_and_starts_by_itself() {
    let seed = seed();
    let cuts = size(0, 100, 400);
    let Some(volume) = super::volume_unless_small(Volume::create) else { return };
    println!("replay: {}", replay_command("process", seed));
    let begun = Instant::now();
    let mut scene = Scene::new(seed, Some(volume)).await;
    let mut phases = Phase::ALL.iter().cycle();
    while scene.cuts < cuts {
        scene.cut_under_way().await;
        scene.round(*phases.next().expect("it goes round")).await;
    }
    let (cuts, tally) = (scene.cuts, std::mem::take(&mut scene.tally));
    let account = scene.finish().await;
    println!(
        "machine: {cuts} power cuts, seed={seed}: {tally}; {} requests answered, {} not, {} revisions, {:?} in all",
        account.answered,
        account.unknown,
        account.revisions,
        begun.elapsed()
    );
    assert!(account.answered > cuts * 5 && account.unknown > 0);
}
