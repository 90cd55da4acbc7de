//! The tracer kills a process exactly where a trap says.

use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::time::Duration;

use kit::support::tracer::{Death, Moment, Site, Traced, Trap};
use rustix::process::Signal;

/// Makes three directories under a trap at the second, and says which are there.
fn made(moment: Moment) -> (Vec<bool>, Death) {
    let scratch = tempfile::TempDir::new().expect("a directory");
    let below = scratch.path().canonicalize().expect("a path");
    let mut command = Command::new("mkdir");
    command.args(["a", "b", "c"].map(|name| below.join(name)));
    let traced = Traced::spawn(
        &command,
        tempfile::tempfile().expect("a file"),
        &below,
        Some(Trap { from: |_| true, call: None, number: 2, moment }),
    );
    while traced.status().is_none() {
        std::thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(traced.status().and_then(|status| status.signal()), Some(Signal::KILL.as_raw()));
    (["a", "b", "c"].map(|name| below.join(name).exists()).to_vec(), traced.death().expect("the trap has closed"))
}

#[test]
fn a_kill_at_the_entry_comes_before_the_effect_and_one_at_the_exit_behind_it() {
    let second = Site { call: "mkdir", path: String::from("b") };
    let (there, death) = made(Moment::Entry);
    assert_eq!((there, death.site, death.moment), (vec![true, false, false], second.clone(), Moment::Entry));
    let (there, death) = made(Moment::Exit);
    assert_eq!((there, death.site, death.moment), (vec![true, true, false], second, Moment::Exit));
}

#[test]
fn a_trap_that_is_taken_away_during_its_call_does_not_close() {
    let scratch = tempfile::TempDir::new().expect("a directory");
    let below = scratch.path().canonicalize().expect("a path");
    let pipe = below.join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("it runs").success());
    let trap = Trap { from: |_| true, call: None, number: 1, moment: Moment::Exit };
    let output = tempfile::tempfile().expect("a file");
    // It stays in `openat` until the pipe has a reader.
    let traced = Traced::spawn(Command::new("tee").arg(&pipe), output, &below, Some(trap));
    while traced.counted().is_empty() {
        std::thread::sleep(Duration::from_millis(1));
    }
    traced.arm(None);
    let _reader = File::open(&pipe).expect("a writer waits");
    while traced.status().is_none() {
        std::thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(traced.status().and_then(|status| status.code()), Some(0), "{:?}", traced.death());
}
