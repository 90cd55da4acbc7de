//! Reads the value of a version from its chunks in `changes`.

use std::borrow::Cow;
use std::iter;

use bytes::Bytes;
use redb::{AccessGuard, Cursor, StorageError};

use crate::db::file::errors::InTable;
use crate::db::schema::chunk_check::ChunkCheck;
use crate::db::schema::layout::{self, ChangeRow, ChangeValue, Encoding};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

type Guard<'a> = AccessGuard<'a, &'static [u8]>;
type ChunkRow<'a> = Result<(Guard<'a>, Guard<'a>), StorageError>;
type ChunkRows<'a> = Cursor<'a, &'static [u8], &'static [u8]>;

/// A version that pins its pages in memory while it lives.
pub(crate) struct PinnedValue<'a> {
    pub(crate) at: RevisionPair,
    row: Guard<'a>,
    /// The length of the value, or of its first chunk, at the end of `row`.
    first: usize,
    rest: Vec<Guard<'a>>,
    /// The value, if it was read from the WAL or decoded.
    fetched: Option<Bytes>,
}

impl<'a> PinnedValue<'a> {
    /// Reads the next version if `wanted` accepts its revision pair. Errors: `Corrupt`, `Io`.
    pub(crate) fn next(
        rows: &mut ChunkRows<'a>,
        wanted: impl FnOnce(RevisionPair) -> bool,
    ) -> Result<Option<PinnedValue<'a>>, Error> {
        let Some((row_key, row)) = rows.next().in_table("history")? else { return Ok(None) };
        if !wanted(layout::read_revision_key(row_key.value())?.0) {
            return Ok(None);
        }
        PinnedValue::join(&row_key, row, &mut iter::from_fn(|| rows.next().transpose())).map(Some)
    }

    /// Reads the previous version. Errors: `Corrupt`, `Io`.
    pub(crate) fn previous(rows: &mut ChunkRows<'a>) -> Result<Option<PinnedValue<'a>>, Error> {
        let mut chunks: Vec<ChunkRow<'a>> = Vec::new();
        while let Some((row_key, row)) = rows.prev().in_table("history")? {
            if layout::is_chunk(row_key.value()) {
                chunks.push(Ok((row_key, row)));
                continue;
            }
            let mut behind = chunks.into_iter().rev();
            let version = PinnedValue::join(&row_key, row, &mut behind)?;
            return match behind.next().transpose().in_table("history")? {
                Some((key, _)) => Err(layout::belongs_nowhere(key.value())),
                None => Ok(Some(version)),
            };
        }
        match chunks.pop().transpose().in_table("history")? {
            Some((key, _)) => Err(layout::belongs_nowhere(key.value())),
            None => Ok(None),
        }
    }

    /// Assembles a version from its first row and the chunks that follow in `behind`.
    fn join(
        row_key: &Guard<'_>,
        row: Guard<'a>,
        behind: &mut impl Iterator<Item = ChunkRow<'a>>,
    ) -> Result<PinnedValue<'a>, Error> {
        let at = layout::read_change_key(row_key.value()).map_err(|_| layout::belongs_nowhere(row_key.value()))?;
        let mut chain = ChunkCheck::default();
        if !chain.pass(row_key.value(), row.value())? {
            // Read the row again to get the error.
            layout::read_change_row(row_key.value(), row.value())?;
        }
        let first = layout::checked_change_row(row.value())?.value.chunk().len();
        let mut rest = Vec::new();
        while chain.left() > 0 {
            let Some(next) = behind.next() else { break };
            let (key, chunk) = next.in_table("history")?;
            if !chain.pass(key.value(), chunk.value())? {
                layout::read_chunk(key.value(), chunk.value())?;
            }
            rest.push(chunk);
        }
        chain.end()?;
        Ok(PinnedValue { at, row, first, rest, fetched: None })
    }

    /// The version with a value that its rows do not store as it is.
    pub(super) fn with_value(self, value: Bytes) -> PinnedValue<'a> {
        PinnedValue { fetched: Some(value), ..self }
    }

    /// The first row, as it is stored.
    pub(crate) fn first_row(&self) -> &[u8] {
        self.row.value()
    }

    /// How the value is encoded, if it is.
    pub(crate) fn encoding(&self) -> Result<Option<Encoding>, Error> {
        Ok(if let ChangeValue::Encoded { encoding, .. } = self.row()?.value { Some(encoding) } else { None })
    }

    /// The decoded first row.
    pub(crate) fn row(&self) -> Result<ChangeRow<'_>, Error> {
        layout::checked_change_row(self.row.value())
    }

    /// The bytes of its rows and of a fetched value.
    pub(crate) fn row_bytes(&self) -> usize {
        let fetched = self.fetched.as_ref().map_or(0, Bytes::len);
        fetched + self.row.value().len() + self.rest.iter().map(|row| row.value().len()).sum::<usize>()
    }

    /// The chunks of the value, in order; an empty one if there is none. Until an encoded value is fetched, they
    /// are those of its steps.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = &[u8]> {
        let row = self.row.value();
        let first = self.fetched.as_deref().or_else(|| row.get(row.len() - self.first..)).unwrap_or_default();
        let rest = self
            .rest
            .iter()
            .filter(|_| self.fetched.is_none())
            .map(|row| row.value().get(layout::CHECKSUM_BYTES..).unwrap_or_default());
        iter::once(first).chain(rest)
    }

    /// The chunks as one.
    pub(crate) fn joined_chunks(&self) -> Cow<'_, [u8]> {
        if self.rest.is_empty() {
            return Cow::Borrowed(self.chunks().next().unwrap_or_default());
        }
        let mut joined = Vec::with_capacity(self.value_len());
        self.chunks().for_each(|chunk| joined.extend_from_slice(chunk));
        Cow::Owned(joined)
    }

    /// The length of the value.
    pub(crate) fn value_len(&self) -> usize {
        self.chunks().map(<[u8]>::len).sum()
    }

    /// A copy of the value.
    pub(crate) fn value(&self) -> Bytes {
        self.fetched.clone().unwrap_or_else(|| self.joined_chunks().into_owned().into())
    }
}
