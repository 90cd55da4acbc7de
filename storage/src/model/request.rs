//! Requests to a keyspace: keys, ranges, puts, deletions and transactions.
//!
//! They mirror etcd's messages, with enums for its flags and special values. Writes are serialized into the WAL, so the
//! order of fields and variants is part of the stored format.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::error::Error;
use crate::model::operation_list;
use crate::model::types::LeaseId;

/// A key: one byte or more.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(Bytes);

impl Key {
    /// A key from its bytes. Errors: `KeyNotProvided` if there are none.
    pub fn new(bytes: impl Into<Bytes>) -> Result<Key, Error> {
        let bytes = bytes.into();
        if bytes.is_empty() { Err(Error::KeyNotProvided) } else { Ok(Key(bytes)) }
    }

    /// The key's bytes.
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }
}

/// Where a range ends.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RangeEnd {
    /// The range is the start key alone.
    SingleKey,
    /// The range ends before this key. It is empty if this key is at or below its start.
    Before(Bytes),
    /// No end: every key from the start on.
    Open,
}

/// A set of keys: one, an interval, or everything from a key on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    pub start: Key,
    /// Where it ends.
    pub end: RangeEnd,
}

impl KeyRange {
    /// One key.
    pub fn single(key: Key) -> KeyRange {
        KeyRange { start: key, end: RangeEnd::SingleKey }
    }

    /// A range from etcd's `key` and `range_end`. An empty `end` means a single key. A single zero byte means no end.
    pub fn from_wire(start: Key, end: Bytes) -> KeyRange {
        let end = match end.as_ref() {
            [] => RangeEnd::SingleKey,
            [0] => RangeEnd::Open,
            _ => RangeEnd::Before(end),
        };
        KeyRange { start, end }
    }

    /// Every key that starts with `prefix`.
    pub fn prefix(prefix: Key) -> KeyRange {
        let mut end = prefix.bytes().to_vec();
        while let Some(last) = end.pop() {
            if last < 0xff {
                end.push(last + 1);
                return KeyRange { start: prefix, end: RangeEnd::Before(end.into()) };
            }
        }
        KeyRange { start: prefix, end: RangeEnd::Open }
    }

    /// All keys. The range starts at the smallest key, a single zero byte.
    pub fn all() -> KeyRange {
        KeyRange { start: Key(Bytes::from_static(&[0])), end: RangeEnd::Open }
    }

    /// True if `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        let start = self.start.bytes().as_ref();
        match &self.end {
            RangeEnd::SingleKey => key == start,
            RangeEnd::Before(end) => key >= start && key < end.as_ref(),
            RangeEnd::Open => key >= start,
        }
    }

    /// The lowest key above the range; `None` if it has no end.
    pub(crate) fn exclusive_end(&self) -> Option<Bytes> {
        match &self.end {
            RangeEnd::SingleKey => Some([self.start.bytes().as_ref(), &[0]].concat().into()),
            RangeEnd::Before(end) => Some(end.clone()),
            RangeEnd::Open => None,
        }
    }

    /// True if no key can be in the range.
    pub fn is_empty(&self) -> bool {
        matches!(&self.end, RangeEnd::Before(end) if end <= self.start.bytes())
    }
}

/// The revision to read at.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum At {
    /// The current revision.
    #[default]
    Latest,
    /// This revision. 0 and below read the current revision, but fail like any other if they are below the compacted
    /// one.
    Revision(i64),
}

/// How results are ordered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortOrder {
    /// No order was requested. The limit is applied in key order, and the remaining keys are then sorted ascending.
    #[default]
    None,
    /// Ascending.
    Ascend,
    /// Descending.
    Descend,
}

/// The field that results are ordered by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value.
    Value,
}

/// The fields of a key that are returned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// Keys and values.
    #[default]
    Full,
    /// Keys with their revisions, version and lease, without values.
    KeysOnly,
    /// The count alone.
    CountOnly,
}

/// Inclusive bounds on revisions; 0 means no bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filters {
    /// Lowest mod revision.
    pub min_mod_revision: i64,
    /// Highest mod revision.
    pub max_mod_revision: i64,
    /// Lowest create revision.
    pub min_create_revision: i64,
    /// Highest create revision.
    pub max_create_revision: i64,
}

/// A read of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeRequest {
    /// The keys.
    pub range: KeyRange,
    /// The revision to read at.
    pub at: At,
    /// The most keys to return; 0 or less means all.
    pub limit: i64,
    /// The order.
    pub order: SortOrder,
    /// The field to order by.
    pub target: SortTarget,
    /// Bounds on revisions.
    pub filters: Filters,
    /// Keys with values, keys, or the count.
    pub content: Content,
}

impl RangeRequest {
    /// All of a range, as it is now.
    pub fn new(range: KeyRange) -> RangeRequest {
        RangeRequest {
            range,
            at: At::Latest,
            limit: 0,
            order: SortOrder::None,
            target: SortTarget::Key,
            filters: Filters::default(),
            content: Content::Full,
        }
    }

    /// True if the reply's count may include keys that the reply does not return. Counting them is extra work.
    pub(crate) fn counts_unread_keys(&self) -> bool {
        self.limit > 0 || self.content == Content::CountOnly
    }
}

/// The value of the key after a put.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutValue {
    /// This value.
    Set(Bytes),
    /// The key's current value (`ignore_value`). The key must exist.
    Keep,
}

/// The lease of the key after a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutLease {
    /// No lease. The key is detached from the lease that it had.
    Detach,
    /// This lease, which must exist.
    Attach(LeaseId),
    /// The key's current lease (`ignore_lease`). The key must exist.
    Keep,
}

/// A write of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    /// The key.
    pub key: Key,
    /// Its value.
    pub value: PutValue,
    /// Its lease.
    pub lease: PutLease,
    /// Return the previous version of the key.
    pub prev_kv: bool,
}

/// A deletion of every key in a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRange {
    /// The keys.
    pub range: KeyRange,
    /// Return the deleted keys.
    pub prev_kv: bool,
}

/// The field that a condition compares, and the value to compare it with. A missing key has 0 in every field and no
/// value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareTarget {
    /// The version.
    Version(i64),
    /// The create revision.
    Create(i64),
    /// The mod revision.
    Mod(i64),
    /// The value. Never true for a missing key.
    Value(Bytes),
    /// The lease id.
    Lease(i64),
    /// A target that this release does not know. As in etcd, both sides count as equal.
    Unknown,
}

/// The required relation between the key's field and the given value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareResult {
    /// Equal.
    Equal,
    /// Greater.
    Greater,
    /// Less.
    Less,
    /// Not equal.
    NotEqual,
    /// A relation that this release does not know. As in etcd, it is always true.
    Unknown,
}

/// A condition on every key of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The keys.
    pub range: KeyRange,
    /// The relation.
    pub result: CompareResult,
    /// The field and the value to compare it with.
    pub target: CompareTarget,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// A read.
    Range(RangeRequest),
    /// A write.
    Put(Put),
    /// A deletion.
    DeleteRange(DeleteRange),
    /// A nested transaction.
    Txn(Txn),
}

/// Runs the success list if all conditions are true, otherwise the failure list. Atomic, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Txn {
    /// The conditions. An empty list is true.
    pub compares: Vec<Compare>,
    /// Operations if all conditions are true.
    #[serde(deserialize_with = "operation_list::deserialize")]
    pub success: Vec<Op>,
    /// Operations if any condition is false.
    #[serde(deserialize_with = "operation_list::deserialize")]
    pub failure: Vec<Op>,
}

/// The longest TTL, in seconds: about 285 years.
pub const LEASE_TTL_MAX_SECONDS: i64 = 9_000_000_000;

/// The kind of an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AlarmKind {
    /// The quota or the disk is full.
    NoSpace,
    /// Stored data is corrupt.
    Corrupt,
}

impl Txn {
    /// The deepest nesting of transactions, counting the outermost. It bounds the stack that applying one needs.
    pub const NESTING_MAX: usize = 512;

    /// Errors: `TooManyOps` if transactions are nested deeper than `NESTING_MAX`.
    pub(crate) fn check_nesting(&self) -> Result<(), Error> {
        // No recursion: deep nesting must not overflow the stack.
        let mut open = vec![(self, 1)];
        while let Some((txn, depth)) = open.pop() {
            if depth > Txn::NESTING_MAX {
                return Err(Error::TooManyOps { found: depth, limit: Txn::NESTING_MAX });
            }
            let ops = txn.success.iter().chain(&txn.failure);
            open.extend(ops.filter_map(|op| if let Op::Txn(txn) = op { Some((txn, depth + 1)) } else { None }));
        }
        Ok(())
    }

    /// This transaction and all that are nested in either branch.
    pub(crate) fn with_nested(&self) -> impl Iterator<Item = &Txn> {
        let mut first = Some(self);
        let mut open = Vec::new();
        std::iter::from_fn(move || {
            let txn = first.take().or_else(|| open.pop())?;
            let ops = txn.success.iter().chain(&txn.failure);
            open.extend(ops.filter_map(|op| if let Op::Txn(nested) = op { Some(nested) } else { None }));
            Some(txn)
        })
    }

    /// True if both branches contain only ranges. Such a transaction is not written to the WAL.
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| matches!(op, Op::Range(_)))
    }

    /// True if either branch contains a put, at any depth.
    pub fn puts_anything(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Put(_) => true,
            Op::Txn(txn) => txn.puts_anything(),
            Op::Range(_) | Op::DeleteRange(_) => false,
        })
    }
}
