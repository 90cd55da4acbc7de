//! Relocates the values that are left in a WAL segment into `changes`, so that the segment's file can go.
//!
//! A value is relocated once at most. So it is never written more often than if the flush had copied it.

use super::change_rows::{self, Page};
use super::commit_size::commit_bytes;
use crate::db::schema::layout::{self, ChangeRow, ChangeValue, Row};
use crate::db::schema::tables::TableId;
use crate::db::schema::transaction::Rows;
use crate::db::usage::COMMIT_BYTES;
use crate::db::{Db, open};
use crate::model::error::Error;
use crate::model::types::{Position, Revision, RevisionPair};

/// One step: adjacent rows of `changes` and their replacements. Rows between two pointers are written again too, which
/// keeps the pages full.
#[derive(Debug)]
pub(crate) struct RelocationStep {
    segment: Position,
    old: Vec<Vec<u8>>,
    new: Vec<Row>,
    /// The revision at which the next step begins, if one is needed.
    next: Option<Revision>,
}

impl Db {
    /// Reads the next values of a segment, and changes nothing. Errors: `NoSpace`, `Corrupt`, `Io`.
    pub(crate) fn plan_relocation(&self, segment: Position) -> Result<RelocationStep, Error> {
        let reader = self.reader()?;
        let mut step = RelocationStep { segment, old: Vec::new(), new: Vec::new(), next: None };
        let Some(file) = reader.used_files.0.get(&segment) else { return Ok(step) };
        let mut value_reader = reader.files.reader();
        let mut page = Page::EMPTY;
        let mut bytes = 0;
        let behind = layout::chunk_key(RevisionPair::last_of(Revision(file.oldest.0 - 1)), u32::MAX);
        reader.rows_behind(TableId::Changes, &behind, |key, row| {
            let (at, chunk) = layout::read_revision_key(key)?;
            if at.main > file.newest || (chunk == 0 && bytes >= commit_bytes(self.cache_bytes)) {
                step.next = Some(at.main).filter(|next| *next <= file.newest);
                return Ok(false);
            }
            bytes += match (chunk == 0).then(|| layout::read_change_row(key, row)).transpose()? {
                Some(ChangeRow { key, value: ChangeValue::InValueFile(value) })
                    if value.location.segment == segment =>
                {
                    change_rows::push_value(at, key, &value_reader.read(value)?, &mut page, &mut step.new)
                }
                _ if step.old.is_empty() => return Ok(true),
                _ => page.push((key.to_vec(), row.to_vec()), &mut step.new),
            };
            step.old.push(key.to_vec());
            Ok(true)
        })?;
        open::reserve(&self.fs, &self.file, &self.backend, 2 * bytes as u64 + COMMIT_BYTES)?;
        Ok(step)
    }

    /// Commits a step; no commit may lie between its plan and this. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn relocate(&self, step: &RelocationStep) -> Result<(), Error> {
        self.commit(|txn, before| {
            let mut meta = *before;
            let mut changes = Rows::open(txn, TableId::Changes, &before.sums)?;
            step.old.iter().try_for_each(|key| changes.remove_known(key))?;
            changes.insert_between(&step.new)?;
            changes.close(&mut meta.sums);
            let used_files = &mut txn.used_files.borrow_mut().0;
            match (used_files.get_mut(&step.segment), step.next) {
                (Some(file), Some(next)) => file.oldest = next,
                _ => drop(used_files.remove(&step.segment)),
            }
            meta.write(txn.redb).map(|()| (meta, ()))
        })
    }

    /// Relocates all values, in a database file that no keyspace uses yet. Errors: `NoSpace`, `Corrupt`, `Io`.
    pub(crate) fn relocate_all(&self) -> Result<(), Error> {
        self.files.find_retired()?;
        loop {
            self.files.remove_unpinned()?;
            let Some((segment, _)) = self.used_files().segments().next() else { return Ok(()) };
            self.relocate(&self.plan_relocation(segment)?)?;
        }
    }
}
