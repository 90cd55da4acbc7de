//! Where each term began, also in the part of the log that is trimmed.
//!
//! A member that needs a snapshot gets this list with the leader's notice. So it finds out whether its committed log is
//! contradicted, before the snapshot replaces what may be the last copy of some writes.

use super::RaftStore;
use crate::encoding::{decode, encode};

/// The newest terms that are remembered.
const TERMS_MAX: usize = 1024;

/// The first known index of each term, with that term. Both rise.
#[derive(Debug, Default)]
pub(super) struct TermStarts(Vec<(u64, u64)>);

impl TermStarts {
    pub(super) fn learn(&mut self, index: u64, term: u64) {
        if self.0.last().is_none_or(|(_, last)| *last < term) {
            self.0.push((index, term));
            self.0.drain(..self.0.len().saturating_sub(TERMS_MAX));
        }
    }

    pub(super) fn forget_from(&mut self, index: u64) {
        self.0.retain(|(start, _)| *start < index);
    }
}

/// The indexes and terms in the bytes of [`RaftStore::term_starts`]. An earlier release sends none.
pub(crate) fn read_term_starts(bytes: &[u8]) -> Vec<(u64, u64)> {
    let checked =
        bytes.split_first_chunk().filter(|(checksum, list)| u32::from_le_bytes(**checksum) == crc32fast::hash(list));
    checked.and_then(|(_, list)| decode("the starts of terms", list).ok()).unwrap_or_default()
}

impl RaftStore {
    /// The committed starts of terms, with a checksum.
    pub(crate) fn term_starts(&self) -> Vec<u8> {
        let index = self.index();
        let committed: Vec<_> = index.term_starts.0.iter().filter(|(start, _)| *start <= index.hard.commit).collect();

        let mut list = Vec::new();
        encode(&committed, &mut list);
        [&crc32fast::hash(&list).to_le_bytes()[..], &list].concat()
    }

    /// Adds what an earlier process knew about the trimmed part of the log.
    pub(crate) fn recall_term_starts(&self, bytes: &[u8]) {
        let mut index = self.index();
        let trimmed = (index.point.index, index.point.term);
        let recalled =
            read_term_starts(bytes).into_iter().filter(|(start, term)| *start <= trimmed.0 && *term <= trimmed.1);

        let mut all: Vec<_> = recalled.chain(std::mem::take(&mut index.term_starts.0)).collect();
        all.sort_unstable();
        all.into_iter().for_each(|(start, term)| index.term_starts.learn(start, term));
    }
}
