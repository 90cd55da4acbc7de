//! Encodes and decodes the rows of `index`. `mod.rs` has the diagrams.
//!
//! A row contains a *run*: consecutive versions of one key, newest first. Each is a tombstone, or a put with its
//! version triple, its lease, and its value or the value's length. So a key is stored once per run, and an entry omits
//! the fields that follow from the next newer one. A row with a single version has a simpler encoding.

use bytes::Bytes;

use super::{IN_CHANGES, INLINE, INLINE_MAX_BYTES, TOMBSTONE, push_varint, row_name, seal, split_index_key, unseal};
use crate::db::{IndexValue, Version};
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::{Revision, RevisionPair};

/// The kind of a row with several versions.
const RUN: u8 = 3;

/// The first byte of an entry in a run has the kind in these bits. Each other bit says that a field is omitted.
const KIND_BITS: u8 = 0x03;
/// The create revision is that of the next newer version, and the version number is one lower.
const PRECEDES: u8 = 0x04;
/// The lease is that of the next newer version.
const SAME_LEASE: u8 = 0x08;
/// The version is the first change of its revision, so `sub` is 0.
const FIRST_CHANGE: u8 = 0x10;
/// The value lies in `changes`, and is as long as that of the next newer version.
const SAME_LENGTH: u8 = 0x20;
const FLAGS: u8 = KIND_BITS | PRECEDES | SAME_LEASE | FIRST_CHANGE | SAME_LENGTH;

/// A put starts a new row if its version number is a multiple of this. So a row has at most this many puts, and a
/// tombstone may follow them. The limit is no part of the format.
const RUN_PUTS: i64 = 64;
/// The same limit for a put whose value lies in the row.
const RUN_PUTS_INLINE: i64 = 16;

/// Where a put's value lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored<'a> {
    /// In the row of `index`.
    Inline(&'a [u8]),
    /// In `changes`. The number is the value's length.
    InChanges(u64),
}

/// A `Version` that borrows its value from a row of `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Indexed<'a> {
    Tombstone,
    Put { create: Revision, version: i64, lease: i64, value: Stored<'a> },
}

impl Indexed<'_> {
    fn of(version: &Version) -> Indexed<'_> {
        let Version::Put { create, version, lease, value } = version else { return Indexed::Tombstone };
        let value = match value {
            IndexValue::Inline(value) => Stored::Inline(value),
            IndexValue::InChanges(len) => Stored::InChanges(*len),
        };
        Indexed::Put { create: *create, version: *version, lease: *lease, value }
    }

    fn kind(&self) -> u8 {
        match self {
            Indexed::Tombstone => TOMBSTONE,
            Indexed::Put { value: Stored::Inline(_), .. } => INLINE,
            Indexed::Put { value: Stored::InChanges(_), .. } => IN_CHANGES,
        }
    }

    /// The length of the value; 0 for a tombstone.
    pub(crate) fn value_len(&self) -> u64 {
        match self {
            Indexed::Tombstone => 0,
            Indexed::Put { value: Stored::Inline(value), .. } => value.len() as u64,
            Indexed::Put { value: Stored::InChanges(len), .. } => *len,
        }
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        matches!(self, Indexed::Tombstone)
    }

    /// An owned version, with a copy of an inline value.
    pub(crate) fn to_version(self) -> Version {
        self.to_version_with(Bytes::copy_from_slice)
    }

    /// Like `to_version`, with the caller's way to copy.
    #[inline]
    pub(crate) fn to_version_with(self, copy: impl FnOnce(&[u8]) -> Bytes) -> Version {
        match self {
            Indexed::Tombstone => Version::Tombstone,
            Indexed::Put { create, version, lease, value } => {
                let value = match value {
                    Stored::Inline(value) => IndexValue::Inline(copy(value)),
                    Stored::InChanges(len) => IndexValue::InChanges(len),
                };
                Version::Put { create, version, lease, value }
            }
        }
    }
}

/// A version of a key, with the revision pair at which it was written.
pub(crate) type VersionAt = (RevisionPair, Version);

/// The entry of a change in `index`. This decides whether the value lies there or in `changes`.
pub(crate) fn version_at(change: &Change) -> VersionAt {
    let version = match &change.kind {
        ChangeKind::Tombstone => Version::Tombstone,
        ChangeKind::Put { create, version, lease, value } => {
            let inline = value.len() <= INLINE_MAX_BYTES;
            let value =
                if inline { IndexValue::Inline(value.clone()) } else { IndexValue::InChanges(value.len() as u64) };
            Version::Put { create: *create, version: *version, lease: *lease, value }
        }
    };
    (change.at, version)
}

/// True if this version starts a new row. That depends on the version alone, and not on which changes were flushed
/// together, because a copy of the database file is compared with the original row by row.
pub(crate) fn begins_row(version: &Version) -> bool {
    match version {
        Version::Tombstone => false,
        Version::Put { version, value, .. } => {
            let puts_max = match value {
                IndexValue::Inline(_) => small!(RUN_PUTS_INLINE, 3),
                IndexValue::InChanges(_) => small!(RUN_PUTS, 4),
            };
            *version == 1 || version % puts_max == 0
        }
    }
}

/// Encodes one or more versions of a key, given oldest first. `key` is the index key of the oldest.
pub(crate) fn index_row(key: &[u8], versions: &[VersionAt]) -> Vec<u8> {
    seal(key, |out| match versions {
        [(_, only)] => push_indexed(out, Indexed::of(only)),
        [(oldest, _), ..] => push_run(out, *oldest, versions),
        [] => {}
    })
}

/// Appends the payload of a row with a single version.
pub(crate) fn push_indexed(out: &mut Vec<u8>, only: Indexed<'_>) {
    out.push(only.kind());
    if let Indexed::Put { create, version, lease, value } = only {
        push_varint(out, create.0.cast_unsigned());
        push_varint(out, version.cast_unsigned());
        push_varint(out, lease.cast_unsigned());
        match value {
            Stored::Inline(value) => out.extend_from_slice(value),
            Stored::InChanges(len) => push_varint(out, len),
        }
    }
}

/// Decodes a payload that `push_indexed` has written.
pub(crate) fn read_indexed(payload: &[u8]) -> Result<Indexed<'_>, Error> {
    let mut reader = Fields::new("index", payload);
    read_single(reader.u8()?, &mut reader)
}

#[inline]
fn read_single<'a>(kind: u8, reader: &mut Fields<'a>) -> Result<Indexed<'a>, Error> {
    let version = if kind == TOMBSTONE {
        Indexed::Tombstone
    } else {
        let create = Revision(reader.varint()?.cast_signed());
        let version = reader.varint()?.cast_signed();
        let lease = reader.varint()?.cast_signed();
        let value = if kind == INLINE { Stored::Inline(reader.rest()) } else { Stored::InChanges(reader.varint()?) };
        Indexed::Put { create, version, lease, value }
    };
    reader.end()?;
    Ok(version)
}

fn push_run(out: &mut Vec<u8>, oldest: RevisionPair, versions: &[VersionAt]) {
    out.push(RUN);
    let mut newer: Option<&VersionAt> = None;
    for version_at in versions.iter().rev() {
        push_next_of_run(out, oldest, newer, version_at);
        newer = Some(version_at);
    }
}

/// Appends one entry to a run. `newer` is the version of the previous entry, and `oldest` the revision pair in the
/// row's key.
fn push_next_of_run(out: &mut Vec<u8>, oldest: RevisionPair, newer: Option<&VersionAt>, (at, stored): &VersionAt) {
    let start = out.len();
    out.push(Indexed::of(stored).kind());
    let mut flags = 0;

    let distance = match newer {
        Some((newer, _)) => newer.main.0.wrapping_sub(at.main.0),
        None => at.main.0.wrapping_sub(oldest.main.0),
    };
    push_varint(out, distance.cast_unsigned());
    if at.sub == 0 {
        flags |= FIRST_CHANGE;
    } else {
        push_varint(out, at.sub.cast_unsigned());
    }

    if let Version::Put { create, version, lease, value } = stored {
        let newer =
            newer.and_then(|(_, newer)| if let Version::Put { .. } = newer { Some(numbers(newer)) } else { None });
        if newer.is_some_and(|newer| newer.create == create.0 && newer.version.checked_sub(1) == Some(*version)) {
            flags |= PRECEDES;
        } else {
            push_varint(out, create.0.cast_unsigned());
            push_varint(out, version.cast_unsigned());
        }
        if newer.is_some_and(|newer| newer.lease == *lease) {
            flags |= SAME_LEASE;
        } else {
            push_varint(out, lease.cast_unsigned());
        }
        match value {
            IndexValue::Inline(value) => {
                push_varint(out, value.len() as u64);
                out.extend_from_slice(value);
            }
            IndexValue::InChanges(len) if newer.is_some_and(|newer| newer.length == Some(*len)) => flags |= SAME_LENGTH,
            IndexValue::InChanges(len) => push_varint(out, *len),
        }
    }

    if let Some(first) = out.get_mut(start) {
        *first |= flags;
    }
}

/// The fields that a version in a run can share with the next newer version.
#[derive(Clone, Copy, Debug)]
struct RowNumbers {
    create: i64,
    version: i64,
    lease: i64,
    /// The length of a value in `changes`.
    length: Option<u64>,
}

fn numbers(version: &Version) -> RowNumbers {
    match version {
        Version::Tombstone => RowNumbers { create: 0, version: 0, lease: 0, length: None },
        Version::Put { create, version, lease, value } => {
            let length = if let IndexValue::InChanges(len) = value { Some(*len) } else { None };
            RowNumbers { create: create.0, version: *version, lease: *lease, length }
        }
    }
}

/// True if the newest version in a row is a put. Does not verify the row's checksum.
pub(crate) fn ends_in_put(row: &[u8]) -> bool {
    match row.get(super::CHECKSUM_BYTES..) {
        Some([RUN, flags, ..]) => flags & KIND_BITS != TOMBSTONE,
        Some([kind, ..]) => *kind != TOMBSTONE,
        _ => false,
    }
}

/// Verifies the checksum of an index row and returns its versions, newest first.
#[inline]
pub(crate) fn read_index_row<'a>(key: &[u8], row: &'a [u8]) -> Result<Versions<'a>, Error> {
    let mut reader = unseal("index", key, row)?;
    let (_, oldest) = split_index_key(key)?;
    let kind = reader.u8()?;
    let state = match kind {
        RUN => RunState::Run { newer: None },
        TOMBSTONE | INLINE | IN_CHANGES => RunState::Single(kind),
        other => return Err(Error::corrupt("index", format!("unknown kind {other}"))),
    };
    Ok(Versions { reader, oldest, state })
}

/// Iterates over a row's versions, newest first, and ends after an error. The last one must have the revision pair that
/// the row's key names.
#[derive(Debug)]
pub(crate) struct Versions<'a> {
    reader: Fields<'a>,
    oldest: RevisionPair,
    state: RunState,
}

#[derive(Debug)]
enum RunState {
    /// The row has one version of this kind, which is still to be read.
    Single(u8),
    /// The row is a run. `newer` is the entry that was read last, with its numbers if it is a put.
    Run {
        newer: Option<(RevisionPair, Option<RowNumbers>)>,
    },
    Over,
}

impl<'a> Versions<'a> {
    /// The newest version at or below `at`, which must not be below the row's oldest version.
    #[inline]
    pub(crate) fn newest(&mut self, at: RevisionPair) -> Result<(RevisionPair, Indexed<'a>), Error> {
        self.find(|version| version.as_ref().map_or(true, |(written_at, _)| *written_at <= at)).unwrap_or_else(|| {
            Err(Error::corrupt("index", format!("a row has no version at or below {}, change {}", at.main, at.sub)))
        })
    }

    /// Decodes the next entry of a run, and takes its omitted fields from `newer`.
    fn read_next_of_run(
        &mut self,
        newer: Option<(RevisionPair, Option<RowNumbers>)>,
    ) -> Result<(RevisionPair, Indexed<'a>, Option<RowNumbers>), Error> {
        let corrupt = |what: &str| Error::corrupt("index", format!("a run of versions {what}"));
        let reader = &mut self.reader;
        let flags = reader.u8()?;
        if flags & !FLAGS != 0 {
            return Err(corrupt(&format!("has flags {flags:#04x}")));
        }

        let distance = reader.varint()?.cast_signed();
        let main = match newer {
            Some((newer, _)) => newer.main.0.checked_sub(distance),
            None => self.oldest.main.0.checked_add(distance),
        };
        let sub = if flags & FIRST_CHANGE != 0 { 0 } else { reader.varint()?.cast_signed() };
        let at = RevisionPair { main: Revision(main.ok_or_else(|| corrupt("leaves the numbers"))?), sub };
        if at < self.oldest || sub < 0 || newer.is_some_and(|(newer, _)| at >= newer) {
            return Err(corrupt("is not in order"));
        }

        let newer = newer.and_then(|(_, numbers)| numbers);
        let newer_put = || newer.ok_or_else(|| corrupt("refers to a version that is not there"));
        let kind = flags & KIND_BITS;
        if kind == TOMBSTONE {
            return Ok((at, Indexed::Tombstone, None));
        }

        let (create, version) = if flags & PRECEDES != 0 {
            let newer = newer_put()?;
            (newer.create, newer.version.checked_sub(1).ok_or_else(|| corrupt("leaves the numbers"))?)
        } else {
            (reader.varint()?.cast_signed(), reader.varint()?.cast_signed())
        };
        let lease = if flags & SAME_LEASE != 0 { newer_put()?.lease } else { reader.varint()?.cast_signed() };

        let value = match kind {
            INLINE => {
                let len = reader.varint()?;
                Stored::Inline(reader.take(len)?)
            }
            IN_CHANGES if flags & SAME_LENGTH != 0 => {
                Stored::InChanges(newer_put()?.length.ok_or_else(|| corrupt("refers to a length that is not there"))?)
            }
            IN_CHANGES => Stored::InChanges(reader.varint()?),
            other => return Err(corrupt(&format!("has a version of kind {other}"))),
        };

        let length = if let Stored::InChanges(len) = value { Some(len) } else { None };
        let put = Indexed::Put { create: Revision(create), version, lease, value };
        Ok((at, put, Some(RowNumbers { create, version, lease, length })))
    }
}

impl<'a> Iterator for Versions<'a> {
    type Item = Result<(RevisionPair, Indexed<'a>), Error>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match std::mem::replace(&mut self.state, RunState::Over) {
            RunState::Over => None,
            RunState::Single(kind) => Some(read_single(kind, &mut self.reader).map(|version| (self.oldest, version))),
            RunState::Run { newer: Some((last, _)) } if self.reader.is_empty() => {
                if last == self.oldest {
                    return None;
                }
                let reason = format!("a run ends at {}, change {}, not where its key says", last.main, last.sub);
                Some(Err(Error::corrupt("index", reason)))
            }
            RunState::Run { newer } => Some(self.read_next_of_run(newer).map(|(at, version, numbers)| {
                self.state = RunState::Run { newer: Some((at, numbers)) };
                (at, version)
            })),
        }
    }
}

/// Owned copies of a row's versions, oldest first.
pub(crate) fn versions_of(key: &[u8], row: &[u8]) -> Result<Vec<VersionAt>, Error> {
    let versions = read_index_row(key, row)?.map(|version| version.map(|(at, version)| (at, version.to_version())));
    let mut versions = versions.collect::<Result<Vec<VersionAt>, Error>>()?;
    versions.reverse();
    if versions.is_empty() {
        Err(Error::corrupt("index", format!("{} is empty", row_name("index", key))))
    } else {
        Ok(versions)
    }
}
