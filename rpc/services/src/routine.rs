//! Tells an apiserver's routine compaction from one that somebody means as an erasure.
//!
//! An apiserver first writes the revision to its compactor's key, and then compacts there. Such a compaction keeps
//! history. Any other leaves nothing below it, as in etcd.

use storage::upkeep::COMPACTOR_KEY;
use storage::{Error, HistoryView, Revision, RevisionPair};

/// Other apiservers may announce this many compactions before the request of the first one arrives.
const ANNOUNCEMENTS_MAX: usize = 16;

/// True if an apiserver has announced a compaction at `revision`. Errors: `Io`, `Corrupt`.
pub(crate) fn is_announced(view: &HistoryView, revision: Revision) -> Result<bool, Error> {
    let expected = revision.to_string();
    let mut at = view.current();
    for _ in 0..ANNOUNCEMENTS_MAX {
        let Some(written) = view.get(COMPACTOR_KEY, RevisionPair::last_of(at))? else { break };
        if written.is_deletion() || written.place().main < revision {
            break;
        }
        match view.fetch(&written) {
            Ok(announcement) if announcement.value == expected => return Ok(true),
            Ok(_) | Err(Error::Compacted { .. }) => at = Revision(written.place().main.0 - 1),
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}
