//! Flushes a memtable in several commits if the volume lacks the space for its worst case.
//!
//! Other programs can fill the volume while many changes are in memory. Each commit then takes the oldest frames that
//! fit, and the rest stays frozen. The next commit measures the volume again. It usually finds as much space as before:
//! the estimate is an upper bound, redb reuses the pages that earlier commits have replaced, and the WAL is trimmed.

use std::sync::Arc;

use crate::db::Garbage;
use crate::engine::maintain::commit_space::{budget, usable_bytes};
use crate::engine::shared::Shared;
use crate::memtable::cuts::Cut;
use crate::memtable::{Memtable, MemtableData};
use crate::model::error::Error;

/// True if the memtable may be too large for one commit. Errors: `Io`.
pub(super) fn is_needed(shared: &Shared, memtable: &Memtable) -> Result<bool, Error> {
    let usable = usable_bytes(shared)?;
    Ok(shared.db().worst_flush_bytes(&memtable.read()) > budget(usable))
}

/// Flushes the oldest frames of the frozen memtable that fit, or all of them. Errors: `NoSpace` if not even those
/// before the first cut fit, with nothing written; `Io`, `Corrupt`.
pub(super) fn flush_oldest(shared: &Shared, memtable: &Memtable) -> Result<(), Error> {
    failpoint!(Reserve, |_| Err(Error::NoSpace));
    let db = shared.db();
    let whole = memtable.read();
    let oldest = choose_cut(shared, &whole)?.map(|cut| (whole.before(cut), Arc::new(Memtable::from(whole.after(cut)))));
    let flushed = oldest.as_ref().map_or(&*whole, |(before, _)| before);

    failpoint!(Flush, Err);
    let begun = shared.clock.monotonic();
    db.allocate_nothing_ahead();
    shared.values.begin_flush(flushed);
    let report = db.flush(flushed, Garbage::Leave)?;
    shared.meters.flushed(flushed.changes.len(), report, shared.clock.monotonic().saturating_sub(begun));
    drop(whole);
    shared.values.end_flush();

    // A crash from here on replays only the rest.
    failpoint!(FlushPublish, Err);
    super::publish(shared, |head| head.sources.frozen = oldest.map(|(_, rest)| rest))?;
    shared.queue.poke();
    Ok(())
}

/// The cut up to which the memtable is flushed; `None` for the whole memtable. Each try doubles the frames, so the cost
/// follows from what fits, and not from the size of the memtable.
fn choose_cut<'p>(shared: &Shared, memtable: &'p MemtableData) -> Result<Option<&'p Cut>, Error> {
    let db = shared.db();
    let free = usable_bytes(shared)?;
    let needed_up_to = |cut: Option<&Cut>| match cut {
        Some(cut) => db.measured_flush_bytes(&memtable.before(cut)),
        None => db.measured_flush_bytes(memtable),
    };

    // The ballast has grown for the large frames. Smaller commits before them could take that space.
    let limits = shared.published().disk.limits();
    if let Some(cut) =
        memtable.cut_behind_large_frames(limits.frame_changes_max).map(|number| memtable.cuts.get(number))
        && needed_up_to(cut)? + limits.for_sweep <= free
    {
        return Ok(cut);
    }

    let mut fitting = None;
    let mut cuts = 1;
    loop {
        let cut = memtable.cuts.get(cuts - 1);
        let needed = needed_up_to(cut)?;
        if needed > budget(free) {
            return match fitting {
                Some(smaller) => Ok(Some(smaller)),
                None if needed <= free => Ok(cut),
                None => Err(Error::NoSpace),
            };
        }
        if cut.is_none() {
            return Ok(None);
        }
        fitting = cut;
        cuts *= 2;
    }
}
