//! The bounds on reading and comparing a value. A few stored bytes can stand for a thousand times as many in memory.

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::protobuf::MAGIC;
use crate::{frame, json};

/// The bytes in memory of the parts of a tree, without their texts.
pub(crate) const ITEM_BYTES: usize = 64;
pub(crate) const MEMBER_BYTES: usize = 128;
pub(crate) const MAP_BYTES: usize = 640;

/// The largest tree of one value. A larger value is shown as text, in outline, or as length and hash.
const TREE_BYTES_MAX: usize = 32 << 20;
/// The changed fields of one comparison. Further fields are counted.
pub(crate) const CHANGES_BYTES_MAX: usize = 4 << 20;
/// The lines of two texts that are compared. Longer texts are shown as length and hash.
pub(crate) const DIFF_LINES_MAX: usize = 100_000;
/// The indentation of one document. A document that needs more is printed on one line.
const INDENTATION_BYTES_MAX: usize = 8 << 20;

/// The bytes that one task may still allocate.
pub(crate) struct Allowance {
    pub(crate) left: usize,
    pub(crate) was_exceeded: bool,
}

impl Allowance {
    pub(crate) fn new(bytes: usize) -> Allowance {
        Allowance { left: bytes, was_exceeded: false }
    }

    pub(crate) fn for_tree(stored: &[u8]) -> Allowance {
        Allowance::new(allowed_tree_bytes(stored.len()))
    }

    /// Subtracts `bytes` from the allowance. If less is left, returns `None` and subtracts nothing.
    pub(crate) fn spend(&mut self, bytes: usize) -> Option<()> {
        self.was_exceeded |= bytes > self.left;
        self.left = self.left.checked_sub(bytes)?;
        Some(())
    }
}

fn allowed_tree_bytes(len: usize) -> usize {
    len.saturating_mul(160).saturating_add(64 << 10).min(TREE_BYTES_MAX)
}

/// A generous estimate of the bytes that it takes to read a value and to print it, or its half of a comparison.
pub fn memory_needed(stored: &[u8]) -> usize {
    let framed_len = frame::content_len(stored);
    let len = framed_len.unwrap_or(stored.len());
    let allowed = allowed_tree_bytes(len);
    let is_encoded = framed_len.is_some() || stored.starts_with(MAGIC);
    let tree = if is_encoded { allowed } else { json::tree_bytes(stored).min(allowed) };
    let lines = len.saturating_mul(64).min(2 * INDENTATION_BYTES_MAX);
    len.saturating_mul(16).saturating_add(tree + lines)
}

/// The bytes in memory of a tree, without its strings.
pub(crate) fn tree_bytes(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(|item| ITEM_BYTES + tree_bytes(item)).sum(),
        Value::Object(fields) if !fields.is_empty() => {
            MAP_BYTES + fields.values().map(|field| MEMBER_BYTES + tree_bytes(field)).sum::<usize>()
        }
        _ => 0,
    }
}

pub(crate) fn can_be_indented(value: &Value) -> bool {
    indentation_bytes(value, 0) <= INDENTATION_BYTES_MAX
}

fn indentation_bytes(value: &Value, depth: usize) -> usize {
    let inner = |value| indentation_bytes(value, depth + 1);
    match value {
        Value::Array(items) => 4 * depth + items.iter().map(inner).sum::<usize>(),
        Value::Object(fields) => 4 * depth + fields.values().map(inner).sum::<usize>(),
        Value::String(text) => 2 * depth * text.split('\n').count(),
        _ => 2 * depth,
    }
}

/// What stands for bytes that are not shown: `(3 bytes, sha256 ba78…)`.
pub fn length_and_hash(bytes: impl AsRef<[u8]>) -> String {
    let mut summary = BytesSummary::default();
    summary.add(bytes.as_ref());
    format!("({})", summary.text())
}

/// The length and the hash of bytes that come in parts.
#[derive(Default)]
pub(crate) struct BytesSummary {
    pub(crate) len: usize,
    hash: Sha256,
}

impl BytesSummary {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.len += bytes.len();
        self.hash.update(bytes);
    }

    pub(crate) fn text(self) -> String {
        let hash = hex::encode(self.hash.finalize());
        format!("{} bytes, sha256 {hash}", self.len)
    }
}
