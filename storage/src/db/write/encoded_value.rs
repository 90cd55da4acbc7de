//! Encodes a value, if that saves enough to pay for decoding it.

use crate::db::codec::{self, Context};
use crate::db::schema::layout::{self, Encoding};
use crate::memtable::MemtableData;
use crate::model::change::{Change, ChangeKind};
use crate::model::types::RevisionPair;

/// An encoding must save this share of the bytes that it replaces, beside its longer head.
const SAVED_SHARE: usize = 8;
const HEAD_BYTES: usize = 16;

/// A value as steps, for `change_rows::push_encoded`.
#[derive(Debug)]
pub(crate) struct EncodedValue {
    pub(crate) encoding: Encoding,
    pub(crate) steps: Vec<u8>,
}

/// The values of a memtable, compressed before its flush: one entry per change, in order.
#[derive(Debug, Default)]
pub(crate) struct CompressedValues(Vec<(RevisionPair, Option<EncodedValue>)>);

impl CompressedValues {
    /// Compresses the value of the next change.
    pub(crate) fn push(&mut self, change: &Change) {
        let mut value = EncodedValue::of_change(change);
        if let Some(value) = &mut value {
            // The steps have capacity for the whole value, and all of them wait for the flush.
            value.steps.shrink_to_fit();
        }
        self.0.push((change.at, value));
    }

    pub(super) fn into_values(self, memtable: &MemtableData) -> impl Iterator<Item = Option<EncodedValue>> + use<> {
        let revision_pairs = self.0.iter().map(|(at, _)| *at);
        assert!(
            revision_pairs.eq(memtable.changes.iter().map(|change| change.at)),
            "the values are those of another memtable"
        );
        self.0.into_iter().map(|(_, value)| value)
    }
}

impl EncodedValue {
    /// As `compressed`; `None` for a deletion too.
    pub(super) fn of_change(change: &Change) -> Option<EncodedValue> {
        match &change.kind {
            ChangeKind::Put { value, .. } => EncodedValue::compressed(value),
            ChangeKind::Tombstone => None,
        }
    }

    /// `None` for a value that lies in `index`, or shrinks too little.
    pub(crate) fn compressed(value: &[u8]) -> Option<EncodedValue> {
        if value.len() <= layout::INLINE_MAX_BYTES {
            return None;
        }
        EncodedValue::new(value, Context::dictionary(), None, value.len())
    }

    /// The delta from the version at `next`, for a value that takes `stored_len` bytes now.
    pub(crate) fn delta(
        value: &[u8],
        stored_len: usize,
        next: RevisionPair,
        next_value: &[u8],
    ) -> Option<EncodedValue> {
        EncodedValue::new(value, &Context::of_version(next_value), Some(next), stored_len)
    }

    fn new(value: &[u8], context: &Context<'_>, next: Option<RevisionPair>, replaced: usize) -> Option<EncodedValue> {
        let steps = codec::encode(value, context, (replaced - replaced / SAVED_SHARE).checked_sub(HEAD_BYTES)?)?;
        debug_assert!(codec::decode(&steps, context.bytes(), value.len()).is_some_and(|decoded| decoded == value));
        let checksum = crc32fast::hash(value);
        let encoding = Encoding { next, len: value.len() as u64, checksum, steps_len: steps.len() as u64 };
        Some(EncodedValue { encoding, steps })
    }
}
