//! Limits the memory of requests. Each request has an account. When the budget is exhausted, the largest account must
//! release its memory.
//!
//! The memory budget is what the program and its buffers leave. It is divided like this:
//!
//! | use | share | at least |
//! |---|---|---|
//! | running requests | 37.5 % | 24 MiB |
//! | open watches | 12.5 % | 8 MiB |
//! | open calls and replies | 37.5 % | 96 MiB |
//! | of that, open calls | 31 % | 64 MiB |
//! | replies of connections that take turns beyond that share | 6.25 % | 15 MiB |
//! | requests that wait behind unread replies, or for a leader | 6.25 % | 64 MiB |
//!
//! These count as running requests too: headers above 32 KiB while their connection is open, each open call of an
//! unauthenticated connection, and three times the size of a gateway's reply, for its JSON. A websocket counts only
//! the last, and does not wait for its turn.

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
    /// Budgets half of the available memory that the keyspace leaves. The other half is for open calls, replies and
    /// unread bodies, whose budgets follow from that of requests.
    pub fn beside(keyspace: &Options) -> Memory {
        Memory::of(half_budget(keyspace))
    }

    /// Splits `bytes`: 25 % for watches, the rest for requests.
    pub fn of(bytes: usize) -> Memory {
        let watches = bytes / 4;
        Memory { requests: Arc::new(MemoryBudget::new(bytes - watches)), watches: Arc::new(MemoryBudget::new(watches)) }
    }
}

/// The memory that deleted keys may take until they are flushed, in bytes. It is not reserved: large deletions are rare.
pub fn deletion_bytes(keyspace: &Options) -> usize {
    half_budget(keyspace)
}

/// Half of the available memory that the keyspace leaves, in bytes.
fn half_budget(keyspace: &Options) -> usize {
    // `PROGRAM_BYTES` has room for the cache of a rewrite's copy.
    let taken = keyspace.cache_bytes + keyspace.recent_bytes + keyspace.queue_bytes + PROGRAM_BYTES;
    (available::bytes().saturating_sub(taken) / 2).max(BUDGET_BYTES_MIN)
}
