//! A read-only replica of a running etcd, its *source*, with the source's revisions.
//!
//! The replica copies one snapshot, and then applies one watch of all keys. It only reads from the source: `source.rs`
//! has every call that it makes.
//!
//! | file | does |
//! |---|---|
//! | `first_copy.rs` | fills an empty data directory |
//! | `replica.rs` | answers the services: the barrier and the status |
//! | `follow.rs` | connects to a member, checks that it continues the replica, and tries the next after a failure |
//! | `feed.rs` | applies the watch |
//! | `backlog.rs` | catches up on a short absence |
//! | `spool.rs` | keeps the watch during a copy |
//! | `polls.rs` | copies what no watch tells: compactions, leases, users and roles |
//! | `hashes.rs`, `compaction_hashes.rs` | compare `HashKV`: a new one, and that of a compaction |
//! | `hole.rs` | applies a new snapshot, after a long absence |
//! | `downloads.rs` | spaces the downloads of snapshots |
//! | `admission.rs` | refuses the calls that a replica must not serve |
//! | `replica_file.rs` | what outlasts a restart |
//!
//! The store checks each revision and each version triple itself (`storage/src/mvcc/apply/replica.rs`).
//!
//! The crate is internal to Sternpost, and has no stable API.

mod admission;
mod backlog;
mod compaction_hashes;
mod downloads;
mod feed;
mod first_copy;
mod follow;
mod hashes;
mod hole;
mod interruption;
mod polls;
mod replica;
mod replica_file;
mod settings;
mod source;
mod spool;

pub use admission::admission;
pub use first_copy::{check_no_replica, prepare_directory};
pub use replica::EtcdReplica;
pub use settings::ReplicaSettings;

/// Runs work that waits for the disk.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(outcome) => outcome,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is ending.
        Err(_) => std::future::pending().await,
    }
}

/// Runs minutes of work at a low priority, which its threads inherit. A busy etcd may need the same cores.
async fn at_low_priority<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let lowered = || {
        rpc_net::system::lower_thread_priority();
        work()
    };
    // No thread can raise its priority again, so this one is not from the pool.
    let joined = blocking(|| std::thread::spawn(lowered).join()).await;
    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
