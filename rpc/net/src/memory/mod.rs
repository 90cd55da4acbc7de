//! The memory budgets, which keep requests from exhausting the memory of the process.
//!
//! Each request has an account in a budget (`budget.rs`). When the budget is exhausted, the largest account must
//! release its memory, which ends its request. Replies are not refused: they wait for memory instead (`replies.rs`).
//!
//! The total is the available memory (`available.rs`), less the program itself and the store's buffers (`buffers.rs`).
//! It is divided like this:
//!
//! | use | share | at least |
//! |---|---|---|
//! | running requests | 37.5 % | 24 MiB |
//! | open watches | 12.5 % | 8 MiB |
//! | open calls and replies | 37.5 % | 96 MiB |
//! | of that, open calls | 31 % | 64 MiB |
//! | overdrafts: one reply each for a few connections, while the share of replies is exceeded | 6.25 % | 15 MiB |
//! | requests that wait behind unread replies, or for a leader | 6.25 % | 64 MiB |
//!
//! Three more things count as running requests:
//!
//! - Headers above 32 KiB, as long as their connection is open.
//! - Each open call of an unauthenticated connection.
//! - Three times the size of a reply of the gateway, for its JSON.
//!
//! A websocket's reply is counted only in that last way, and does not wait for the budget of replies.

mod available;
mod budget;
mod buffers;
pub mod replies;

use std::sync::Arc;

use storage::Options;

pub use available::bytes as available_bytes;
pub use budget::{MemoryAccount, MemoryBudget};
pub use buffers::default_options;

/// The memory reserved for the program, its threads and a flush, in bytes.
const PROGRAM_BYTES: usize = 96 << 20;
/// The smallest total budget, in bytes.
const BUDGET_BYTES_MIN: usize = 32 << 20;

/// The budgets of a server. Watches are long-lived and have their own, so that short requests neither evict them nor
/// wait for them.
#[derive(Clone, Debug)]
pub struct Memory {
    /// For incoming requests, read results and replies.
    pub requests: Arc<MemoryBudget>,
    /// For open watches and their keys.
    pub watches: Arc<MemoryBudget>,
}

impl Memory {
    /// Creates the budgets for a server with this keyspace. They get half of the memory that the program and the
    /// keyspace's buffers leave. The other half is for open calls, replies and unread bodies
    /// (`edge::ConnectionBudgets`).
    pub fn beside(keyspace: &Options) -> Memory {
        Memory::of(half_budget(keyspace))
    }

    /// Splits `bytes`: 25 % for watches, the rest for requests.
    pub fn of(bytes: usize) -> Memory {
        let watches = bytes / 4;
        Memory { requests: Arc::new(MemoryBudget::new(bytes - watches)), watches: Arc::new(MemoryBudget::new(watches)) }
    }
}

/// The most memory that deleted keys may use until they are flushed, in bytes. No budget reserves it, because large
/// deletions are rare.
pub fn deletion_bytes(keyspace: &Options) -> usize {
    half_budget(keyspace)
}

/// Half of the memory that the program and the keyspace's buffers leave, in bytes.
fn half_budget(keyspace: &Options) -> usize {
    // `PROGRAM_BYTES` includes the cache of the copy that a defragmentation builds.
    let taken = keyspace.cache_bytes + keyspace.memtable_bytes + keyspace.queue_bytes + PROGRAM_BYTES;
    (available::bytes().saturating_sub(taken) / 2).max(BUDGET_BYTES_MIN)
}
