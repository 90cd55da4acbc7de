//! Runs libFuzzer on the target that `STERNPOST_FUZZ_TARGET` names. Without the variable, it lists the targets.

#![no_main]

use std::alloc::System;
use std::path::Path;
use std::sync::{LazyLock, Mutex};
use std::{env, fs, process};

use cap::Cap;
use kit::fuzz::FuzzTarget;

/// An allocation beyond this aborts the process, and libFuzzer saves the input.
const HEAP_BYTES_MAX: usize = 128 << 20;

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, HEAP_BYTES_MAX);

const CHAIN: FuzzTarget = ("chain", certificates::fuzz_tests::chain, || vec![kit::chains::constrained_der()]);

const TARGETS: [&[FuzzTarget]; 9] = [
    &storage::fuzz_tests::TARGETS,
    &objects::fuzz_tests::TARGETS,
    &certificates::fuzz_tests::TARGETS,
    &[CHAIN],
    &backup::fuzz_tests::TARGETS,
    &rpc_wire::codec::fuzz_tests::TARGETS,
    &rpc_net::edge::fuzz_tests::TARGETS,
    &tools_migrate::fuzz_tests::TARGETS,
    &tools_cli::fuzz_tests::TARGETS,
];

static CHOSEN: LazyLock<FuzzTarget> = LazyLock::new(|| {
    let mut all = TARGETS.concat().into_iter();
    let Ok(chosen) = env::var("STERNPOST_FUZZ_TARGET") else {
        all.for_each(|(name, ..)| println!("{name}"));
        process::exit(0);
    };
    all.find(|(name, ..)| *name == chosen).unwrap_or_else(|| panic!("there is no target {chosen}"))
});

/// Writes the seeds into the folder that `STERNPOST_FUZZ_CORPUS` names, before libFuzzer reads it.
fn write_seeds() {
    let (name, parse, seeds) = *CHOSEN;
    let Some(corpus) = env::var_os("STERNPOST_FUZZ_CORPUS") else { return };
    for (number, seed) in seeds().iter().enumerate() {
        assert!(parse(seed), "{name} refuses its seed {number}");
        fs::write(Path::new(&corpus).join(format!("seed-{number}")), seed).expect("the corpus can be written");
    }
}

static EXTREME_SEEDS: LazyLock<Mutex<Box<dyn Iterator<Item = Vec<u8>> + Send>>> = LazyLock::new(|| {
    let (.., seeds) = *CHOSEN;
    Mutex::new(Box::new(seeds().into_iter().flat_map(kit::fuzz::with_extremes)))
});

// Every second input is a seed with an extreme number, until all of those are tried.
libfuzzer_sys::fuzz_mutator!(|buffer: &mut [u8], len: usize, len_max: usize, random: u32| {
    if random.is_multiple_of(2)
        && let Some(input) = EXTREME_SEEDS.lock().expect("a panic aborts").next()
        && input.len() <= len_max
    {
        buffer[..input.len()].copy_from_slice(&input);
        return input.len();
    }
    libfuzzer_sys::fuzzer_mutate(buffer, len, len_max)
});

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    let (_, parse, _) = *CHOSEN;
    parse(input);
});
