//! The database file as a sequence of chunks, for a member that lacks the WAL up to it. The receiver gets the same
//! rows, but with the values that lie in the WAL. The rows of `kept_index` travel as rows of `index`,
//! and the receiver's sweep moves them.
//!
//! ```text
//! first chunk  254 · format u32 · names of the features, as in `schema/features.rs`        (only with format 7)
//! chunk        table u8 · per row: key length u64 · key · row length u64 · row
//! rule chunk   253 · the row of `schema/rule_progress.rs` · the row `dropped`              (only with `version-rule`)
//! undo chunk   252 · the row of `schema/undo_marks.rs`                                     (only with `undo-marks`)
//! last chunk   255 · format u32 · applied · cursor · per table: rows u64 · sum of checksums u64 · kept history, if any
//! ```
//!
//! The format is the lowest that announces the features, because a receiver of 0.9.0 computes that number and compares
//! it. The features come first, so that a receiver refuses an unknown one by its name before it meets its rows.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use super::builder::Builder;
use super::inlining::Inlining;
use crate::db::schema::features::{NAMED_FORMAT, StoredFormat};
use crate::db::schema::meta::{Meta, push_applied, read_applied};
use crate::db::schema::tables::TableId;
use crate::db::{DbReader, Feature, KeptHistory, RuleProgress, UndoMarks};
use crate::fs::FileSystem;
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::history::DroppedKeys;
use crate::model::types::{Position, Revision, RevisionPair};

const CHUNK_BYTES: usize = 1 << 20;
/// The receiver only appends, so a larger cache would cost time and save no read.
const RECEIVER_CACHE_BYTES: usize = 64 << 20;
const UNDO_MARKS: u8 = 252;
const RULE: u8 = 253;
const FEATURES: u8 = 254;
const LAST: u8 = 255;
/// The least format in a last chunk. A receiver expects it whatever the state contains.
const FORMAT_MIN: u32 = 5;

/// The chunks of a database file at one position. Until it is dropped, it pins the pages of that state.
#[derive(Debug)]
pub struct StatePieces {
    reader: Arc<DbReader>,
    /// The `meta` of the rows before `inlining`.
    meta: Meta,
    inlining: Inlining,
    /// The chunks that precede the rows, and are not sent yet.
    first: VecDeque<Result<Vec<u8>, Error>>,
    /// The number of the table, and the key at which the last chunk stopped; `None` after the end.
    next: Option<(usize, Vec<u8>)>,
}

impl StatePieces {
    pub(crate) fn new(reader: Arc<DbReader>) -> StatePieces {
        let inlining = Inlining::new();
        let features = reader.meta.features.with(Feature::KeptIndex, false);
        let meta = inlining.meta_of_copy(Meta { features, ..reader.meta });
        let next = Some((0, Vec::new()));
        let mut first = VecDeque::from_iter(first_chunk(&meta).map(Ok));
        if features.has(Feature::VersionRule)
            && let Some(KeptHistory { rule: Some(progress), dropped, .. }) = reader.kept()
        {
            let mut chunk = vec![RULE];
            progress.encode(&mut chunk);
            dropped.encode(&mut chunk);
            first.push_back(Ok(chunk));
        }
        if features.has(Feature::UndoMarks) {
            first.push_back(reader.undo_marks().map(|marks| {
                let mut chunk = vec![UNDO_MARKS];
                marks.encode(&mut chunk);
                chunk
            }));
        }
        StatePieces { reader, meta, inlining, first, next }
    }

    /// Fills a chunk with the rows after the key `behind`. Returns the key of its last row, unless the table ends.
    fn push_stored(&mut self, table: TableId, behind: &[u8], chunk: &mut Vec<u8>) -> Result<Option<Vec<u8>>, Error> {
        let mut reader = self.reader.files.reader();
        self.reader.rows_behind(table, behind, |key, row| {
            if table == TableId::Changes {
                self.inlining.pass(key, row, &mut reader, |key, row| {
                    push_row(chunk, key, row);
                    Ok(())
                })?;
            } else {
                push_row(chunk, key, row);
            }
            Ok(chunk.len() < CHUNK_BYTES)
        })
    }

    /// The last frame that the state includes.
    pub fn position(&self) -> Position {
        self.reader.applied().position
    }
}

impl Iterator for StatePieces {
    type Item = Result<Vec<u8>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(chunk) = self.first.pop_front() {
            return Some(chunk);
        }
        let (number, behind) = self.next.take()?;
        let Some(table) = self.reader.meta.sums.tables().nth(number) else {
            return Some(Ok(last_chunk(&self.inlining.meta_of_copy(self.meta), self.reader.kept())));
        };
        let mut chunk = vec![table as u8];
        let stopped = self.push_stored(table, &behind, &mut chunk);
        Some(stopped.map(|stopped| {
            self.next = Some(stopped.map_or((number + 1, Vec::new()), |key| (number, key)));
            chunk
        }))
    }
}

fn push_row(chunk: &mut Vec<u8>, key: &[u8], row: &[u8]) {
    for bytes in [key, row] {
        chunk.extend((bytes.len() as u64).to_be_bytes());
        chunk.extend_from_slice(bytes);
    }
}

fn first_chunk(meta: &Meta) -> Option<Vec<u8>> {
    let features = meta.all_features();
    (features.lowest_format() >= NAMED_FORMAT).then(|| {
        let mut chunk = vec![FEATURES];
        chunk.extend(features.lowest_format().to_be_bytes());
        features.push_names(&mut chunk);
        chunk
    })
}

fn last_chunk(meta: &Meta, kept: Option<&KeptHistory>) -> Vec<u8> {
    let mut chunk = vec![LAST];
    chunk.extend(meta.all_features().lowest_format().max(FORMAT_MIN).to_be_bytes());
    push_applied(&mut chunk, &meta.applied);
    chunk.extend([meta.cursor.main.0, meta.cursor.sub].into_iter().flat_map(i64::to_be_bytes));
    chunk.extend(meta.sums.0.iter().flat_map(|sum| [sum.rows, sum.checksums]).flat_map(u64::to_be_bytes));
    kept.iter().for_each(|kept| kept.encode(&mut chunk));
    chunk
}

/// Makes a durable database file of the chunks. Errors: `Corrupt` if a row is wrong or missing; `NoSpace`; `Io`,
/// also for an unknown feature.
pub(crate) fn receive(
    fs: &Arc<dyn FileSystem>,
    file: &Path,
    cache_bytes: usize,
    chunks: impl Iterator<Item = Result<impl AsRef<[u8]>, Error>>,
) -> Result<Position, Error> {
    const LOCATION: &str = "the state of another member";
    let mut builder = Builder::create(fs, file, cache_bytes.min(RECEIVER_CACHE_BYTES))?;
    let mut rule = RuleProgress::default();
    let mut dropped = DroppedKeys::default();
    for chunk in chunks {
        let chunk = chunk?;
        let mut fields = Fields::new(LOCATION, chunk.as_ref());
        let kind = fields.u8()?;
        if kind == FEATURES {
            let format = StoredFormat::with_names(fields.u32()?, &mut fields)?;
            builder.take_features(format.features(&format!("receiving {LOCATION}"))?);
            continue;
        }
        if kind == UNDO_MARKS {
            builder.undo_marks = UndoMarks::decode(&mut fields)?;
            continue;
        }
        if kind == RULE {
            rule = RuleProgress::decode(&mut fields)?;
            dropped = DroppedKeys::decode(&mut fields)?;
            continue;
        }
        let Some(table) = TableId::ALL.get(usize::from(kind)) else {
            let _format = fields.u32()?;
            let applied = read_applied(&mut fields)?;
            let cursor = RevisionPair { main: Revision(fields.i64()?), sub: fields.i64()? };
            let _sums = fields.take(16 * TableId::ALL.len() as u64)?;
            if !fields.is_empty() {
                let kept = builder.kept.insert(KeptHistory::decode(&mut fields)?);
                kept.rule = Some(rule);
                kept.dropped = dropped;
            }
            let db = builder.finish(applied, cursor)?;
            let is_whole = chunk.as_ref().starts_with(&last_chunk(&db.reader()?.meta, None));
            db.halt();
            return is_whole
                .then_some(applied.position)
                .ok_or_else(|| Error::corrupt(LOCATION, "its format or its sums differ"));
        };
        while !fields.is_empty() {
            let mut take = || fields.u64().and_then(|len| fields.take(len));
            builder.append(*table, take()?, take()?)?;
        }
    }
    Err(Error::corrupt(LOCATION, "it ends early"))
}
