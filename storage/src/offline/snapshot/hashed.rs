//! Reads the versions that etcd's HashKV covers, in the bytes that etcd stores them in.
//!
//! Those are all versions above the compacted revision, and below it the puts that a read at the hashed revision sees.
//! If no key exists at the hashed revision, etcd takes the puts that a read at the compacted revision sees instead.

use bytes::Bytes;

use super::etcd::{push_record, revision_key};
use crate::db::{BackwardReader, ChangeHead};
use crate::keyspace::handles::ServerHandle;
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::Sources;

/// The changes of one step, in bytes. A single change may be larger.
const STEP_BYTES: usize = 1 << 20;
/// The keys of one step of the search for a living key.
const STEP_KEYS: usize = 256;

impl ServerHandle<'_> {
    /// Passes the records that HashKV covers at `revision` to `take`, in batches. The last batch comes first, and the
    /// records of a batch are in order. Each step takes a new view. Blocks on the disk.
    ///
    /// With the [`bump_row`](crate::SnapshotFile::bump_row) of an etcd, the records are those of that etcd.
    ///
    /// Errors: `Compacted` once the compacted revision is not `compacted`; `Io`, `Corrupt`, `Stopped`; those of
    /// `permit`.
    pub fn hashed_records(
        self,
        revision: Revision,
        compacted: Revision,
        bump_row: Option<Revision>,
        permit: &dyn ReadPermit,
        take: &mut dyn FnMut(&[&[u8]]),
    ) -> Result<(), Error> {
        if revision < Revision::FIRST {
            return Ok(());
        }
        let next_view = || {
            permit.go_on(0)?;
            let view = self.0.while_open(|| Ok(self.0.inner.shared.view()))?;
            if view.compacted != compacted {
                return Err(Error::Compacted { asked: compacted.0, compacted: view.compacted.0 });
            }
            Ok(view.sources)
        };

        self.0.while_open(|| {
            let mut bump_row = bump_row.map(|main| revision_key(RevisionPair { main, sub: 0 }, false));
            let has_key = bump_row.is_some() || has_key_at(revision, next_view)?;
            let mut reader = BackwardReader::new(RevisionPair { main: revision.next(), sub: 0 });
            let mut bytes = Vec::new();
            loop {
                let sources = next_view()?;
                let wanted = |change: ChangeHead<'_>| {
                    if change.at.main > compacted {
                        return Ok(true);
                    }
                    if !has_key {
                        return sources.is_seen_at(change, compacted);
                    }
                    Ok(sources.is_seen_at(change, revision)?
                        && !is_put_again(&sources, change.key, change.at, revision)?)
                };

                let mut spans = Vec::new();
                bytes.clear();
                let goes_on = sources.step_back(&mut reader, small!(STEP_BYTES, 1), wanted, |change| {
                    let start = bytes.len();
                    push_record(&mut bytes, change);
                    spans.push(start..bytes.len());
                })?;
                if !goes_on {
                    if let Some(row) = &bump_row {
                        take(&[row]);
                    }
                    return Ok(());
                }

                // A record begins with its revision, so records sort by their bytes.
                let mut records = Vec::from_iter(spans.into_iter().rev().filter_map(|span| bytes.get(span)));
                let row = bump_row.take_if(|row| records.first().is_some_and(|first| *first < row.as_slice()));
                if let Some(row) = &row {
                    records.insert(records.partition_point(|record| *record < row.as_slice()), row);
                }
                take(&records);
            }
        })
    }
}

/// True if etcd finds a key at `revision`.
fn has_key_at(revision: Revision, next_view: impl Fn() -> Result<Sources, Error>) -> Result<bool, Error> {
    let mut next = Some(Bytes::new());
    while let Some(start) = next {
        let sources = next_view()?;
        let chunk = sources.scan(&start, None, RevisionPair::last_of(revision), STEP_KEYS)?;
        for found in chunk.found.iter().filter(|found| !found.is_tombstone()) {
            if !is_put_again(&sources, found.key(), found.revision_pair(), revision)? {
                return Ok(true);
            }
        }
        next = chunk.next;
    }
    Ok(false)
}

/// True if the put at `at` follows a deletion of its key, both in `revision` itself. For etcd such a key is gone.
fn is_put_again(sources: &Sources, key: &[u8], mut at: RevisionPair, revision: Revision) -> Result<bool, Error> {
    while at.main == revision && at.sub > 0 {
        let Some(before) = sources.get(key, RevisionPair { sub: at.sub - 1, ..at })? else { break };
        at = before.revision_pair();
        if at.main == revision && before.is_tombstone() {
            return Ok(true);
        }
    }
    Ok(false)
}
