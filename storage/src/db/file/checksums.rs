//! Verifies each page that redb reads from the file. redb stores a checksum for every page, but checks none on a read.
//!
//! A page's checksum lies in its parent, and the root's in the header. redb reaches a page only through its parent, and
//! its cache begins empty. So every parent passes here before its children, and leaves their checksums in a table. A
//! page that redb writes enters the table too. This finds altered, zeroed, misplaced and stale pages in every tree,
//! also in the map of free pages, and reads nothing that redb does not.
//!
//! Cost: a hash per miss of redb's cache, and memory of at most 0.25 % of the file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Mutex;

use crate::db::file::page::{PAGE_BYTES, PageLink, RowWidths, TableList, TreePage};
use crate::fs::File;
use crate::locks::lock;

/// The table grows by so many pages.
const CHUNK_PAGES: u64 = 128;

/// Corrects one byte of a row, given its key, so that the row matches its own checksum. Otherwise it changes nothing.
pub(crate) type RowCorrection = fn(&[u8], &mut [u8]);

/// What a page must contain.
#[derive(Clone, Copy, Debug)]
enum Expected {
    /// No intact page leads here.
    Nothing,
    /// The CRC-32 of what this process wrote. redb's own checksum may not be computed yet at that time.
    Written(u32),
    /// redb's checksum.
    Stored(u32, RowWidths, Links),
}

/// The pages that a stored page leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Links {
    /// The leaves of its tree lead to the roots of tables.
    ToTables,
    ToRows,
    /// They are in the table already.
    Followed,
}

/// The state of a page that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageState {
    Intact,
    /// Only values differ, and their rows fail their own checksums. Every key is intact, so no row can hide.
    AlteredValues,
    Corrupt,
}

/// The expected content of the pages of one open file.
#[derive(Debug)]
pub(super) struct PageChecksums {
    chunks: Mutex<BTreeMap<u64, Box<[Expected]>>>,
    correct_row: RowCorrection,
}

impl PageChecksums {
    pub(super) fn new(correct_row: RowCorrection) -> PageChecksums {
        PageChecksums { chunks: Mutex::default(), correct_row }
    }

    /// Learns the roots. redb verifies the commit that names them.
    pub(super) fn record_header(&self, header: &[u8]) {
        let roots = TableList::BOTH.into_iter().filter_map(|list| list.root(header));
        self.record_links(roots.map(|root| (root, RowWidths::VARIABLE)), Links::ToTables);
    }

    pub(super) fn record_write(&self, offset: u64, bytes: &[u8]) {
        let crc = crc32fast::hash(bytes);
        *entry(&mut lock(&self.chunks), offset) = Expected::Written(crc);
    }

    /// Verifies a page, and learns the checksums of its children.
    pub(super) fn check(&self, offset: u64, bytes: &[u8]) -> PageState {
        let expected = *entry(&mut lock(&self.chunks), offset);
        if !expected.matches(bytes) {
            return if self.differs_only_in_values(bytes, expected) {
                PageState::AlteredValues
            } else {
                PageState::Corrupt
            };
        }

        if let Expected::Stored(checksum, widths, links @ (Links::ToTables | Links::ToRows)) = expected {
            let page = TreePage { bytes, widths };
            if !page.is_leaf() {
                self.record_links(page.children().map(|child| (child, widths)), links);
                *entry(&mut lock(&self.chunks), offset) = Expected::Stored(checksum, widths, Links::Followed);
            } else if links == Links::ToTables {
                self.record_links(page.tables(), Links::ToRows);
            }
        }
        PageState::Intact
    }

    fn record_links(&self, pages: impl Iterator<Item = (PageLink, RowWidths)>, links: Links) {
        let mut chunks = lock(&self.chunks);
        for (page, widths) in pages {
            *entry(&mut chunks, page.offset) = Expected::Stored(page.checksum, widths, links);
        }
    }

    /// A row's checksum covers key and value together, and cannot tell which is corrupt. But if the page matches after
    /// its values are corrected, its keys are intact.
    fn differs_only_in_values(&self, bytes: &[u8], expected: Expected) -> bool {
        let mut corrected = bytes.to_vec();
        for (key, value) in (TreePage { bytes, widths: RowWidths::VARIABLE }).rows() {
            let (Some(key), Some(row)) = (bytes.get(key), corrected.get_mut(value)) else { return false };
            (self.correct_row)(key, row);
        }
        expected.matches(&corrected)
    }
}

impl Expected {
    fn matches(self, bytes: &[u8]) -> bool {
        match self {
            Expected::Nothing => false,
            Expected::Written(crc) => crc32fast::hash(bytes) == crc,
            Expected::Stored(checksum, widths, _) => TreePage { bytes, widths }.checksum() == Some(checksum),
        }
    }
}

/// Reads all tables of a list without redb. Returns the offset of a page that is corrupt or missing.
pub(super) fn find_corrupt_page(file: &dyn File, header: &[u8], list: TableList) -> io::Result<Option<u64>> {
    let file_len = file.len()?;
    let mut unread = Vec::from_iter(list.root(header).map(|root| (root, RowWidths::VARIABLE, Links::ToTables)));
    let mut bytes = Vec::new();
    let mut parents = BTreeSet::new();
    while let Some((link, widths, links)) = unread.pop() {
        if link.offset + link.len > file_len {
            return Ok(Some(link.offset));
        }

        bytes.resize(usize::try_from(link.len).map_err(io::Error::other)?, 0);
        file.read_at(link.offset, &mut bytes)?;
        let page = TreePage { bytes: &bytes, widths };
        if page.checksum() != Some(link.checksum) {
            return Ok(Some(link.offset));
        }

        // A tree has one path to each page. A second path may be a cycle, which would never end this walk.
        let has_links = !page.is_leaf() || links == Links::ToTables;
        if has_links && !parents.insert(link.offset) {
            return Ok(Some(link.offset));
        }

        unread.extend(page.children().map(|child| (child, widths, links)));
        if links == Links::ToTables {
            unread.extend(page.tables().map(|(root, widths)| (root, widths, Links::ToRows)));
        }
    }
    Ok(None)
}

fn entry(chunks: &mut BTreeMap<u64, Box<[Expected]>>, offset: u64) -> &mut Expected {
    let page = offset / PAGE_BYTES;
    let chunk = chunks.entry(page / CHUNK_PAGES);
    let chunk = chunk.or_insert_with(|| (0..CHUNK_PAGES).map(|_| Expected::Nothing).collect());
    usize::try_from(page % CHUNK_PAGES).ok().and_then(|at| chunk.get_mut(at)).expect("a chunk has so many pages")
}

const _: () = assert!(size_of::<Expected>() == 8);
