//! Decodes a transaction's list of operations, with a limit on its nesting and on the memory that its length reserves.
//!
//! The derived decoder recurses once for each level, and a level takes four bytes of a record. So a small record could
//! overflow any stack.

use std::cell::Cell;
use std::fmt;

use serde::de::{Deserializer, Error, SeqAccess, Visitor};

use crate::model::request::{Op, Txn};

/// The stated length of a list is trusted up to this many operations, because every level reserves its own.
const RESERVED_OPS_MAX: usize = 128;

thread_local! {
    /// The lists that this thread is decoding. A derived decoder cannot pass a number down.
    static OPEN_LISTS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Op>, D::Error> {
    if OPEN_LISTS.get() >= Txn::NESTING_MAX {
        return Err(Error::custom(format_args!("transactions are nested deeper than {}", Txn::NESTING_MAX)));
    }
    input.deserialize_seq(OpenList::new())
}

/// Counts as one level until it is dropped.
struct OpenList;

impl OpenList {
    fn new() -> OpenList {
        OPEN_LISTS.set(OPEN_LISTS.get() + 1);
        OpenList
    }
}

impl Drop for OpenList {
    fn drop(&mut self) {
        OPEN_LISTS.set(OPEN_LISTS.get() - 1);
    }
}

impl<'de> Visitor<'de> for OpenList {
    type Value = Vec<Op>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of operations")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<Op>, A::Error> {
        let mut ops = Vec::with_capacity(list.size_hint().unwrap_or(0).min(RESERVED_OPS_MAX));
        while let Some(op) = list.next_element()? {
            ops.push(op);
        }
        Ok(ops)
    }
}
