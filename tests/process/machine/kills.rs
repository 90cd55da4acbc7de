//! The server is killed at exactly one of its system calls on files: before it happens, or after.

use std::time::Instant;

use kit::{replay_command, seed, size};

use super::phases::{MOMENTS, Phase, Tally};
use super::scene::Scene;

/// The system calls by which the server changes its directory.
const CALLS: [&str; 9] =
    ["fallocate", "fdatasync", "fsync", "ftruncate", "mkdir", "openat", "pwrite64", "rename", "unlink"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_is_killed_at_any_system_call_loses_nothing_and_starts_by_itself() {
    let seed = seed();
    let kills = size(12, 300, 1200);
    println!("replay: {}", replay_command("process", seed));
    let begun = Instant::now();
    let mut scene = Scene::new(seed, None).await;
    let mut rounds = 0;
    // Chance decides where a kill lands, so the rounds go on until the rare phases have had theirs.
    while let Some(lack) = lacking(&scene.tally, kills) {
        assert!(rounds < 4 + kills / 4, "seed {seed}: {lack}: {}", scene.tally);
        for phase in Phase::ALL {
            scene.round(phase).await;
        }
        rounds += 1;
    }
    let tally = std::mem::take(&mut scene.tally);
    let account = scene.finish().await;
    println!(
        "machine: {tally}, seed={seed}; {} requests answered, {} not, {} revisions, {:?} in all",
        account.answered,
        account.unknown,
        account.revisions,
        begun.elapsed()
    );
}

/// What is missing of so many kills. A hundred and more are to reach both moments, every phase and every system call.
fn lacking(tally: &Tally, kills: u64) -> Option<String> {
    if tally.kills(|_, _, _| true) < kills {
        return Some("too few kills".to_owned());
    }
    if kills < 100 {
        return None;
    }
    let moment = MOMENTS.into_iter().find(|moment| tally.kills(|_, _, at| at == *moment) < kills / 4);
    let phase = Phase::ALL.into_iter().find(|phase| tally.kills(|of, _, _| of == *phase) < kills / 50);
    let call = CALLS.into_iter().find(|call| tally.kills(|_, of, _| of == *call) == 0);
    (moment.map(|moment| format!("too few at the {moment:?}")))
        .or(phase.map(|phase| format!("too few in {phase:?}")))
        .or(call.map(|call| format!("none at {call}")))
}
