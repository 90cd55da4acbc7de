//! Removes the `ownerReferences` of a stored object.

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use serde_json::Value;

/// The first bytes of an object in protobuf.
const MAGIC: &[u8] = b"k8s\0";
/// The numbers of the fields that lead there: the object in its envelope, its metadata, and their `ownerReferences`.
const PATH: [u32; 3] = [2, 1, 13];

/// `None` if the object cannot be read.
pub(super) fn without_owners(stored: &[u8]) -> Option<Vec<u8>> {
    if let Some(envelope) = stored.strip_prefix(MAGIC) {
        return Some([MAGIC, &without_field(envelope, &PATH)?].concat());
    }
    let mut object: Value = serde_json::from_slice(stored).ok()?;
    object.get_mut("metadata")?.as_object_mut()?.remove("ownerReferences");
    Some(format!("{object}\n").into_bytes())
}

fn without_field(mut message: &[u8], path: &[u32]) -> Option<Vec<u8>> {
    let (wanted, inner_path) = path.split_first()?;
    let mut kept = Vec::new();
    while !message.is_empty() {
        let start = message;
        let (number, kind) = decode_key(&mut message).ok()?;
        let varint = decode_varint(&mut message).ok()?;
        // Envelopes, kinds and metadata have no other wire types.
        let content = match kind {
            WireType::Varint => &[][..],
            WireType::LengthDelimited => message.split_off(..usize::try_from(varint).ok()?)?,
            _ => return None,
        };
        if number != *wanted {
            kept.extend_from_slice(start.get(..start.len() - message.len())?);
        } else if !inner_path.is_empty() {
            let inner = without_field(content, inner_path)?;
            encode_key(number, WireType::LengthDelimited, &mut kept);
            encode_varint(inner.len() as u64, &mut kept);
            kept.extend(inner);
        }
    }
    Some(kept)
}
