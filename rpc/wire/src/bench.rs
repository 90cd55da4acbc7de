//! Exposes the reply encoders to this crate's microbenchmark.

use bytes::Bytes;
use storage::{Error, Event, Keyspace, RangeRequest};

use crate::convert;

/// An event's bytes, as all watches that get it share them.
pub fn event(event: &Event) -> Bytes {
    convert::event(event)
}

/// Appends the encoded keys and values of a range to `out`. Errors: as `list`.
pub fn range(keyspace: &Keyspace, request: &RangeRequest, out: &mut Vec<u8>) -> Result<(), Error> {
    let mut listing = keyspace.server().list(request)?;
    out.reserve(convert::entries_len(&listing));
    while listing.entries().len() > 0 {
        convert::take_entries(keyspace, &mut listing, usize::MAX, out)?;
    }
    Ok(())
}
