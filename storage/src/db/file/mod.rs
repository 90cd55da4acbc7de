//! The edge to redb: the file below it, the checks of its pages, its errors and panics, and the pace of background
//! work.
//!
//! # A corrupt database file
//!
//! redb stores a checksum for every page, but verifies none on a read. So our backend for it does:
//!
//! 1. `backend.rs` passes each page that redb reads to `guard.rs`.
//! 2. `checksums.rs` compares the page with the checksum in its parent. For that, `page.rs` parses redb's file format.
//! 3. The guard withholds a corrupt page from redb. Only the reads that need that page fail, unless a commit met it:
//!    then the file takes no more commits.
//! 4. Each finding goes into the file's one verdict (`verdict.rs`), which keeps the worst.
//!
//! The engine acts on that. `engine/commit/preread.rs` refuses a write to a corrupt row before the write is logged. If
//! the file takes no more commits, `engine/corruption.rs` turns a single node read-only; a member fails instead, and
//! resyncs.
//!
//! # What this code assumes of redb
//!
//! redb promises only its file format. This code also relies on the following behaviour of redb 5.0.1, so `Cargo.toml`
//! admits no other version. If one of these assumptions broke, a sound file could count as corrupt. The tests are in
//! `db/tests/`.
//!
//! | redb | so | test |
//! |---|---|---|
//! | lays out and hashes pages as `page.rs` describes | a parent gives each child's checksum | `pages_of_every_length_match_their_checksums` |
//! | reads every parent before its children, and never reads ahead | any other read means corruption | `redb_reads_only_whole_pages_that_a_parent_names` |
//! | reads only whole pages | each read is verified by itself | the same |
//! | writes each page with one call, and reads it back with the same length | one CRC covers a written page | `redb_reads_a_page_back_as_it_wrote_it` |
//! | writes its whole header with one call | the guard knows the last commit | the same |
//! | has regions of 2^20 pages without a header | the header gives the file's length, and a page's number its offset | `the_header_names_the_length_of_the_file` |
//! | takes the file's length if the header's is torn | such a file opens | `a_torn_length_in_the_header_is_told_from_a_lost_end` |
//! | fails only the read that meets a child of order 31, and names that order | a dead end stands in for a corrupt page, and `errors.rs` rewords the error | `a_dead_end_fails_only_its_own_reads` |
//! | reads none of our rows when it opens a file, unless it has debug assertions | a file with a corrupt page opens | the same |
//! | commits when it is dropped, and reads its own tables only to open or commit | the guard blocks that commit, and the scrub reads those tables | `no_zeroed_sector_lets_a_flush_overwrite_a_row` |
//! | lends each value from its page, in which the values are adjacent | the scrub tells pages apart by addresses, and looks up only the first and last row of each | `a_cursor_lends_the_adjacent_values_of_each_page` |
//! | asks for a writer by the lock of one byte, and for another protocol by that of a range | `Beside` in `db/open.rs` reads an open file without a repair | `an_open_file_is_read_beside_its_writer` |

pub(super) mod backend;
mod checksums;
pub(super) mod errors;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_tests;
pub(super) mod guard;
pub(crate) mod pacer;
mod page;
pub(crate) mod panics;
pub(crate) mod verdict;
