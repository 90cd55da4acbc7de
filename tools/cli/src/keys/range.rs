//! The keys that a command works on, chosen as in etcdctl.

use bytes::Bytes;
use clap::Args;
use rpc_wire::pb::etcdserverpb::RangeRequest;
use storage::{Key, KeyRange, RangeEnd};

/// As a key, the first one; as an end, no end.
const ZERO: Bytes = Bytes::from_static(&[0]);

#[derive(Args)]
pub(super) struct RangeArgs {
    /// The key, or the first key of a range
    pub(super) key: String,
    /// The end of the range, not included
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    pub(super) range_end: Option<String>,
    /// All keys that begin with KEY
    #[arg(long)]
    pub(super) prefix: bool,
    /// All keys from KEY on
    #[arg(long, conflicts_with = "prefix")]
    pub(super) from_key: bool,
}

/// A range as the API spells it: an empty `end` means one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WireRange {
    pub(super) key: Bytes,
    pub(super) end: Bytes,
}

impl WireRange {
    pub(super) const ALL: WireRange = WireRange { key: ZERO, end: ZERO };

    pub(super) fn of(args: &RangeArgs) -> WireRange {
        let key = Bytes::from(args.key.clone());

        if args.prefix {
            WireRange::prefix(key)
        } else if args.from_key {
            WireRange { key: if key.is_empty() { ZERO } else { key }, end: ZERO }
        } else {
            WireRange { key, end: args.range_end.clone().unwrap_or_default().into() }
        }
    }

    pub(super) fn prefix(prefix: Bytes) -> WireRange {
        match Key::new(prefix.clone()).map(|prefix| KeyRange::prefix(prefix).end) {
            Ok(RangeEnd::Before(end)) => WireRange { key: prefix, end },
            Ok(_) => WireRange { key: prefix, end: ZERO },
            Err(_) => WireRange::ALL,
        }
    }

    pub(super) fn request(&self) -> RangeRequest {
        RangeRequest { key: self.key.clone(), range_end: self.end.clone(), ..RangeRequest::default() }
    }
}

/// The key that follows `key` directly.
pub(super) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
