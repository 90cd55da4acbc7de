//! Sets how much log a leader keeps for an absent member, from the free space of the volume.
//!
//! The log takes up to 3 GiB, but at most half of the *spare space*: the space that would be free without this log,
//! less a reserve of 2 GiB and 2.25 times the size of the data.

use std::sync::Arc;
use std::time::Duration;

use rpc_net::threads::repeat_on_own_thread;
use storage::fs::FileSystem;

use super::membership::Membership;

/// The most Raft log that is kept for absent members: a minute of writes at 40 MB/s, with the entries' overhead. Each
/// entry counts as at least 4 KiB, so the log's index has at most 786,432 entries, which take 24 MiB of memory.
const BYTES_MAX: u64 = 3 << 30;
/// The space that stays free for the Raft log's normal size and a flush. With less, no extra log is kept for absent
/// members.
const RESERVE_BYTES: u64 = 2 << 30;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns how many bytes of Raft log to keep for absent members, given the volume's `free` bytes. Each byte that the
/// log grows lowers `free`, and so this result, by one byte. The log therefore stops at half of the initial spare
/// space. The other half is left for new data, and the log gets shorter as that data arrives.
fn allowance(free: u64, data_bytes: u64) -> u64 {
    // The store refuses puts unless the data and a copy of it fit, each with a margin of 12.5 %.
    let for_data = (data_bytes / 4).saturating_mul(9);
    free.saturating_sub(for_data).saturating_sub(RESERVE_BYTES).min(BYTES_MAX)
}

impl Membership {
    /// Keeps adjusting how much Raft log is retained for absent members to the volume's free space.
    pub(crate) async fn size_absence_log(self: Arc<Self>, fs: Arc<dyn FileSystem>) {
        let member = Arc::downgrade(&self);
        let check = move || {
            let Some(member) = member.upgrade() else { return };
            let free = fs.volume(&member.dir).map_or(0, |volume| volume.free);
            member.handle.store().keep_for_absent(allowance(free, member.keyspace.status().used_bytes));
        };
        repeat_on_own_thread("absence-log", CHECK_INTERVAL, check).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn data_and_a_reserve_come_before_the_log() {
        let allowed =
            [(1, 0), (3, 0), (11, 4), (12, 4), (100, 4)].map(|(free, data)| allowance(free * GIB, data * GIB));
        assert_eq!(allowed, [0, GIB, 0, GIB, BYTES_MAX]);
    }
}
