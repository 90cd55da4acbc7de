//! A salvage: builds a new database file from everything that is intact in a corrupt one.
//!
//! Each version has two rows. `index` contains its numbers and a small value. `changes` contains its key and a large
//! value, possibly continued in further rows. A salvage joins the readable rows of both tables. It copies a version if
//! all its rows are intact and agree, or if the row of `changes` is missing and the index row contains everything.
//! Otherwise the surviving row identifies the lost key and revision.
//!
//! Replaying the WAL needs all versions, but rarely their values. So a version that certainly existed and lacks known
//! fields is kept temporarily as *hollow* (`hollow_versions.rs`). This covers a version without its value, and a
//! version found only in a complete `changes`. Hollow versions are removed after the replay.
//!
//! If any version is missing, the past is incomplete, so the current revision becomes the compacted revision. A key
//! that lost its newest version is left out entirely, because an older version would appear to be current.
//! Kept history survives only if the database file has lost nothing.

pub(super) mod corrupt_file;
mod hollow_removal;
pub(super) mod hollow_versions;
mod join;
mod rebuilt_index;
mod small_tables;
pub(super) mod sort;
mod stranded;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use self::hollow_versions::{Hollow, Unknown};
use self::join::Join;
use self::rebuilt_index::Rebuilt;
use self::small_tables::Small;
use self::sort::Sorter;
use super::copy::builder::Builder;
use super::salvage::corrupt_file::{CorruptDb, Met};
use super::schema::chunk_check::ChunkCheck;
use super::schema::layout::{self, Indexed, Quoted, VersionAt};
use super::schema::meta::Meta;
use super::schema::tables::{Sum, TableId};
use super::write::change_rows::{self, Page};
use super::{Db, IndexValue, KeptHistory, Version};
use crate::fs::FileSystem;
use crate::memtable::rows::Applied;
use crate::model::error::Error;
use crate::model::types::{Digest, Position, Revision, RevisionPair};

/// Data that a salvage could not copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    /// The table that it was in, `log` or `identity`.
    pub table: &'static str,
    /// The first key concerned and the last one, if keys are known.
    pub keys: Option<(Bytes, Bytes)>,
    /// The first revision concerned and the last one, if they are known.
    pub revisions: Option<(Revision, Revision)>,
    /// The loss and its reason.
    pub what: String,
}

/// The result of salvaging a database file.
#[derive(Debug)]
pub(crate) struct Salvaged {
    pub(crate) db: Db,
    pub(crate) lost: Vec<Lost>,
    /// True if all data needed to replay the WAL is present, apart from the lost fields of hollow versions.
    pub(crate) whole: bool,
    /// Versions to remove after the replay.
    pub(crate) hollow: Hollow,
    /// The sweep may have deleted versions up to here. The compaction itself may be only in the WAL.
    pub(crate) swept: Revision,
}

/// The location and memory limits of the new database file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SalvageTarget<'a> {
    pub(crate) fs: &'a Arc<dyn FileSystem>,
    /// The directory for temporary files.
    pub(crate) dir: &'a Path,
    pub(crate) file: &'a Path,
    pub(crate) cache_bytes: usize,
    /// Memory for sorting.
    pub(crate) sort_bytes: usize,
    /// The wall clock, in milliseconds.
    pub(crate) now_ms: u64,
}

impl SalvageTarget<'_> {
    fn sorter(&self, name: &'static str) -> Sorter {
        Sorter::new(self.fs, self.dir, name, self.sort_bytes)
    }
}

/// Makes a new database file. Errors: `Corrupt` if no table can be opened; `Io` for a newer format or an unknown
/// feature; `NoSpace`, `Io` of the new one.
pub(crate) fn salvage(source: &CorruptDb, target: &SalvageTarget<'_>) -> Result<Salvaged, Error> {
    let features = source.features()?;
    let meta = source.meta();
    if let Err(error) = &meta
        && !source.is_readable()
    {
        return Err(error.clone());
    }
    let meta = meta.map_err(|error| Lost::of("meta", error.to_string()));
    let mut of_small = Vec::new();
    let small = Small::read(source, meta.as_ref().ok(), &mut of_small)?;
    let mut join = Join::new(source, target, meta.as_ref().ok(), small.attached_exact)?;
    let mut lost = std::mem::take(&mut join.lost);
    lost.extend(meta.as_ref().err().cloned());
    lost.append(&mut of_small);
    let whole = join.whole && meta.is_ok();
    let mut builder = Builder::create(target.fs, target.file, target.cache_bytes)?;
    builder.take_features(features);
    // Without `meta`, everything counts as compacted anyway.
    let kept = if meta.is_ok() { source.kept()? } else { None };
    let swept = meta.as_ref().map_or(Revision::FIRST, |meta| meta.cursor.main.max(meta.moved_upto));
    let swept = kept.iter().map(KeptHistory::known_compacted).fold(swept, Revision::max);
    if whole && lost.is_empty() && join.hollow.by_key().is_empty() {
        builder.kept = kept;
    }
    let mut copy = Copy { join: &join, builder: &mut builder, attached: target.sorter("leases"), small: &small };
    copy.index(source)?;
    copy.changes(source)?;
    let attached = copy.attached;
    small.write(source, &mut builder, attached)?;
    let (applied, cursor) = applied(&join, meta.as_ref().ok(), whole, target.now_ms.max(small.last_mark_ms));
    let db = builder.finish(applied, cursor)?;
    db.reader()?.find_stranded(&join.hollow)?;
    Ok(Salvaged { db, lost, whole: whole && small.whole, hollow: join.hollow, swept })
}

impl Db {
    /// Records the compaction behind a sweep up to `swept`, if the WAL has lost it. Otherwise a read of an old revision
    /// would lack the swept versions. Errors: `Io`, `Corrupt`.
    pub(crate) fn compact_swept(&self, swept: Revision) -> Result<(), Error> {
        let applied = self.reader()?.applied();
        if swept <= applied.compacted.max(Revision::FIRST) {
            return Ok(());
        }

        if swept > applied.revision {
            self.set_kept(None)?;
        }
        let applied = Applied { compacted: swept.min(applied.revision), ..applied };
        self.commit(|txn, before| {
            let meta = Meta { applied, ..*before };
            meta.write(txn.redb).map(|()| (meta, ()))
        })
    }
}

/// The applied state and sweep cursor of the new database file. If a version is missing, all older revisions count as
/// compacted.
fn applied(join: &Join, meta: Option<&Meta>, whole: bool, now_ms: u64) -> (Applied, RevisionPair) {
    let Some(meta) = meta else {
        let revision = join.newest.max(Revision::FIRST);
        let position = Position(1);
        let digest = Digest::default().chain(&revision.0.to_le_bytes());
        return (Applied { position, digest, revision, compacted: revision, time_ms: now_ms }, Meta::NEW.cursor);
    };
    let revision = meta.applied.revision.max(join.newest);
    if whole {
        return (meta.applied, meta.cursor);
    }
    (Applied { revision, compacted: revision, ..meta.applied }, Meta::NEW.cursor)
}

/// The second pass: writes the versions that the join accepted.
struct Copy<'a> {
    join: &'a Join,
    builder: &'a mut Builder,
    /// Keys with a lease in their newest version.
    attached: Sorter,
    small: &'a Small,
}

impl Copy<'_> {
    fn index(&mut self, source: &CorruptDb) -> Result<(), Error> {
        let mut last = Vec::new();
        let mut sound = Vec::new();
        let mut rebuilt = self.join.rebuilt.keys().peekable();
        source.walk(TableId::Index, |met| {
            let Met::Row(key, row) = met else { return Ok(()) };
            let (prefix, _) = layout::split_index_key(&key)?;
            let user_key = layout::unescape(prefix)?;
            if self.join.is_left_out(&user_key) {
                return Ok(());
            }
            while let Some(key) = rebuilt.next_if(|key| **key < user_key) {
                self.rebuild(key, std::mem::take(&mut sound))?;
            }
            let mut versions = layout::versions_of(&key, &row)?;
            if rebuilt.peek().is_some_and(|key| **key == user_key) {
                sound.append(&mut versions);
                return Ok(());
            }
            versions.retain(|(at, _)| !self.join.bad.contains_key(at));
            for (at, version) in &mut versions {
                if self.join.hollow.unknown(*at).value {
                    *version = hollowed(version.clone());
                }
            }
            let (Some((oldest, _)), Some((_, newest))) = (versions.first(), versions.last()) else { return Ok(()) };
            if last != prefix {
                prefix.clone_into(&mut last);
                self.newest(&user_key, newest)?;
            }
            let key = layout::index_key(prefix, *oldest);
            self.builder.append(TableId::Index, &key, &layout::index_row(&key, &versions))
        })?;
        rebuilt.try_for_each(|key| self.rebuild(key, std::mem::take(&mut sound)))
    }

    /// Writes the index rows of a key that lost some of them.
    fn rebuild(&mut self, user_key: &Bytes, sound: Vec<VersionAt>) -> Result<(), Error> {
        let versions = self.join.rebuilt.versions(user_key, sound, &self.join.hollow);
        if let Some((_, newest)) = versions.last() {
            self.newest(user_key, newest)?;
        }
        let mut rows: Vec<Vec<VersionAt>> = Vec::new();
        for version_at in versions {
            match rows.last_mut().filter(|_| !layout::begins_row(&version_at.1)) {
                Some(row) => row.push(version_at),
                None => rows.push(vec![version_at]),
            }
        }
        for row in rows.iter().rev() {
            let Some((oldest, _)) = row.first() else { continue };
            let key = layout::index_key(&layout::key_prefix(user_key), *oldest);
            self.builder.append(TableId::Index, &key, &layout::index_row(&key, row))?;
        }
        Ok(())
    }

    fn newest(&mut self, user_key: &Bytes, version: &Version) -> Result<(), Error> {
        let Version::Put { lease, .. } = *version else { return Ok(()) };
        if self.small.leases.contains(&lease) {
            self.attached.push([&lease.to_be_bytes(), user_key.as_ref()].concat(), Vec::new())?;
        }
        Ok(())
    }

    /// Writes the intact rows of `changes`, and those reconstructed from `index`.
    fn changes(&mut self, source: &CorruptDb) -> Result<(), Error> {
        let join = self.join;
        let builder = &mut *self.builder;
        let mut made = join.made.iter().peekable();
        let left_out =
            |row_key: &[u8], row: &[u8]| layout::read_change_row(row_key, row).map(|row| join.is_left_out(row.key));
        let files = source.value_files();
        let mut chain = None;
        let mut reader = files.reader();
        let mut page = Page::EMPTY;
        source.walk(TableId::Changes, |met| {
            let Met::Row(row_key, row) = met else { return Ok(()) };
            if layout::is_chunk(&row_key) {
                let follows = chain.as_mut().is_some_and(|chain: &mut ChunkCheck| chain.pass(&row_key, &row).is_ok());
                return if follows { builder.append(TableId::Changes, &row_key, &row) } else { Ok(()) };
            }
            let at = layout::read_change_key(&row_key)?;
            chain = None;
            while let Some((_, (row_key, row))) = made.next_if(|(other, _)| **other < at) {
                if !left_out(row_key, row)? {
                    builder.append(TableId::Changes, row_key, row)?;
                }
            }
            let replaced = join.bad.contains_key(&at) || join.stale.contains(&at) || join.made.contains_key(&at);
            if replaced || left_out(&row_key, &row)? {
                return Ok(());
            }
            if let Some(value) = layout::pointer(&row_key, &row) {
                let key = layout::read_change_row(&row_key, &row)?.key;
                let mut rows = Vec::new();
                change_rows::push_value(at, key, &reader.read(value)?, &mut page, &mut rows);
                return rows.iter().try_for_each(|(row_key, row)| builder.append(TableId::Changes, row_key, row));
            }
            chain.get_or_insert_with(ChunkCheck::default).pass(&row_key, &row)?;
            builder.append(TableId::Changes, &row_key, &row)
        })?;
        made.try_for_each(
            |(_, (row_key, row))| {
                if left_out(row_key, row)? { Ok(()) } else { builder.append(TableId::Changes, row_key, row) }
            },
        )
    }
}

/// Replaces a value stored in `changes` with an empty inline value.
fn hollowed(version: Version) -> Version {
    match version {
        Version::Put { create, version, lease, value: IndexValue::InChanges(_) } => {
            Version::Put { create, version, lease, value: IndexValue::Inline(Bytes::new()) }
        }
        other => other,
    }
}

impl Lost {
    pub(crate) fn of(table: &'static str, what: String) -> Lost {
        Lost { table, keys: None, revisions: None, what }
    }

    fn left_out(key: &Bytes) -> Lost {
        let keys = Some((key.clone(), key.clone()));
        let what = "left out: its newest version is missing".to_owned();
        Lost { table: "index", keys, revisions: None, what }
    }

    fn compacted() -> Lost {
        Lost::of("history", "everything below the revision counts as compacted".to_owned())
    }

    fn version(table: &'static str, key: &Bytes, at: RevisionPair, what: &str) -> Lost {
        let keys = Some((key.clone(), key.clone()));
        Lost { table, keys, revisions: Some((at.main, at.main)), what: what.to_owned() }
    }
}

impl std::fmt::Display for Lost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.table)?;
        match &self.keys {
            Some((first, last)) if first == last => write!(f, ", key {}", Quoted(first))?,
            Some((first, last)) => write!(f, ", keys from {} to {}", Quoted(first), Quoted(last))?,
            None => {}
        }
        match self.revisions {
            Some((first, last)) if first == last => write!(f, ", revision {first}")?,
            Some((first, Revision(i64::MAX))) => write!(f, ", revisions from {first} on")?,
            Some((first, last)) => write!(f, ", revisions {first} to {last}")?,
            None => {}
        }
        write!(f, ": {}", self.what)
    }
}
