//! The calls that spare a program its loops: updates, scans, watches, permits, renewals and automatic compaction.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod auto_compaction;
mod handles;
mod leases;
mod permits;
mod scans;
mod updates;
mod watches;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use futures_core::Stream;
use storage::fs::SimFs;
use storage::{Environment, Keyspace, KeyspaceBuilder, Options, Put, Revision};

use crate::harness::environment::{HandClock, never_flushing};

/// A simulated disk, and a clock that is set by hand.
struct Machine {
    disk: SimFs,
    clock: Arc<HandClock>,
}

impl Machine {
    fn new() -> Machine {
        Machine { disk: SimFs::new(), clock: Arc::default() }
    }

    fn builder(&self) -> KeyspaceBuilder {
        let environment = Environment { clock: self.clock.clone(), ..Environment::system() };
        Keyspace::builder("/data").environment(environment).file_system(self.disk.clone()).options(never_flushing())
    }

    fn open(&self) -> Keyspace {
        self.builder().open().unwrap()
    }

    fn pass(&self, keyspace: &Keyspace, seconds: u64) {
        self.clock.advance(Duration::from_secs(seconds));
        keyspace.hooks().poke();
    }
}

/// A keyspace on the system's clock.
fn open_with(options: Options) -> Keyspace {
    Keyspace::builder("/data").file_system(SimFs::new()).options(options).open().unwrap()
}

fn put(keyspace: &Keyspace, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Revision {
    keyspace.put(Put::new(key, value).unwrap()).wait().unwrap().revision
}

#[track_caller]
fn eventually(mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < Duration::from_secs(120), "the condition never held");
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn poll_once<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
}

fn run<F: Future>(future: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

/// The items of a stream, each awaited under a runtime.
fn items<S: Stream + Unpin>(mut stream: S) -> impl Iterator<Item = S::Item> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    std::iter::from_fn(move || runtime.block_on(poll_fn(|context| Pin::new(&mut stream).poll_next(context))))
}
