//! The revisions that an undo reverses, as in `422..457` or `422..430,433..457`.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// Ranges of revisions, at least one. Each includes both ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionSet(Vec<RangeInclusive<i64>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RevisionSetError {
    /// The text is not in the syntax of revision ranges, so the caller may take it for a key.
    #[error("write revisions as FIRST..LAST")]
    OtherWord,
    #[error("a range of revisions is FIRST..LAST, with the lower number first, from 1 on")]
    EmptyRange,
}

impl RevisionSet {
    pub fn span(first: i64, last: i64) -> RevisionSet {
        assert!(first <= last);
        RevisionSet(vec![RangeInclusive::new(first, last)])
    }

    /// Builds the set from `revisions`, which must be in ascending order. `None` if there are none.
    pub fn of(revisions: impl IntoIterator<Item = i64>) -> Option<RevisionSet> {
        let mut revisions = revisions.into_iter();
        let first = revisions.next()?;
        let mut set = RevisionSet::span(first, first);
        revisions.for_each(|revision| set.push(revision - 1, revision));
        Some(set)
    }

    /// Counts the revisions. One that lies in several ranges is counted for each.
    pub(crate) fn count(&self) -> usize {
        self.0.iter().map(|range| range.size_hint().0).fold(0, usize::saturating_add)
    }

    /// Adds `revision`. If the last range ends at `previous`, it is extended instead of starting a new range. The
    /// caller guarantees that the revisions between `previous` and `revision` are harmless to include.
    pub(crate) fn push(&mut self, previous: i64, revision: i64) {
        match self.0.last_mut() {
            Some(last) if *last.end() == previous => *last = *last.start()..=revision,
            _ => self.0.push(revision..=revision),
        }
    }

    pub fn first(&self) -> i64 {
        self.0.iter().map(|range| *range.start()).min().expect("there is a range")
    }

    pub fn last(&self) -> i64 {
        self.0.iter().map(|range| *range.end()).max().expect("there is a range")
    }

    pub fn contains(&self, revision: i64) -> bool {
        self.0.iter().any(|range| range.contains(&revision))
    }
}

impl FromStr for RevisionSet {
    type Err = RevisionSetError;

    fn from_str(text: &str) -> Result<RevisionSet, RevisionSetError> {
        if !text.contains("..") {
            return Err(RevisionSetError::OtherWord);
        }

        let number = |digits: &str| digits.parse::<i64>().map_err(|_| RevisionSetError::OtherWord);
        let mut ranges = Vec::new();
        for part in text.split(',') {
            let (first, last) = part.split_once("..").unwrap_or((part, part));
            ranges.push(number(first)?..=number(last)?);
        }

        if ranges.iter().any(|range| range.is_empty() || *range.start() < 1) {
            return Err(RevisionSetError::EmptyRange);
        }
        Ok(RevisionSet(ranges))
    }
}

impl fmt::Display for RevisionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges: Vec<String> = self.0.iter().map(|range| format!("{}..{}", range.start(), range.end())).collect();
        f.write_str(&ranges.join(","))
    }
}
