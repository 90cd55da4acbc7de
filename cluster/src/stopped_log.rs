//! The log of a stopped member, applied in memory for an export.
//!
//! The commit index on a member's disk may be stale, so entries above it may already have been acknowledged to clients.
//! All entries are therefore applied, as with `--force-new-cluster`.

use raft::Storage;
use storage::{Error, Position, Revision, StoppedMember, WalId};

use crate::records::LOCATION;
use crate::shared_log::SharedLog;
use crate::store::RaftStore;
use crate::table::LOG_VERSION;

/// The end of a stopped member's Raft log, as a term, an index and a keyspace revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoppedLog {
    /// The term of the last entry. The most advanced member has the highest term, and then the highest index.
    pub term: u64,
    /// The Raft index of the last entry.
    pub index: Position,
    /// The last revision that the member knew to be committed.
    pub committed: Revision,
    /// The keyspace's revision once all entries are applied, including those not known to be committed.
    pub revision: Revision,
    /// True if the member is the only voter: no write was acknowledged without it.
    pub is_only_voter: bool,
}

impl StoppedLog {
    /// Applies every entry of `member`'s Raft log in memory, committed or not, and returns where that log ends. Writes
    /// no file. Errors: `Corrupt`, `WalMismatch`; `Io`, also for a newer log version.
    pub fn apply_to(member: &mut StoppedMember) -> Result<StoppedLog, Error> {
        let (cluster, id) = member.ids();
        let store = RaftStore::open(member.records()?)?;
        // Read the data even if it is marked to be replaced by a snapshot. It may be the only copy of writes that the
        // other members have lost.
        store.overlook_outvoting();
        let unreadable = |error: raft::Error| Error::corrupt(LOCATION, error.to_string());
        let last = store.last_index().map_err(unreadable)?;
        let mut log = SharedLog { id: WalId(cluster), store: store.clone(), member: None };
        let mut is_only_voter = true;
        let mut count_as_committed = |index: u64| {
            store.set_committed(index);
            let table = store.table();
            if table.log_version > LOG_VERSION {
                let reason = format!("it has log version {}, this release knows {LOG_VERSION}", table.log_version);
                return Err(Error::other_io(format!("reading {LOCATION}"), reason));
            }
            is_only_voter &= table.voters().eq([id]);
            Ok(())
        };
        // The database file contains only committed entries, so the log is committed at least up to the file's
        // position.
        count_as_committed(member.position().0.min(last))?;
        let committed = member.apply(&mut log)?;
        count_as_committed(last)?;
        let revision = member.apply(&mut log)?;
        let term = store.term(last).map_err(unreadable)?;
        Ok(StoppedLog { term, index: Position(last), committed, revision, is_only_voter })
    }
}
