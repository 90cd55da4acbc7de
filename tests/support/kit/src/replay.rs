//! The command that runs a test again.

use crate::Size;

/// The command that runs this test of a test program again, with `seed` and the size of this run. Call it on the test's own thread.
pub fn replay_command(program: &str, seed: u64) -> String {
    let size = format!("{:?}", Size::chosen()).to_lowercase();
    let thread = std::thread::current();
    let test = thread.name().expect("a test's thread has the name of the test");
    format!("STERNPOST_TEST_SEED={seed} STERNPOST_TEST_SIZE={size} cargo test --workspace --test {program} {test}")
}
