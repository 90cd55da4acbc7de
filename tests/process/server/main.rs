//! The server over gRPC: the model's test body, other clients, and input that is wrong.

mod clients;
mod entrances;
mod hostile;

use std::time::Instant;

use kit::model::check::Run;
use kit::model::coverage::Coverage;
use kit::model::state::Model;
use kit::support::remote::Remote;
use kit::support::server::reference;
use kit::{replay_command, seed, size};

/// Small bounds, so that flushes run all the time.
const SMALL: &[&str] = &["--recent-changes", "64", "--recent-bytes", "65536"];

#[test]
fn random_requests_over_grpc_are_answered_as_the_model_answers() {
    let first = seed();
    println!("replay: {}", replay_command("server", first));
    let sequences = size(40, 200, 2000);
    let mut coverage = Coverage::default();
    let begun = Instant::now();
    let mut done = 0;
    let checks_coverage = reference().is_none();
    // Some seeds need more sequences to meet the rarest case.
    while done < sequences || checks_coverage && done < 1600 && !coverage.missed(false, true, true).is_empty() {
        let mut driver = Remote::start(SMALL);
        let mut model = Model::new();
        // A store grows over some sequences, then a fresh one replaces it.
        for _ in 0..20 {
            let seed = first.wrapping_mul(1_000_003).wrapping_add(done);
            let mut run = Run::new(&mut driver, &mut model, &mut coverage, seed);
            run.reopens_per_mille = if reference().is_some() { 2 } else { 8 };
            run.sequence(first, 80);
            done += 1;
        }
    }
    println!("seed={first}: {done} sequences of 80 steps in {:?}", begun.elapsed());
    coverage.print();
    if checks_coverage {
        coverage.assert_all(false, true, true);
    }
}
