//! Builds the rows of a version in `changes`. A version is one row, unless its value overflows redb's current page. The
//! value is then split into *chunks*: the first fills that page, and the others follow in rows of their own.
//!
//! Splitting saves space. redb gives a row above 4 KiB its own page, rounded up to a power of two, and it starts a new
//! page when a row does not fit into the current one. Unsplit, a 10 KiB value would occupy 16 KiB, a 4 KiB value 8 KiB,
//! and a page would contain only three 1 KiB values.

use std::ops::Bound;
use std::ptr;

use redb::{ReadableTable, Table};

use super::encoded_value::EncodedValue;
use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, Row};
pub(crate) use crate::memtable::cost::{CUT_MIN_BYTES, PAGE_BYTES};
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

// A value in `index` is never split.
const _: () = assert!(CUT_MIN_BYTES > layout::INLINE_MAX_BYTES, "values that lie in `index` would be cut");
/// The smallest first chunk that is worth storing at the end of a page.
const CHUNK_MIN_BYTES: usize = 256;

/// The largest page for a chunk has `PAGE_BYTES << LARGEST_PAGE_ORDER` bytes.
const LARGEST_PAGE_ORDER: u32 = 4;

/// redb's overhead: a header per page, and the end offsets of key and value per row.
const HEADER_BYTES: usize = 4;
const ROW_BYTES: usize = 8;

/// Adds the rows of a change to `rows`, continuing in `page`. Returns their size in bytes.
pub(crate) fn push_rows(change: &Change, page: &mut Page, rows: &mut Vec<Row>) -> usize {
    let row_key = layout::change_key(change.at);
    match &change.kind {
        ChangeKind::Put { value, .. } if value.len() > layout::INLINE_MAX_BYTES => {
            push_value(change.at, &change.key, value, page, rows)
        }
        _ => page.push((row_key.to_vec(), layout::change_row(&row_key, change)), rows),
    }
}

/// Like `push_rows`, for a value that is too large for `index`.
pub(crate) fn push_value(
    at: RevisionPair,
    user_key: &[u8],
    value: &[u8],
    page: &mut Page,
    rows: &mut Vec<Row>,
) -> usize {
    let row_key = layout::change_key(at);
    let heads = Heads { whole: layout::head_len(user_key, None), cut: layout::head_len(user_key, Some(value.len())) };

    let Some(first) = first_chunk(heads, value, page, row_key.len()) else {
        return page.push((row_key.to_vec(), layout::value_row(&row_key, user_key, value)), rows);
    };

    let (chunk, rest) = value.split_at(first);
    let row = layout::cut_row(&row_key, user_key, value.len(), chunk);
    page.push((row_key.to_vec(), row), rows) + push_chunks(at, rest, page, rows)
}

/// Like `push_rows`, for a compressed value or a delta.
pub(crate) fn push_encoded(
    at: RevisionPair,
    user_key: &[u8],
    EncodedValue { encoding, steps }: &EncodedValue,
    page: &mut Page,
    rows: &mut Vec<Row>,
) -> usize {
    let row_key = layout::change_key(at);
    let head = encoding.head_len(user_key);
    let first = first_chunk(Heads { whole: head, cut: head }, steps, page, row_key.len()).unwrap_or(steps.len());
    let (chunk, rest) = steps.split_at(first);
    page.push((row_key.to_vec(), encoding.row(&row_key, user_key, chunk)), rows) + push_chunks(at, rest, page, rows)
}

/// Adds the rows for what remains of a value after its first chunk. Returns their size in bytes.
fn push_chunks(at: RevisionPair, mut rest: &[u8], page: &mut Page, rows: &mut Vec<Row>) -> usize {
    let mut bytes = 0;
    let mut number = 0;
    while !rest.is_empty() {
        number += 1;
        let key = layout::chunk_key(at, number);
        let (chunk, after) = rest.split_at(chunk_len(rest.len(), key.len()));
        bytes += page.push((key.to_vec(), layout::chunk_row(&key, chunk)), rows);
        rest = after;
    }
    bytes
}

/// The length of the next chunk: enough for the largest page that `rest` bytes can fill, or all of them if they fill
/// none. Each page costs one read, so large pages are cheaper.
fn chunk_len(rest: usize, key_len: usize) -> usize {
    let page = small!(PAGE_BYTES, 256);
    let capacity = |order: u32| (page << order) - HEADER_BYTES - ROW_BYTES - key_len - layout::CHECKSUM_BYTES;
    (0..=LARGEST_PAGE_ORDER).rev().map(capacity).find(|capacity| *capacity <= rest).unwrap_or(rest)
}

/// The length of a version's first row without the bytes of the value: for a whole value, and for a split one.
#[derive(Clone, Copy)]
struct Heads {
    whole: usize,
    cut: usize,
}

/// The length of the value's first chunk; `None` if the value stays whole. Tries the current page, and then an empty
/// one.
fn first_chunk(heads: Heads, value: &[u8], page: &Page, key_len: usize) -> Option<usize> {
    if value.len() < small!(CUT_MIN_BYTES, layout::INLINE_MAX_BYTES + 1) {
        return None;
    }

    let least = small!(CHUNK_MIN_BYTES, 16);
    let whole = heads.whole + value.len();
    for page in [*page, Page::EMPTY] {
        let chunk = page.capacity(key_len).saturating_sub(heads.cut);
        if page.fits(key_len, whole) {
            return None;
        }
        if chunk >= least {
            return Some(chunk);
        }
    }

    // The user key is so long that even an empty page has no space for a chunk.
    Some(least)
}

/// A model of the last page of `changes`, which redb fills while rows are appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    used: usize,
}

impl Page {
    pub(crate) const EMPTY: Page = Page { used: HEADER_BYTES };

    /// A page with so many bytes in use.
    #[cfg(test)]
    pub(crate) fn with(used: usize) -> Page {
        Page { used }
    }

    /// Measures the last page of a table. The rows of one page are adjacent in memory and those of different pages are
    /// not, so a break in the addresses marks the start of the page.
    pub(crate) fn last_of(table: &Table<'_, &'static [u8], &'static [u8]>) -> Result<Page, Error> {
        let mut end = table.upper_bound(Bound::<&[u8]>::Unbounded).in_table("history")?;
        let mut page = Page::EMPTY;
        let mut next_row_start = None;

        while let Some((key, row)) = end.prev().in_table("history")? {
            let addresses = row.value().as_ptr_range();
            let bytes = row.value().len();
            if next_row_start.is_some_and(|next_row_start| !ptr::eq(addresses.end, next_row_start)) {
                break;
            }
            page.used += ROW_BYTES + key.value().len() + bytes;
            next_row_start = Some(addresses.start);
        }
        Ok(page)
    }

    /// True if ending the append here leaves the previous page unchanged. redb rebalances the last two pages if the
    /// last is less than a third full.
    pub(crate) fn is_settled(self) -> bool {
        self.used >= PAGE_BYTES / 3
    }

    /// The bytes left for a row with a key of this length.
    pub(crate) fn capacity(self, key_len: usize) -> usize {
        let page = small!(PAGE_BYTES, 256);
        page.saturating_sub(self.used + ROW_BYTES + key_len)
    }

    fn fits(self, key_len: usize, row_len: usize) -> bool {
        row_len <= self.capacity(key_len)
    }

    /// Counts a row. If the row does not fit, it begins the next page.
    pub(crate) fn take(&mut self, key_len: usize, row_len: usize) {
        if !self.fits(key_len, row_len) {
            *self = Page::EMPTY;
        }
        self.used += ROW_BYTES + key_len + row_len;
    }

    /// Counts a row and adds it to `rows`. Returns its size in bytes.
    pub(crate) fn push(&mut self, (key, row): Row, rows: &mut Vec<Row>) -> usize {
        self.take(key.len(), row.len());
        let bytes = key.len() + row.len();
        rows.push((key, row));
        bytes
    }
}
