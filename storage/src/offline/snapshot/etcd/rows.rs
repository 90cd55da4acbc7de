//! The bytes of each entry of etcd's file, written and read.
//!
//! ```text
//! bucket     key                                 value; braces are protobuf, with fields from 1
//! key        main i64 · "_" · sub i64 · ["t"]    { key, create, mod, version, value, lease }; "t" is a deletion: { key }
//! lease      id i64                              { id, TTL, seconds left at a checkpoint }
//! alarm      { member, 1 NOSPACE | 2 CORRUPT }   nothing
//! auth       authEnabled; authRevision           u8; u64
//! authUsers  name                                { name, hash, roles, { no password } }
//! authRoles  name                                { name, permissions { kind, key, end } }
//! members    id in hexadecimal                   JSON
//! meta       finishedCompactRev, scheduledCompactRev: as a key of `key`; consistent_index, term: u64
//! sternpost  "l" · lease i64                     seconds left i64
//!            "m" · wall clock in ms u64          the revision reached by then i64
//!            "s"                                 u64 each: format 3, cluster, member, wall clock in ms, keys
//! ```
//!
//! Numbers of fixed width are big-endian. etcd ignores the bucket `sternpost`, and keeps it.

use bytes::Bytes;

use super::protobuf::{FieldValue, StoredMessage, each_field, push_bytes, push_item, push_number};
use crate::model::access::{Access, PasswordHash, Permission, Role, User};
use crate::model::change_ref::{ChangeRef, PutRef};
use crate::model::reply::Alarm;
use crate::model::request::AlarmKind;
use crate::model::types::{LeaseId, MemberId, Revision, RevisionPair};
use crate::offline::import::ImportedLease;

/// The format of the bucket `sternpost`. Formats 1 and 2 are files of blocks.
pub(super) const FORMAT: u64 = 3;
pub(super) const LEASE_LEFT: u8 = b'l';
pub(super) const MARK: u8 = b'm';
pub(super) const SUMMARY: u8 = b's';

/// The length of a revision key: main revision, separator, sub-revision.
pub(super) const REVISION_KEY_LEN: usize = 17;
const BETWEEN: u8 = b'_';
const TOMBSTONE: u8 = b't';

/// A key and its value.
pub(super) type BucketRow = (Vec<u8>, Vec<u8>);

pub(in crate::offline::snapshot) fn revision_key(at: RevisionPair, deletes: bool) -> Vec<u8> {
    let mut key = Vec::new();
    push_revision_key(&mut key, at, deletes);
    key
}

pub(super) fn push_revision_key(out: &mut Vec<u8>, at: RevisionPair, deletes: bool) {
    out.extend_from_slice(&at.main.0.to_be_bytes());
    out.push(BETWEEN);
    out.extend_from_slice(&at.sub.to_be_bytes());
    if deletes {
        out.push(TOMBSTONE);
    }
}

pub(super) fn read_revision_key(bytes: &[u8]) -> Result<RevisionPair, String> {
    let number = |at: usize| bytes.get(at..at + 8).and_then(|part| part.try_into().ok()).map(i64::from_be_bytes);
    match (number(0), bytes.get(8), number(9)) {
        (Some(main), Some(&BETWEEN), Some(sub)) if bytes.len() == REVISION_KEY_LEN && main >= 0 && sub >= 0 => {
            Ok(RevisionPair { main: Revision(main), sub })
        }
        _ => Err(format!("{} bytes that are no revision", bytes.len())),
    }
}

/// Reads exactly `N` numbers.
pub(super) fn read_numbers<const N: usize>(bytes: &[u8]) -> Result<[u64; N], String> {
    let (numbers, rest) = bytes.as_chunks();
    let numbers = <[[u8; 8]; N]>::try_from(numbers).ok().filter(|_| rest.is_empty());
    numbers
        .map(|numbers| numbers.map(u64::from_be_bytes))
        .ok_or_else(|| format!("{} bytes for {N} numbers", bytes.len()))
}

/// The most bytes of a change up to `revision`, besides the user's key and value.
pub(super) fn change_overhead_max(revision: Revision) -> u64 {
    let revision_len = u64::from(revision.0.max(1).ilog2() / 7 + 1);
    // Six tags, two lengths, two revisions, the version, the lease.
    REVISION_KEY_LEN as u64 + 6 + 2 * 4 + 2 * revision_len + 9 + 10
}

pub(super) fn push_change(out: &mut Vec<u8>, change: ChangeRef<'_>) {
    push_bytes(out, 1, change.key);
    if let Some(PutRef { create, version, lease, value }) = change.put {
        push_number(out, 2, create.0);
        push_number(out, 3, change.at.main.0);
        push_number(out, 4, version);
        push_bytes(out, 5, value);
        push_number(out, 6, lease);
    }
}

/// Appends the key and the value of a change in the bucket `key`.
pub(in crate::offline::snapshot) fn push_record(out: &mut Vec<u8>, change: ChangeRef<'_>) {
    push_revision_key(out, change.at, change.put.is_none());
    push_change(out, change);
}

/// An entry of the bucket `key`.
#[derive(Debug)]
pub(super) enum KeyRecord<'a> {
    Change(ChangeRef<'a>),
    /// An entry without a value only says that a restore raised the revision. Ours is a deletion, and etcdutl's is not.
    Reached {
        revision: Revision,
        is_deletion: bool,
    },
}

pub(super) fn read_record<'a>(key: &[u8], value: &'a [u8]) -> Result<KeyRecord<'a>, String> {
    let (revision_key, deletes) = match key.split_last() {
        Some((&TOMBSTONE, revision_key)) if revision_key.len() == REVISION_KEY_LEN => (revision_key, true),
        _ => (key, false),
    };
    let at = read_revision_key(revision_key)?;
    if value.is_empty() {
        return Ok(KeyRecord::Reached { revision: at.main, is_deletion: deletes });
    }
    let wrong = |what: String| format!("revision {}, change {}: {what}", at.main, at.sub);
    let mut key: &[u8] = &[];
    let mut modified = 0;
    let mut put = PutRef { create: Revision(0), version: 0, lease: 0, value: &[] };
    let take = |field, value| match (field, value) {
        (1, FieldValue::Bytes(bytes)) => key = bytes,
        (2, FieldValue::Number(number)) => put.create = Revision(number),
        (3, FieldValue::Number(number)) => modified = number,
        (4, FieldValue::Number(number)) => put.version = number,
        (5, FieldValue::Bytes(bytes)) => put.value = bytes,
        (6, FieldValue::Number(number)) => put.lease = number,
        _ => {}
    };
    each_field(value, take).map_err(wrong)?;

    if !deletes && modified != at.main.0 {
        return Err(wrong(format!("it says that it is of revision {modified}")));
    }
    Ok(KeyRecord::Change(ChangeRef { key, at, put: if deletes { None } else { Some(put) } }))
}

/// Leaves the time left out: an etcd without checkpoints would renew the lease to that time instead of its TTL.
pub(super) fn push_lease(out: &mut Vec<u8>, lease: &ImportedLease) {
    push_number(out, 1, lease.id.0);
    push_number(out, 2, lease.ttl);
}

pub(super) fn read_lease(key: &[u8], value: &[u8]) -> Result<ImportedLease, String> {
    let stored = StoredMessage::read(value)?;
    let id = LeaseId(stored.number(1));
    let ttl = stored.number(2).max(1);
    let left = stored.number(3);
    if key != id.0.to_be_bytes() {
        return Err(format!("lease {id} under another id"));
    }
    // Where etcd keeps no checkpoints, a start gives a lease its whole TTL.
    Ok(ImportedLease { id, ttl, remaining: if left > 0 { left.min(ttl) } else { ttl } })
}

pub(super) fn alarm(alarm: &Alarm) -> BucketRow {
    let mut key = Vec::new();
    push_number(&mut key, 1, alarm.member.0.cast_signed());
    let kind = match alarm.kind {
        AlarmKind::NoSpace => 1,
        AlarmKind::Corrupt => 2,
    };
    push_number(&mut key, 2, kind);
    (key, Vec::new())
}

pub(in crate::offline::snapshot) fn read_alarm(key: &[u8]) -> Result<Option<Alarm>, String> {
    let stored = StoredMessage::read(key)?;
    let kind = match stored.number(2) {
        0 => return Ok(None),
        1 => AlarmKind::NoSpace,
        2 => AlarmKind::Corrupt,
        other => return Err(format!("alarm {other} is unknown")),
    };
    Ok(Some(Alarm { member: MemberId(stored.number(1).cast_unsigned()), kind }))
}

pub(super) fn auth(access: &Access) -> Vec<BucketRow> {
    vec![
        ("authEnabled".into(), vec![access.is_enabled().into()]),
        ("authRevision".into(), access.revision().to_be_bytes().into()),
    ]
}

pub(super) fn user((name, user): (&str, &User)) -> BucketRow {
    let mut value = Vec::new();
    let mut options = Vec::new();
    push_bytes(&mut value, 1, name.as_bytes());
    push_bytes(&mut value, 2, user.password.as_ref().map_or(&[], |hash| &hash.0));
    user.roles.iter().for_each(|role| push_item(&mut value, 3, role.as_bytes()));
    push_number(&mut options, 1, user.password.is_none().into());
    push_item(&mut value, 4, &options);
    (name.into(), value)
}

pub(super) fn read_user(key: &[u8], value: &[u8]) -> Result<(String, User), String> {
    let stored = StoredMessage::read(value)?;
    let has_password = StoredMessage::read(stored.bytes(4))?.number(1) == 0;
    let password = has_password.then(|| PasswordHash(Bytes::copy_from_slice(stored.bytes(2))));
    Ok((read_name(key)?, User::new(password, stored.items(3).map(read_name).collect::<Result<_, _>>()?)))
}

pub(super) fn role((name, role): (&str, &Role)) -> BucketRow {
    let mut value = Vec::new();
    push_bytes(&mut value, 1, name.as_bytes());
    for permission in role.permissions() {
        let mut item = Vec::new();
        push_number(&mut item, 1, permission.kind.into());
        push_bytes(&mut item, 2, &permission.key);
        push_bytes(&mut item, 3, &permission.range_end);
        push_item(&mut value, 2, &item);
    }
    (name.into(), value)
}

pub(super) fn read_role(key: &[u8], value: &[u8]) -> Result<(String, Role), String> {
    let permission = |item| {
        let stored = StoredMessage::read(item)?;
        let kind = i32::try_from(stored.number(1)).map_err(|_| "the kind of a permission exceeds 32 bits")?;
        let [key, range_end] = [2, 3].map(|field| Bytes::copy_from_slice(stored.bytes(field)));
        Ok(Permission { kind, key, range_end })
    };
    let permissions = StoredMessage::read(value)?.items(2).map(permission).collect::<Result<_, String>>()?;
    Ok((read_name(key)?, Role::new(permissions)))
}

fn read_name(name: &[u8]) -> Result<String, String> {
    String::from_utf8(name.to_vec()).map_err(|_| format!("the name {} is no UTF-8", shown(name)))
}

/// The bucket `meta`. A term without a storage version is the mark of etcd 3.5, whose files later versions read too.
pub(super) fn meta(finished: Revision, scheduled: Revision, applied_index: u64) -> Vec<BucketRow> {
    let mut rows = vec![
        ("consistent_index".into(), applied_index.to_be_bytes().into()),
        ("term".into(), 1_u64.to_be_bytes().into()),
    ];
    for (name, main) in [("finishedCompactRev", finished), ("scheduledCompactRev", scheduled)] {
        rows.extend((main.0 >= 0).then(|| (name.into(), revision_key(RevisionPair { main, sub: 0 }, false))));
    }
    rows
}

/// The beginning of a text from a file, safe for a terminal.
pub(super) fn shown(text: &[u8]) -> String {
    format!("\"{}\"", text.get(..100).unwrap_or(text).escape_ascii())
}
