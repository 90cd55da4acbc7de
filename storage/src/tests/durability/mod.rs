//! What was acknowledged stays, however the disk fails or the keyspace ends.

use super::*;

mod endings;
mod failures;
mod grown_segments;
mod lost_files;
mod real_disk;
mod refused_starts;
mod stalls;
mod value_files;
mod value_locations;
mod wal_end;

/// Ends the disk's recording, and checks the machine as power cuts after each step leave it.
fn each_power_cut(machine: &Machine, check: impl Fn(&Machine)) {
    use crate::fs::sim::CrashStyle::{HeaderBytes, KeepNone, Sectors};

    let tape = machine.disk.take_tape().unwrap();
    let mut player = tape.play();
    for step in 1..=tape.steps().len() {
        player.advance_to(step);
        for style in [KeepNone, Sectors, HeaderBytes] {
            let seed = machine.seed + step as u64;
            check(&Machine { disk: player.crash(style, seed), ..machine.clone() });
        }
    }
}
