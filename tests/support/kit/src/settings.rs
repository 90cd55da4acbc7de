//! What the environment tells every test: its seed and its size.

use std::io::Write;

/// How much work the tests do, as `STERNPOST_TEST_SIZE` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// The default: seconds for a test, and no need for root.
    Small,
    /// A minute or so for a test.
    Long,
    /// Several minutes for a test.
    Soak,
}

impl Size {
    /// The size of this run.
    pub fn chosen() -> Size {
        match std::env::var("STERNPOST_TEST_SIZE").as_deref() {
            Err(_) | Ok("" | "small") => Size::Small,
            Ok("long") => Size::Long,
            Ok("soak") => Size::Soak,
            Ok(other) => panic!("STERNPOST_TEST_SIZE is small, long or soak, not {other}"),
        }
    }
}

/// The amount of work for the size of this run. Count work, not seconds: a faster machine must not reach other seeds.
pub fn size<T>(small: T, long: T, soak: T) -> T {
    match Size::chosen() {
        Size::Small => small,
        Size::Long => long,
        Size::Soak => soak,
    }
}

/// The seed of this run: `STERNPOST_TEST_SEED`, or 1. The output of a test that fails shows it.
pub fn seed() -> u64 {
    let seed = match std::env::var("STERNPOST_TEST_SEED") {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("STERNPOST_TEST_SEED is a number, not {text}")),
        Err(_) => 1,
    };
    println!("STERNPOST_TEST_SEED={seed}");
    seed
}

/// The program to test instead of ours, to prove the tests right: an etcd, named by `STERNPOST_TEST_ETCD`.
#[cfg(feature = "model")]
pub fn reference() -> Option<String> {
    std::env::var("STERNPOST_TEST_ETCD").ok()
}

/// Says that the test returns without a verdict. Call it once, on the test's own thread: `.ci/run` counts these lines.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let line = format!("SKIPPED {}: {reason}\n", thread.name().unwrap_or("a test"));
    // The test harness hides what `eprintln!` writes in a test that passes.
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is open");
}
