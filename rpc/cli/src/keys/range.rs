//! The keys that a command works on, chosen as in etcdctl.

use bytes::Bytes;
use clap::{Arg, ArgMatches};
use rpc_wire::pb::etcdserverpb::RangeRequest;

use super::switch;

/// As a key, the first one; as an end, no end.
const ZERO: Bytes = Bytes::from_static(&[0]);

pub(super) fn arguments() -> [Arg; 4] {
    [
        Arg::new("KEY").required(true).help("The key, or the first key of a range"),
        Arg::new("RANGE_END").help("The end of the range, not included").conflicts_with_all(["prefix", "from-key"]),
        switch("prefix", "All keys that begin with KEY"),
        switch("from-key", "All keys from KEY on").conflicts_with("prefix"),
    ]
}

/// A range as the API spells it: an empty `end` means one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WireRange {
    pub(super) key: Bytes,
    pub(super) end: Bytes,
}

impl WireRange {
    pub(super) fn of(matches: &ArgMatches) -> WireRange {
        let bytes = |name| Bytes::from(matches.get_one::<String>(name).cloned().unwrap_or_default());
        let key = bytes("KEY");

        let end = if matches.get_flag("prefix") {
            prefix_end(&key)
        } else if matches.get_flag("from-key") {
            ZERO
        } else {
            return WireRange { key, end: bytes("RANGE_END") };
        };
        WireRange { key: if key.is_empty() { ZERO } else { key }, end }
    }

    pub(super) fn request(&self) -> RangeRequest {
        RangeRequest { key: self.key.clone(), range_end: self.end.clone(), ..RangeRequest::default() }
    }
}

/// The key that follows `key` directly.
pub(super) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The first key above all that begin with `prefix`.
fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return end.into();
        }
    }
    ZERO
}
