//! Keeps the backup from taking disk space or memory that the store needs.
//!
//! The server uploads early if the waiting changes exceed 12.5 % of the store's free space.
//!
//! The memory budget covers four incrementals of 16 MiB and two upload parts of 8 MiB. A full snapshot reads up to 16 MiB
//! ahead, outside the budget.

use rpc_net::memory::MemoryAccount;
use storage::{ChangeHold, Error, Revision};

use crate::backup::work::BackupWork;

/// Changes are uploaded before their time once they take this share of the free space.
const WAITING_SHARE: u64 = 8;

/// True if so many bytes should not wait for the bucket any longer: a compaction could soon end their pin.
pub(super) fn is_space_short(work: &BackupWork, waiting: u64) -> bool {
    let space = work.keyspace().maintenance().space_use();
    waiting > space.limit.bytes.saturating_sub(space.used_bytes) / WAITING_SHARE
}

/// Renews a pin. Returns true if it delays a compaction; the error says why it must end. `written_bytes` is the value
/// of `written_bytes` at the pinned revision.
pub(super) fn check_pin(work: &BackupWork, pin: &ChangeHold, written_bytes: u64) -> Result<bool, String> {
    if !pin.renew().map_err(explain)? {
        return Ok(false);
    }
    let keyspace = work.keyspace();
    let waiting = keyspace.server().written_bytes() - written_bytes;
    if waiting > work.settings.lag_bytes_max {
        return Err(format!("{waiting} bytes wait for the bucket, more than --backup-max-lag-bytes"));
    }
    if waiting > keyspace.maintenance().data_limit().bytes.saturating_sub(keyspace.status().used_bytes) {
        return Err("the changes that wait for the bucket take the space that puts need".to_owned());
    }
    if pin.revision() < work.shared.read(|state| state.must_release) {
        return Err("a physical compaction, a defrag or forget could not wait for the bucket".to_owned());
    }
    Ok(true)
}

/// False if a full snapshot at `revision` must be cancelled for a compaction. `written_bytes` is the value of
/// `written_bytes` at its start.
///
/// A full snapshot yields earlier than the pin of the incrementals does, because ending that pin makes a hole.
pub(super) fn may_full_snapshot_continue(work: &BackupWork, revision: Revision, written_bytes: u64) -> bool {
    let keyspace = work.keyspace();
    let status = keyspace.status();
    let free_bytes = keyspace.maintenance().data_limit().bytes.saturating_sub(status.used_bytes);
    let takes_needed_space =
        revision < status.compacted && keyspace.server().written_bytes() - written_bytes > free_bytes;
    !takes_needed_space && revision >= work.shared.read(|state| state.must_release)
}

pub(super) fn explain(error: Error) -> String {
    match error {
        Error::Compacted { .. } => "compacted changes were dropped before the bucket had them".to_owned(),
        other => other.to_string(),
    }
}

/// Takes memory from the budget of requests, unless a request would have to give way for it.
pub(super) fn reserve(work: &BackupWork, bytes: usize) -> Option<MemoryAccount> {
    let (limit, used) = work.memory.bytes();
    let account = (used + bytes <= limit).then(|| work.memory.open())?;
    account.pin(true).and_then(|()| account.take(bytes)).ok().map(|()| account)
}
