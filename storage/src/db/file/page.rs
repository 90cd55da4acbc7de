//! The parts of redb's file format 3 that lead from the header to the checksum of every page.
//!
//! ```text
//! header  magic 9 · flags u8 · 2 unused · page bytes u32 · 0 u32 · pages per region u32 · full regions u32 ·
//!         pages in the last region u32 · at 64 and at 192 a commit
//! commit  version u8 · has tables u8 · has system tables u8 · 5 unused · root of the tables · root of the system
//! tables root    page number u64 · checksum u128 · rows u64
//! branch  2 · unused u8 · keys u16 · 4 unused · checksums u128 · page numbers u64 · [ends of keys u32] · keys
//! leaf    1 · unused u8 · rows u16 · [ends of keys u32] · [ends of values u32] · keys · values
//! table   kind u8 · rows u64 · has root u8 · root · is fixed u8 · key bytes u32 · is fixed u8 · value bytes u32 · …
//! ```
//!
//! Numbers are little-endian. Ends are stored only for keys and values of variable width. A page's checksum covers the
//! bytes up to its last key or value. Every function takes any bytes, and answers `None` if they have another form.

use std::ops::Range;

use twox_hash::XxHash3_128;

pub(super) const PAGE_BYTES: u64 = 4096;
const PAGES_PER_REGION: u64 = 1 << 20;

pub(super) const HEADER_BYTES: usize = 320;
/// The two commits in the header.
pub(super) const COMMITS: Range<usize> = 64..HEADER_BYTES;

/// Flags of the header: the second commit is the last one; the file was not closed.
const SECOND_COMMIT: u8 = 1;
const IS_OPEN: u8 = 2;
/// A writer that shares the file with other processes has not synced the last commit.
const IS_UNSYNCED: u8 = 8;

const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// A reference to a page.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageLink {
    pub(super) offset: u64,
    pub(super) len: u64,
    /// The low bits of the page's checksum.
    pub(super) checksum: u32,
}

/// The bytes of each key and value in a tree.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowWidths {
    key: u8,
    value: u8,
}

const VARIABLE: u8 = u8::MAX;

impl RowWidths {
    /// Those of the trees that list the tables.
    pub(super) const VARIABLE: RowWidths = RowWidths { key: VARIABLE, value: VARIABLE };
}

fn bytes_at<const LEN: usize>(bytes: &[u8], at: usize) -> Option<[u8; LEN]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes_at(bytes, at).map(u32::from_le_bytes)
}

fn end_at(page: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32_at(page, at)?).ok()
}

fn link(bytes: &[u8], number_at: usize, checksum_at: usize) -> Option<PageLink> {
    let number = u64::from_le_bytes(bytes_at(bytes, number_at)?);
    let order = number >> 59;
    let index = (number << order) % PAGES_PER_REGION;
    let region = (number >> 20) % (1 << 20);
    let offset = (1 + region * PAGES_PER_REGION + index) * PAGE_BYTES;
    Some(PageLink { offset, len: PAGE_BYTES << order, checksum: u32_at(bytes, checksum_at)? })
}

/// Clears a flag that no writer of ours sets. The flags have no checksum, and with this one a read-only open would take
/// the commit before the last.
pub(super) fn clear_unsynced_flag(header: &mut [u8]) {
    if let Some(flags) = header.get_mut(9) {
        *flags &= !IS_UNSYNCED;
    }
}

/// The length that the file had at its last commit. redb makes a growth durable before the header names it.
pub(super) fn file_len(header: &[u8]) -> Option<u64> {
    let field = |at| u32_at(header, at).map(u64::from);
    if [field(12)?, field(16)?, field(20)?] != [PAGE_BYTES, 0, PAGES_PER_REGION] {
        return None;
    }
    (1 + field(24)? * PAGES_PER_REGION + field(28)?).checked_mul(PAGE_BYTES)
}

/// True if a power cut during a resize to or from `len` may have left the header's longer length. That length has no
/// checksum, and a torn one mixes the bytes of two lengths. It exceeds `len` only if it has the highest part of `len`.
pub(super) fn may_have_torn_len(header: &[u8], len: u64) -> bool {
    let highest_memtable = |len: u64| {
        let pages = (len / PAGE_BYTES).saturating_sub(1);
        let unit = [PAGES_PER_REGION, 1 << 16, 1 << 8].into_iter().find(|unit| pages >= *unit).unwrap_or(1);
        pages / unit * unit
    };
    let was_open = header.get(9).is_some_and(|flags| flags & IS_OPEN != 0);
    was_open && len.is_multiple_of(PAGE_BYTES) && file_len(header).map(highest_memtable) == Some(highest_memtable(len))
}

/// The two trees of a commit. Each lists tables.
#[derive(Clone, Copy, Debug)]
pub(super) enum TableList {
    Ours,
    /// redb's own tables: the map of free pages, and the pages that will be freed.
    System,
}

impl TableList {
    pub(super) const BOTH: [TableList; 2] = [TableList::Ours, TableList::System];

    /// The root in the last commit; `None` for an empty tree.
    pub(super) fn root(self, header: &[u8]) -> Option<PageLink> {
        let commit = header.get(COMMITS)?.get(128 * usize::from(header.get(9)? & SECOND_COMMIT)..)?;
        let (flag_at, at) = match self {
            TableList::Ours => (1, 8),
            TableList::System => (2, 40),
        };
        if *commit.get(flag_at)? == 0 { None } else { link(commit, at, at + 8) }
    }
}

/// The root of a table, from its row in the list of tables; `None` for an empty table.
fn table_root(row: &[u8]) -> Option<(PageLink, RowWidths)> {
    if *row.get(9)? == 0 {
        return None;
    }
    let width = |at: usize| if *row.get(at)? == 0 { Some(VARIABLE) } else { u8::try_from(u32_at(row, at + 1)?).ok() };
    Some((link(row, 10, 18)?, RowWidths { key: width(42)?, value: width(47)? }))
}

/// A leaf or a branch.
#[derive(Clone, Copy, Debug)]
pub(super) struct TreePage<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) widths: RowWidths,
}

impl TreePage<'_> {
    pub(super) fn is_leaf(self) -> bool {
        self.bytes.first() == Some(&LEAF)
    }

    fn keys(self) -> usize {
        bytes_at(self.bytes, 2).map_or(0, |keys| u16::from_le_bytes(keys).into())
    }

    /// The bytes of the list of ends, for keys or values of this width.
    fn ends_bytes(self, width: u8) -> usize {
        if width == VARIABLE { 4 * self.keys() } else { 0 }
    }

    /// Where the first `count` keys end.
    fn end_of_keys(self, count: usize) -> Option<usize> {
        let ends_at = if self.is_leaf() { 4 } else { 8 + 24 * (self.keys() + 1) };
        if count > 0 && self.widths.key == VARIABLE {
            return end_at(self.bytes, ends_at + 4 * (count - 1));
        }
        let ends_of_values = if self.is_leaf() { self.ends_bytes(self.widths.value) } else { 0 };
        Some(ends_at + self.ends_bytes(self.widths.key) + ends_of_values + count * usize::from(self.widths.key))
    }

    /// Where the first `count` values of a leaf end.
    fn end_of_values(self, count: usize) -> Option<usize> {
        if count > 0 && self.widths.value == VARIABLE {
            return end_at(self.bytes, 4 + self.ends_bytes(self.widths.key) + 4 * (count - 1));
        }
        self.end_of_keys(self.keys())?.checked_add(count * usize::from(self.widths.value))
    }

    /// The low bits of the checksum.
    pub(super) fn checksum(self) -> Option<u32> {
        let end = match *self.bytes.first()? {
            LEAF => self.end_of_values(self.keys())?,
            BRANCH => self.end_of_keys(self.keys())?,
            _ => return None,
        };
        u32_at(&XxHash3_128::oneshot(self.bytes.get(..end)?).to_le_bytes(), 0)
    }

    /// The children of a branch.
    pub(super) fn children(self) -> impl Iterator<Item = PageLink> {
        let count = if self.is_leaf() { 0 } else { self.keys() + 1 };
        (0..count).map_while(move |child| link(self.bytes, 8 + 16 * count + 8 * child, 8 + 16 * child))
    }

    /// The offsets of the key and the value of each row in a leaf. They may lie outside a corrupt page.
    pub(super) fn rows(self) -> impl Iterator<Item = (Range<usize>, Range<usize>)> {
        let count = if self.is_leaf() { self.keys() } else { 0 };
        (0..count).map_while(move |row| {
            let key = self.end_of_keys(row)?..self.end_of_keys(row + 1)?;
            Some((key, self.end_of_values(row)?..self.end_of_values(row + 1)?))
        })
    }

    /// The roots of the tables in a leaf of a `TableList`.
    pub(super) fn tables(self) -> impl Iterator<Item = (PageLink, RowWidths)> {
        self.rows().filter_map(move |(_, value)| table_root(self.bytes.get(value)?))
    }
}

/// A part of redb's message for a dead end. That message would mislead, because it names no page of the file.
pub(super) const DEAD_END_WORDS: &str = "/31 has order";

/// Makes `page` a branch whose two children have a size that no page has. redb fails every read that reaches it.
pub(super) fn make_dead_end(page: &mut [u8]) {
    let start = [&[BRANCH, 0, 1, 0][..], &[0; 36], &[0xff; 16], &60_u32.to_le_bytes()].concat();
    page.iter_mut().zip(start.into_iter().chain(std::iter::repeat(0))).for_each(|(byte, new)| *byte = new);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::sim::Prng;

    /// Small numbers make ends that lie within the page.
    const BYTES: [u8; 7] = [0, 0, 0, 1, 2, 20, 255];

    #[test]
    fn no_bytes_cause_a_panic() {
        let mut random = Prng::new(kit::seed());
        let mut with_checksum = 0;
        for _ in 0..20_000 {
            let byte = |random: &mut Prng| usize::try_from(random.below(7)).ok().and_then(|at| BYTES.get(at).copied());
            let bytes: Vec<u8> = (0..random.below(400)).filter_map(|_| byte(&mut random)).collect();
            let widths = RowWidths { key: byte(&mut random).unwrap_or(0), value: byte(&mut random).unwrap_or(0) };
            let page = TreePage { bytes: &bytes, widths };

            let _ = (may_have_torn_len(&bytes, 4096), file_len(&bytes), TableList::System.root(&bytes));
            let _ = table_root(&bytes);
            assert!(page.children().count() == 0 || page.rows().count() == 0);
            with_checksum += usize::from(page.checksum().is_some());
        }
        assert!(with_checksum > 100, "{with_checksum}");
    }
}
