//! The fuzz target of redb's header and pages.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::path::Path;

use super::checksums::{PageChecksums, PageState, find_corrupt_page};
use super::page::{self, COMMITS, HEADER_BYTES, PAGE_BYTES, RowWidths, TableList, TreePage};
use crate::db::schema::layout::correct_byte;
use crate::fs::{FileSystem, OpenMode};
use crate::fuzz_tests::{FuzzTarget, disk_with, without_last_zeros};

pub(crate) const REDB_PAGE: FuzzTarget = ("redb-page", redb_page, seeds);

const PAGE: usize = PAGE_BYTES as usize;

/// The input is read as a header, and as a page without its last zeros.
fn redb_page(input: &[u8]) -> bool {
    let _ = (page::may_have_torn_len(input, 1 << 20), TableList::BOTH.map(|list| list.root(input)));

    let mut bytes = input.to_vec();
    bytes.resize(PAGE, 0);
    let root = TreePage { bytes: &bytes, widths: RowWidths::VARIABLE };
    // Only the row of a table can name fixed widths.
    for (_, widths) in root.tables().take(4) {
        let page = TreePage { widths, ..root };
        let _ = (page.checksum(), page.rows().count());
    }

    let checksum = root.checksum();
    let header = header_above(checksum.unwrap_or(0));
    let checksums = PageChecksums::new(correct_byte);
    checksums.record_header(&header);
    assert_eq!(checksums.check(PAGE_BYTES, &bytes) == PageState::Intact, checksum.is_some());

    let corrupt = corrupt_page_of(&header, &bytes);
    assert!(checksum.is_some() || corrupt == Some(PAGE_BYTES));
    checksum.is_some()
}

/// A header that makes the first page the root of the tables, with this checksum.
fn header_above(checksum: u32) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[COMMITS][1] = 1;
    header[COMMITS][16..20].copy_from_slice(&checksum.to_le_bytes());
    header
}

fn corrupt_page_of(header: &[u8], first_page: &[u8]) -> Option<u64> {
    let fs = disk_with("/in/file", &[&[0; PAGE], first_page].concat());
    let file = fs.open(Path::new("/in/file"), OpenMode::Read).unwrap();
    find_corrupt_page(&*file, header, TableList::Ours).unwrap()
}

fn seeds() -> Vec<Vec<u8>> {
    let file = include_bytes!("../../../../tests/simulation/keyspace/formats/file7_compressed/base.redb");
    let has_checksum = |bytes: &&[u8]| TreePage { bytes, widths: RowWidths::VARIABLE }.checksum().is_some();
    let mut branch = [0; 64];
    page::make_dead_end(&mut branch);
    file.chunks(PAGE).chain([&branch[..]]).filter(has_checksum).map(|page| without_last_zeros(page).to_vec()).collect()
}

#[test]
fn a_branch_that_links_to_itself_is_corrupt() {
    // The only key ends at offset 4, so the checksum does not cover the two links that repeat it.
    let mut bytes = vec![0; PAGE];
    bytes[..4].copy_from_slice(&[2, 0, 1, 0]);
    bytes[56] = 4;
    let checksum = TreePage { bytes: &bytes, widths: RowWidths::VARIABLE }.checksum().unwrap();
    for at in [8, 24] {
        bytes[at..at + 4].copy_from_slice(&checksum.to_le_bytes());
    }

    let root = TreePage { bytes: &bytes, widths: RowWidths::VARIABLE };
    assert!(root.children().all(|child| child.offset == PAGE_BYTES && Some(child.checksum) == root.checksum()));
    assert_eq!(corrupt_page_of(&header_above(checksum), &bytes), Some(PAGE_BYTES));
}
