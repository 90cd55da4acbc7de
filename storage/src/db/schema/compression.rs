//! Whether the database file compresses values, and the bytes that this saves. It is the row `compression` of `meta`.
//!
//! ```text
//! compression  is on u8 · differenced i64 · backlog from i64 · backlog end i64 ·
//!              of compressed values, then of deltas: bytes when decoded u64 · bytes of steps u64
//! ```
//!
//! The file has the row and the feature `compressed-values` while compression is on or an encoded value is left.

use std::fmt;

use redb::{ReadableTable, Table};

use super::layout;
use super::meta::Meta;
use super::meta_rows::{read_row, remove_row, write_row};
use crate::db::{Db, DbReader};
use crate::model::error::Error;
use crate::model::types::Revision;

const NAME: &str = "compression";

/// The setting, and how far the stored values follow it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Compression {
    pub(crate) is_on: bool,
    /// The changes up to this revision have been visited, to store the versions that they replaced as deltas.
    pub(crate) deltas_upto: Revision,
    /// The values from this revision up to, but without, `backlog_end` may have been written under the other setting.
    pub(crate) backlog_from: Revision,
    pub(crate) backlog_end: Revision,
    pub(crate) bytes: EncodedBytes,
}

/// The sizes of all encoded values. They are too high after a corrupt row was dropped; a defragmentation corrects that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EncodedBytes {
    pub(crate) compressed: BytesOfKind,
    pub(crate) deltas: BytesOfKind,
}

/// The sizes of the values with one kind of encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BytesOfKind {
    pub(crate) decoded: u64,
    pub(crate) steps: u64,
}

impl BytesOfKind {
    pub(crate) fn saved(self) -> u64 {
        self.decoded.saturating_sub(self.steps)
    }
}

impl EncodedBytes {
    pub(crate) const NONE: EncodedBytes =
        EncodedBytes { compressed: BytesOfKind { decoded: 0, steps: 0 }, deltas: BytesOfKind { decoded: 0, steps: 0 } };

    pub(crate) fn saved(self) -> u64 {
        self.compressed.saved() + self.deltas.saved()
    }

    /// Counts a row of `changes` that was written or removed.
    pub(crate) fn changed(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        if let Some(encoding) = old.and_then(|row| layout::encoding(key, row)) {
            let bytes = self.of(encoding);
            bytes.decoded = bytes.decoded.saturating_sub(encoding.len);
            bytes.steps = bytes.steps.saturating_sub(encoding.steps_len);
        }
        if let Some(encoding) = new.and_then(|row| layout::encoding(key, row)) {
            let bytes = self.of(encoding);
            bytes.decoded = bytes.decoded.saturating_add(encoding.len);
            bytes.steps = bytes.steps.saturating_add(encoding.steps_len);
        }
    }

    fn of(&mut self, encoding: layout::Encoding) -> &mut BytesOfKind {
        if encoding.next.is_some() { &mut self.deltas } else { &mut self.compressed }
    }
}

impl Compression {
    /// The state of a file without the feature.
    pub(crate) const UNUSED: Compression = Compression {
        is_on: false,
        deltas_upto: Revision(0),
        backlog_from: Revision(0),
        backlog_end: Revision(0),
        bytes: EncodedBytes::NONE,
    };

    /// A setting that holds for the values after `revision`.
    pub(crate) fn since(revision: Revision, is_on: bool) -> Compression {
        Compression { is_on, backlog_end: revision.next(), ..Compression::UNUSED }
    }

    /// This setting in a file with these encoded values.
    pub(crate) fn with_bytes(self, bytes: EncodedBytes) -> Compression {
        Some(Compression { bytes, ..self }).filter(Compression::is_used).unwrap_or(Compression::UNUSED)
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_on || self.bytes != EncodedBytes::NONE
    }

    pub(crate) fn has_backlog(&self) -> bool {
        self.backlog_from < self.backlog_end
    }

    pub(super) fn read(table: &impl ReadableTable<&'static [u8], &'static [u8]>) -> Result<Compression, Error> {
        read_row(table, NAME, |fields| {
            Ok(Compression {
                is_on: fields.u8()? != 0,
                deltas_upto: Revision(fields.i64()?),
                backlog_from: Revision(fields.i64()?),
                backlog_end: Revision(fields.i64()?),
                bytes: EncodedBytes {
                    compressed: BytesOfKind { decoded: fields.u64()?, steps: fields.u64()? },
                    deltas: BytesOfKind { decoded: fields.u64()?, steps: fields.u64()? },
                },
            })
        })
    }

    pub(super) fn write(&self, table: &mut Table<'_, &'static [u8], &'static [u8]>) -> Result<(), Error> {
        if !self.is_used() {
            return remove_row(table, NAME);
        }
        write_row(table, NAME, |out| {
            out.push(self.is_on.into());
            for revision in [self.deltas_upto, self.backlog_from, self.backlog_end] {
                out.extend(revision.0.to_be_bytes());
            }
            for bytes in [self.bytes.compressed, self.bytes.deltas] {
                out.extend([bytes.decoded, bytes.steps].into_iter().flat_map(u64::to_be_bytes));
            }
        })
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {} bytes saved", if self.is_on { "on" } else { "off" }, self.bytes.saved())
    }
}

impl Db {
    /// Stores the setting for the values to come, in one durable commit. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn set_compression(&self, is_on: bool) -> Result<(), Error> {
        self.commit(|txn, before| {
            let compression = Compression::since(before.applied.revision, is_on).with_bytes(before.compression.bytes);
            let meta = Meta { compression, ..*before };
            meta.write(txn.redb).map(|()| (meta, ()))
        })
    }
}

impl DbReader {
    pub(crate) fn compression(&self) -> Compression {
        self.meta.compression
    }
}
