//! Rows of `changes` whose value is encoded: compressed, or a delta from the key's next version.

use super::{
    CHECKSUM_BYTES, COMPRESSED, ChangeValue, DELTA, SMALL_ROW_BYTES, is_chunk, push_head, push_varint, read_change_row,
    sealed,
};
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::{Revision, RevisionPair};

/// What the first row of an encoded value says about it. `codec` has the format of the steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Encoding {
    /// The version that a delta copies from; `None` for a compressed value.
    pub(crate) next: Option<RevisionPair>,
    /// The length and the CRC-32 of the decoded value.
    pub(crate) len: u64,
    pub(crate) checksum: u32,
    /// The length of the steps, in all chunks together.
    pub(crate) steps_len: u64,
}

impl Encoding {
    pub(super) fn read(kind: u8, fields: &mut Fields<'_>) -> Result<Encoding, Error> {
        let next = if kind == DELTA {
            Some(RevisionPair { main: Revision(fields.varint()?.cast_signed()), sub: fields.varint()?.cast_signed() })
        } else {
            None
        };
        Ok(Encoding { next, len: fields.varint()?, checksum: fields.u32()?, steps_len: fields.varint()? })
    }

    /// The first row of the value, with the first chunk of its steps.
    pub(crate) fn row(&self, key: &[u8], user_key: &[u8], chunk: &[u8]) -> Vec<u8> {
        sealed(key, SMALL_ROW_BYTES + user_key.len() + chunk.len(), |out| {
            self.push_head(out, user_key);
            out.extend_from_slice(chunk);
        })
    }

    /// The length of that row without the chunk.
    pub(crate) fn head_len(&self, user_key: &[u8]) -> usize {
        let mut head = Vec::with_capacity(SMALL_ROW_BYTES + user_key.len());
        self.push_head(&mut head, user_key);
        CHECKSUM_BYTES + head.len()
    }

    fn push_head(&self, out: &mut Vec<u8>, user_key: &[u8]) {
        push_head(out, if self.next.is_some() { DELTA } else { COMPRESSED }, user_key);
        if let Some(next) = self.next {
            push_varint(out, next.main.0.cast_unsigned());
            push_varint(out, next.sub.cast_unsigned());
        }
        push_varint(out, self.len);
        out.extend(self.checksum.to_be_bytes());
        push_varint(out, self.steps_len);
    }
}

/// The encoding that an intact row of `changes` announces. Cheap for other rows.
pub(crate) fn encoding(key: &[u8], row: &[u8]) -> Option<Encoding> {
    if is_chunk(key) || !matches!(row.get(CHECKSUM_BYTES), Some(&(COMPRESSED | DELTA))) {
        return None;
    }
    if let ChangeValue::Encoded { encoding, .. } = read_change_row(key, row).ok()?.value {
        Some(encoding)
    } else {
        None
    }
}
