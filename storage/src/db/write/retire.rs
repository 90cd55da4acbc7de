//! The retire pass: takes the versions that a compaction has made old into the kept history.
//!
//! A step is planned before its commit (`review.rs`). The commit writes the planned rows, deletes the garbage of excluded
//! keys and what a server's rule drops, and moves the old rows of all other keys to `kept_index`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::index_rows::KeyRow;
use super::move_rows::{self, MovePlan};
use super::review::RetireStep;
use super::sweep::{self, Pass, Rule};
use crate::db::kept_size::NewCount;
use crate::db::read::successions::Visit;
use crate::db::schema::kept_index::IndexTables;
use crate::db::schema::layout;
use crate::db::schema::meta::Meta;
use crate::db::schema::row_cursor::RowCursor;
use crate::db::schema::tables::TableId;
use crate::db::schema::transaction::{DbTxn, Rows};
use crate::db::usage::worst_sweep_bytes;
use crate::db::{Db, DbReader, Feature, KeptHistory, SweepReport};
use crate::model::error::Error;
use crate::model::history::SweepRule;
use crate::model::types::{Revision, RevisionPair};

impl Db {
    /// Runs one step towards `compacted`, in one durable commit. Errors, all fatal: `Io`, `Corrupt`.
    pub(super) fn retire(
        &self,
        reader: Arc<DbReader>,
        mut kept: KeptHistory,
        compacted: Revision,
        rows_max: usize,
        rule: Option<&SweepRule>,
    ) -> Result<SweepReport, Error> {
        let oldest_by_key = kept.oldest_retained_by_key(compacted);
        let upto = compacted.min(reader.applied().revision);
        let compression = reader.compression();

        // The rule and the deltas have a cursor each, because either can be turned on later.
        let rule_cursor = rule.map_or(upto, |rule| kept.rule_cursor(rule));
        let deltas_cursor = if compression.is_on { compression.deltas_upto } else { upto };
        let reviewed = rule_cursor.min(deltas_cursor).max(kept.oldest_retained).max(Revision::FIRST).min(upto);

        // Deleting and moving rows can lag behind that: a new gap sends `retire_cursor` back, and `moved_upto` is low in
        // a file from an earlier release or another member. Below the cursor of `expire`, nothing is left to do.
        let behind = kept.retire_cursor.min(reader.moved_upto()).max(reader.swept());
        if reviewed == upto || behind.max(Revision::FIRST) < reviewed {
            drop(reader);
            let target = if reviewed < upto { reviewed } else { compacted };
            let cursor = RevisionPair { main: behind, sub: 0 };
            let no_drops = HashMap::new();
            let pass = Pass { cursor, target, rule: Rule::Retire(&oldest_by_key, &no_drops), rows_max };
            let moves = self.plan_moves(worst_sweep_bytes(rows_max, self.size_bytes()), Vec::new())?;
            return self.commit(|txn, before| {
                let mut meta = *before;
                let report = retire_rows(txn, &mut meta, &mut kept, &pass, None, &moves)?;
                kept.write(txn.redb)?;
                sweep::write_meta(txn, &meta)?;
                Ok((meta, SweepReport { done: report.done && reviewed == upto, ..report }))
            });
        }

        let mut step = self.plan_retire_step(&reader, &oldest_by_key, reviewed, upto, rule, rows_max)?;
        // An open reader would keep the commit from reusing pages.
        drop(reader);
        let moves = self.plan_moves(step.worst_bytes, std::mem::take(&mut step.ending_no_row))?;
        self.commit_with_kept_size(|txn, before, _| {
            let mut meta = *before;
            let RetireStep { reached, is_cut_short, .. } = step;
            kept.forget(txn, &step.gaps);
            let oldest_by_key = kept.oldest_retained_by_key(compacted);
            let retire_cursor = kept.retire_cursor;

            write_values(txn, &mut meta, &mut step)?;
            let cursor = RevisionPair { main: reviewed, sub: 0 };
            let target = if is_cut_short { reached } else { compacted };
            let pass = Pass { cursor, target, rule: Rule::Retire(&oldest_by_key, &step.drops), rows_max };
            let report = retire_rows(txn, &mut meta, &mut kept, &pass, Some(step.visits), &moves)?;

            if !step.gaps.is_empty() {
                kept.retire_cursor = retire_cursor;
            }
            if compression.is_on {
                meta.compression.deltas_upto = meta.compression.deltas_upto.max(reached);
            }
            if let Some(rule) = rule {
                kept.rule.get_or_insert_default().advance(rule, reached);
                kept.dropped.add_all(&step.dropped);
                if !rule.is_provisional {
                    meta.features = meta.features.with(Feature::VersionRule, true);
                }
            }
            kept.write(txn.redb)?;
            sweep::write_meta(txn, &meta)?;

            let count = match step.recount_from {
                Some(from) => NewCount { above: from.min(reviewed), stretches: Vec::new() },
                None => NewCount { above: reviewed, stretches: step.counted },
            };
            let done = !is_cut_short && step.gaps.is_empty();
            Ok((meta, Some(count), SweepReport { done, ..report }))
        })
    }
}

/// Deletes the garbage of the visited keys, and moves their other old rows to `kept_index`.
fn retire_rows(
    txn: &DbTxn<'_>,
    meta: &mut Meta,
    kept: &mut KeptHistory,
    pass: &Pass<'_>,
    visits: Option<Vec<Visit>>,
    moves: &MovePlan,
) -> Result<SweepReport, Error> {
    let swept = sweep::run(txn, meta, pass, visits)?;
    let reached = swept.cursor.main;
    kept.retire_cursor = kept.retire_cursor.max(reached);

    // The rows that earlier changes have ended were moved when the pass first came by.
    let (_, unmoved) = swept.visits.split_at(swept.visits.partition_point(|visit| visit.at.main < meta.moved_upto));

    // Reads below `moved_upto` search `kept_index` too, so it must rise in the commit that moves the rows.
    meta.moved_upto = meta.moved_upto.max(reached);
    move_rows::move_ended(txn, meta, unmoved, reached, moves)?;
    Ok(swept.report)
}

/// Writes the deltas of a step, and removes the values that are not kept.
fn write_values(txn: &DbTxn<'_>, meta: &mut Meta, step: &mut RetireStep) -> Result<(), Error> {
    let mut versions = std::mem::take(&mut step.deltas);
    versions.append(&mut step.whole_values);
    let mut by_key: BTreeMap<&[u8], Vec<RevisionPair>> = BTreeMap::new();
    for (at, key) in &step.without_value {
        let row_key = layout::change_key(*at);
        versions.insert(*at, vec![(row_key.to_vec(), layout::not_kept_row(&row_key, key))]);
        by_key.entry(key).or_default().push(*at);
    }

    let mut changes = Rows::open(txn, TableId::Changes, &meta.sums)?;
    changes.replace_versions(versions.into_iter())?;
    changes.close(&mut meta.sums);

    let mut index = IndexTables::open(txn, meta)?;
    for table in std::iter::once(&mut index.present).chain(&mut index.kept) {
        let mut edits = Vec::new();
        let mut rows = RowCursor::new(&table.table, "index");
        for (key, puts) in &by_key {
            let (Some(oldest), Some(newest)) = (puts.first(), puts.last()) else { continue };
            let prefix = layout::key_prefix(key);
            rows.skip_to(&layout::index_key(&prefix, *newest))?;
            while let Some((row_key, row)) = rows.next_with(&prefix)? {
                let mut row = KeyRow::read(row_key.value(), row.value())?;
                meta.totals.dead_bytes = meta.totals.dead_bytes.saturating_sub(row.remove_values(puts));
                let has_oldest = row.versions.first().is_some_and(|(at, _)| at <= oldest);
                row.write(&mut edits, &prefix);
                if has_oldest {
                    break;
                }
            }
        }

        drop(rows);
        table.edit_known(&mut edits)?;
    }
    index.close(meta)
}
