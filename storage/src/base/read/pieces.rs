//! Checks and reassembles versions that occupy one or more rows of `history`.

use std::iter;

use bytes::{Bytes, BytesMut};
use redb::{AccessGuard, Cursor, StorageError};

use crate::api::error::Error;
use crate::api::types::RevisionPair;
use crate::base::file::errors::InTable;
use crate::base::schema::layout::{self, HistoryRow, HistoryValue};
use crate::log::ValueReader;

/// Checks consecutive history rows: the pieces of each value must be in order and complete.
#[derive(Debug, Default)]
pub(crate) struct PieceCheck {
    open: Option<Open>,
}

/// The version that the last row belongs to.
#[derive(Clone, Copy, Debug)]
struct Open {
    at: RevisionPair,
    /// The number of the next piece.
    next: u32,
    /// Bytes of the value still expected; `None` (unknown) after a damaged row.
    left: Option<u64>,
}

impl PieceCheck {
    /// Checks the next row. Returns false if it fails its checksum; the value's length is then unknown. Errors:
    /// `Corrupt` if the row is out of place or the previous version is incomplete.
    pub(crate) fn pass(&mut self, key: &[u8], row: &[u8]) -> Result<bool, Error> {
        let (at, number) = layout::read_place(key)?;
        if number == 0 && !layout::is_piece(key) {
            self.end()?;
            let read = layout::read_history_row(key, row).ok();
            let left = match read.map(|read| read.value) {
                Some(HistoryValue::Cut { len, piece }) => {
                    Some(len.checked_sub(piece.len() as u64).ok_or_else(|| layout::belongs_nowhere(key))?)
                }
                other => other.map(|_| 0),
            };
            self.open = Some(Open { at, next: 1, left });
            return Ok(left.is_some());
        }
        let open = self.open.as_mut().filter(|open| (open.at, open.next) == (at, number));
        let open = open.ok_or_else(|| layout::belongs_nowhere(key))?;
        let piece = layout::read_piece(key, row).ok();
        open.next = number.checked_add(1).ok_or_else(|| layout::belongs_nowhere(key))?;
        open.left = match (open.left, piece) {
            (Some(left), Some(piece)) => {
                let rest = left.checked_sub(piece.len() as u64).filter(|_| !piece.is_empty());
                Some(rest.ok_or_else(|| layout::belongs_nowhere(key))?)
            }
            _ => None,
        };
        Ok(piece.is_some())
    }

    /// The bytes of the last value that are still to come; 0 if that is not known.
    pub(crate) fn left(&self) -> u64 {
        self.open.and_then(|open| open.left).unwrap_or(0)
    }

    /// True if no row was passed.
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_none()
    }

    /// Ends the current value. Errors: `Corrupt` if a piece is missing.
    pub(crate) fn end(&mut self) -> Result<(), Error> {
        match self.open.take() {
            Some(Open { at, next, left: Some(1..) }) => Err(layout::missing("history", &layout::piece_key(at, next))),
            _ => Ok(()),
        }
    }
}

type Guard<'a> = AccessGuard<'a, &'static [u8]>;
type PieceRow<'a> = Result<(Guard<'a>, Guard<'a>), StorageError>;
type PieceRows<'a> = Cursor<'a, &'static [u8], &'static [u8]>;

/// A version that pins its pages in memory while it lives.
pub(crate) struct PinnedValue<'a> {
    pub(crate) at: RevisionPair,
    row: Guard<'a>,
    /// The length of the value, or of its first piece, at the end of `row`.
    first: usize,
    rest: Vec<Guard<'a>>,
    /// The value, if it was read from the log.
    logged: Option<Bytes>,
}

impl<'a> PinnedValue<'a> {
    /// Reads the next version if `wanted` accepts its place. Errors: `Corrupt`, `Io`.
    pub(crate) fn next(
        rows: &mut PieceRows<'a>,
        wanted: impl FnOnce(RevisionPair) -> bool,
    ) -> Result<Option<PinnedValue<'a>>, Error> {
        let Some((place, row)) = rows.next().in_table("history")? else { return Ok(None) };
        if !wanted(layout::read_place(place.value())?.0) {
            return Ok(None);
        }
        PinnedValue::join(&place, row, &mut iter::from_fn(|| rows.next().transpose())).map(Some)
    }

    /// Reads the previous version. Errors: `Corrupt`, `Io`.
    pub(crate) fn previous(rows: &mut PieceRows<'a>) -> Result<Option<PinnedValue<'a>>, Error> {
        let mut pieces: Vec<PieceRow<'a>> = Vec::new();
        while let Some((place, row)) = rows.prev().in_table("history")? {
            if layout::is_piece(place.value()) {
                pieces.push(Ok((place, row)));
                continue;
            }
            let mut behind = pieces.into_iter().rev();
            let version = PinnedValue::join(&place, row, &mut behind)?;
            return match behind.next().transpose().in_table("history")? {
                Some((key, _)) => Err(layout::belongs_nowhere(key.value())),
                None => Ok(Some(version)),
            };
        }
        match pieces.pop().transpose().in_table("history")? {
            Some((key, _)) => Err(layout::belongs_nowhere(key.value())),
            None => Ok(None),
        }
    }

    /// Assembles a version from its first row and the pieces that follow in `behind`.
    fn join(
        place: &Guard<'_>,
        row: Guard<'a>,
        behind: &mut impl Iterator<Item = PieceRow<'a>>,
    ) -> Result<PinnedValue<'a>, Error> {
        let at = layout::read_history_key(place.value()).map_err(|_| layout::belongs_nowhere(place.value()))?;
        let mut chain = PieceCheck::default();
        if !chain.pass(place.value(), row.value())? {
            // Read the row again to get the error.
            layout::read_history_row(place.value(), row.value())?;
        }
        let first = layout::checked_history_row(row.value())?.value.piece().len();
        let mut rest = Vec::new();
        while chain.left() > 0 {
            let Some(next) = behind.next() else { break };
            let (key, piece) = next.in_table("history")?;
            if !chain.pass(key.value(), piece.value())? {
                layout::read_piece(key.value(), piece.value())?;
            }
            rest.push(piece);
        }
        chain.end()?;
        Ok(PinnedValue { at, row, first, rest, logged: None })
    }

    /// Reads the value if it lies in the log. Errors: `Corrupt`, `Io`.
    pub(crate) fn fetched(mut self, reader: &mut ValueReader<'_>) -> Result<PinnedValue<'a>, Error> {
        if self.first == 0
            && let HistoryValue::Logged(value) = self.row()?.value
        {
            self.logged = Some(reader.read(value)?.into());
        }
        Ok(self)
    }

    /// The decoded first row.
    pub(crate) fn row(&self) -> Result<HistoryRow<'_>, Error> {
        layout::checked_history_row(self.row.value())
    }

    /// The bytes of its rows and of a value from the log.
    pub(crate) fn row_bytes(&self) -> usize {
        let logged = self.logged.as_ref().map_or(0, Bytes::len);
        logged + self.row.value().len() + self.rest.iter().map(|row| row.value().len()).sum::<usize>()
    }

    /// The pieces of the value, in order; an empty one if there is none.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let row = self.row.value();
        let first = self.logged.as_deref().or_else(|| row.get(row.len() - self.first..)).unwrap_or_default();
        let rest = self.rest.iter().map(|row| row.value().get(layout::CHECKSUM_BYTES..).unwrap_or_default());
        iter::once(first).chain(rest)
    }

    /// The length of the value.
    pub(crate) fn value_len(&self) -> usize {
        self.pieces().map(<[u8]>::len).sum()
    }

    /// A copy of the value, in the spare capacity of `room` if it fits.
    pub(crate) fn value_in(&self, room: &mut BytesMut) -> Bytes {
        if self.logged.is_some() || self.value_len() > room.capacity() {
            return self.value();
        }
        self.pieces().for_each(|piece| room.extend_from_slice(piece));
        room.split().freeze()
    }

    /// A copy of the value.
    pub(crate) fn value(&self) -> Bytes {
        if let Some(value) = &self.logged {
            return value.clone();
        }
        if self.rest.is_empty() {
            return Bytes::copy_from_slice(self.pieces().next().unwrap_or_default());
        }
        let mut value = Vec::with_capacity(self.value_len());
        self.pieces().for_each(|piece| value.extend_from_slice(piece));
        Bytes::from(value)
    }
}
