//! Encodes ranges directly, without building a message, for replies that are sent in chunks.

use prost::Message;
use prost::encoding::{WireType, encoded_len_varint, key_len};
use storage::{Entry, Error, Keyspace, Listing};

use crate::pb::etcdserverpb as pb;

/// The protobuf tags of `RangeResponse.kvs`, the fields of `KeyValue`, `RangeStreamResponse.range_response`,
/// `TxnResponse.responses` and `ResponseOp.response_range`.
const KVS: u32 = 2;
const KEY: u32 = 1;
const CREATE_REVISION: u32 = 2;
const MOD_REVISION: u32 = 3;
const VERSION: u32 = 4;
const VALUE: u32 = 5;
const LEASE: u32 = 6;
const RANGE_RESPONSE: u32 = 1;
const RESPONSES: u32 = 3;
const RESPONSE_RANGE: u32 = 1;

/// The space for the head of an entry and for the fields that follow the last one.
pub const FRAMING_BYTES: usize = 96;

/// The bytes of keys and values that are read at once. They are encoded while they are still in the processor's cache.
const STEP_BYTES: usize = 64 << 10;

/// The encoded length of the keys and values of a listing that are not taken yet.
pub fn entries_len(listing: &Listing) -> usize {
    listing.entries().map(|entry| listed_len(&entry)).sum()
}

/// The encoded length of one key and its value within a range reply.
pub fn listed_len(entry: &Entry<'_>) -> usize {
    nested_len(KVS, entry_len(entry))
}

/// Takes about `max_bytes` of a listing, at least one entry, and appends the encoding to `out`.
pub fn take_entries(
    keyspace: &Keyspace,
    listing: &mut Listing,
    max_bytes: usize,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let mut left = max_bytes;
    loop {
        listing.take(keyspace, left.min(STEP_BYTES), &mut |entry, chunks| {
            left = left.saturating_sub(entry.key.len() + entry.value_len);
            push_entry(&entry, chunks, out);
        })?;
        if listing.entries().next().is_none_or(|next| next.key.len() + next.value_len > left) {
            return Ok(());
        }
    }
}

/// The bytes of a range reply before its keys: the header.
pub fn range_head(header: Option<pb::ResponseHeader>) -> Vec<u8> {
    pb::RangeResponse { header, ..pb::RangeResponse::default() }.encode_to_vec()
}

/// The bytes of a range reply after its keys.
pub fn range_tail(more: bool, count: i64) -> Vec<u8> {
    pb::RangeResponse { more, count, ..pb::RangeResponse::default() }.encode_to_vec()
}

/// The prefix of a range reply of `len` bytes within a `RangeStreamResponse`.
pub fn chunk_head(len: usize) -> Vec<u8> {
    let mut out = Vec::new();
    push_nested(RANGE_RESPONSE, len, &mut out);
    out
}

/// The bytes of a transaction reply before its ranges.
pub fn txn_head(header: Option<pb::ResponseHeader>, succeeded: bool) -> Vec<u8> {
    pb::TxnResponse { header, succeeded, responses: Vec::new() }.encode_to_vec()
}

/// The prefix of a range reply of `len` bytes within a transaction reply.
pub fn op_head(len: usize) -> Vec<u8> {
    let mut out = Vec::new();
    push_nested(RESPONSES, nested_len(RESPONSE_RANGE, len), &mut out);
    push_nested(RESPONSE_RANGE, len, &mut out);
    out
}

fn push_nested(tag: u32, len: usize, out: &mut Vec<u8>) {
    push_field(tag, WireType::LengthDelimited, len as u64, out);
}

/// Appends a tag below 16 and a number. Unlike prost's `encode_varint`, this is inlined.
fn push_field(tag: u32, wire_type: WireType, mut number: u64, out: &mut Vec<u8>) {
    out.push((tag << 3 | wire_type as u32).to_le_bytes()[0]);
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

fn nested_len(tag: u32, len: usize) -> usize {
    key_len(tag) + encoded_len_varint(len as u64) + len
}

/// The numeric fields of a key with their tags, in encoding order. The value is encoded between the last two.
fn numbers(entry: &Entry<'_>) -> [(u32, i64); 4] {
    let Entry { create_revision, mod_revision, version, lease, .. } = *entry;
    [(CREATE_REVISION, create_revision), (MOD_REVISION, mod_revision), (VERSION, version), (LEASE, lease)]
}

/// The length of a key's message. Fields with default values are omitted.
fn entry_len(entry: &Entry<'_>) -> usize {
    let bytes = [(KEY, entry.key.len()), (VALUE, entry.value_len)];
    let bytes = bytes.into_iter().filter(|(_, len)| *len > 0).map(|(tag, len)| nested_len(tag, len));
    let number = |(tag, number): (u32, i64)| key_len(tag) + encoded_len_varint(number.cast_unsigned());
    let numbers = numbers(entry).into_iter().filter(|(_, number)| *number != 0).map(number);
    bytes.sum::<usize>() + numbers.sum::<usize>()
}

fn push_entry(entry: &Entry<'_>, value: &[&[u8]], out: &mut Vec<u8>) {
    let len = entry_len(entry);
    if out.capacity() - out.len() < len + FRAMING_BYTES {
        // Doubling would leave memory that an unsent chunk holds and no budget counts.
        out.reserve_exact((len + FRAMING_BYTES).max(out.len() / 8));
    }
    push_nested(KVS, len, out);
    push_bytes(KEY, &[entry.key], out);
    for (tag, number) in numbers(entry) {
        if tag == LEASE {
            push_bytes(VALUE, value, out);
        }
        if number != 0 {
            push_field(tag, WireType::Varint, number.cast_unsigned(), out);
        }
    }
}

fn push_bytes(tag: u32, chunks: &[&[u8]], out: &mut Vec<u8>) {
    let len = chunks.iter().map(|chunk| chunk.len()).sum();
    if len > 0 {
        push_nested(tag, len, out);
        chunks.iter().for_each(|chunk| out.extend_from_slice(chunk));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    use crate::pb::mvccpb;

    /// Encodes a key both ways; a message of it and the length announced must be equal.
    fn check(key: &'static [u8], numbers: [i64; 4], value: &'static [u8]) {
        let key = Bytes::from_static(key);
        let [create_revision, mod_revision, version, lease] = numbers;
        let entry = Entry { key: &key, create_revision, mod_revision, version, lease, value_len: value.len() };
        let mut out = range_head(None);
        let (first, second) = value.split_at(value.len() / 3);
        push_entry(&entry, &[first, second], &mut out);
        assert_eq!(out.len(), nested_len(KVS, entry_len(&entry)));
        out.extend(range_tail(true, 7));
        let value = Bytes::from_static(value);
        let kv = mvccpb::KeyValue { key: key.clone(), create_revision, mod_revision, version, value, lease };
        let message = pb::RangeResponse { header: None, kvs: vec![kv], more: true, count: 7 };
        assert_eq!(out, message.encode_to_vec(), "{message:?}");
        let chunk = pb::RangeStreamResponse { range_response: Some(message.clone()) };
        assert_eq!([chunk_head(out.len()), out.clone()].concat(), chunk.encode_to_vec());
        let header = Some(pb::ResponseHeader { revision: 9, ..pb::ResponseHeader::default() });
        let op = pb::ResponseOp { response: Some(pb::response_op::Response::ResponseRange(message)) };
        let txn = pb::TxnResponse { header, succeeded: true, responses: vec![op] };
        assert_eq!([txn_head(header, true), op_head(out.len()), out].concat(), txn.encode_to_vec());
    }

    #[test]
    fn a_key_is_encoded_as_its_message_is() {
        check(b"k", [1, 2, 3, 4], b"value");
        check(b"k", [1, 2, 3, 0], b"");
        check(b"k", [127, 128, 16_383, -1], &[7; 127]);
        check(&[0; 128], [i64::MAX, i64::MIN, 1, 1 << 40], &[7; 128]);
        check(b"", [0, 0, 0, 0], &[0; 20_000]);
    }

    #[test]
    fn a_head_is_what_the_message_begins_with() {
        let header = Some(pb::ResponseHeader { cluster_id: 1, member_id: 2, revision: 300, raft_term: 4 });
        let message = pb::RangeResponse { header, kvs: Vec::new(), more: false, count: 0 };
        assert_eq!(range_head(header), message.encode_to_vec());
    }
}
