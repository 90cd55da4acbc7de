//! The crate `sternpost` as its users see it: the builder, requests, watches, the test server, and the manual's programs.

mod crash_test;
mod damage;
mod documented;
mod embedded_server;
mod errors;
mod kubernetes;
mod no_hangs;
mod object_watches;
mod objects;
mod opening;
mod range_transactions;
mod requests;
mod simulated_disk;
mod test_server;
mod transactions;
mod watches;

// The copy of the example `apiserver` imports this module from the root of its crate.
use documented::examples::merge_patch;
use sternpost::fs::SimFs;
use sternpost::{Keyspace, KeyspaceBuilder, Options, Put, Revision};

/// With small segments, which a simulated disk makes sooner.
fn builder_on(disk: &SimFs) -> KeyspaceBuilder {
    Keyspace::builder("/data").file_system(disk.clone()).options(Options::for_volume(0))
}

fn new_keyspace() -> Keyspace {
    builder_on(&SimFs::new()).open().unwrap()
}

fn put(keyspace: &Keyspace, key: impl AsRef<[u8]>, value: &str) -> Revision {
    keyspace.put(Put::new(key, value).unwrap()).wait().unwrap().revision
}
