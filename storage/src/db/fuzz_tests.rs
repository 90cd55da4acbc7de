//! The fuzz targets of the codec and of the rows.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use super::codec::{Context, DICTIONARY, decode, encode};
use super::schema::features::StoredFormat;
use super::schema::layout::{self, Encoding};
use super::schema::{access_rows, meta, small_tables};
use super::{IndexValue, KeptHistory, RuleProgress, UndoMarks, Version};
use crate::fuzz_tests::FuzzTarget;
use crate::memtable::rows::ValueLocation;
use crate::model::access::{Access, PasswordHash, Permission, Role, User};
use crate::model::fields::Fields;
use crate::wal::ValuePointer;
use crate::{Error, HistoryGap, HistoryPolicy, Key, KeyRange, Position, Revision, RevisionPair};

pub(crate) const CODEC: FuzzTarget = ("codec", codec, codec_seeds);
pub(crate) const ROWS: FuzzTarget = ("rows", row, row_seeds);

/// The input is the value's length as a u16, the context's length as a u8, the context and the steps. An empty context
/// stands for the dictionary.
fn codec(input: &[u8]) -> bool {
    let [low, high, context_len, rest @ ..] = input else { return false };
    let Some((version, steps)) = rest.split_at_checked(usize::from(*context_len)) else { return false };
    let of_version = Context::of_version(version);
    let context = if version.is_empty() { Context::dictionary() } else { &of_version };
    let check_encoder = |value: &[u8]| {
        if let Some(steps) = encode(value, context, 2 * value.len()) {
            assert_eq!(decode(&steps, context.bytes(), value.len()).as_deref(), Some(value));
        }
    };
    check_encoder(steps);

    let len = usize::from(u16::from_le_bytes([*low, *high]));
    let Some(value) = decode(steps, context.bytes(), len) else { return false };
    assert_eq!(value.len(), len);
    check_encoder(&value);
    true
}

fn codec_seeds() -> Vec<Vec<u8>> {
    let seed = |value: &[u8], version: &[u8]| {
        let context = Context::of_version(if version.is_empty() { DICTIONARY } else { version });
        let steps = encode(value, &context, 2 * value.len()).unwrap();
        [&(value.len() as u16).to_le_bytes()[..], &[version.len() as u8], version, &steps].concat()
    };
    let lease = include_bytes!("../../../benches/load/samples/lease.pb");
    vec![seed(lease, &[]), seed(&lease[..300], &lease[20..250]), seed(&b"abcdefg".repeat(100), b"other")]
}

/// The first byte of an input of `row`.
const INDEX: u8 = 0;
const CHANGES: u8 = 1;
const LEASES: u8 = 2;
const ALARMS: u8 = 3;
const WRITERS: u8 = 4;
const MARKS: u8 = 5;
const ACCESS: u8 = 6;
const KEPT: u8 = 7;
const UNDOS: u8 = 8;
const RULE: u8 = 9;
const APPLIED: u8 = 10;
const FEATURES: u8 = 11;

/// The input is the kind of row, the key's length as a u8, the key and the payload. The checksum is added.
fn row(input: &[u8]) -> bool {
    let [kind, key_len, rest @ ..] = input else { return false };
    let Some((key, payload)) = rest.split_at_checked(usize::from(*key_len)) else { return false };
    let row = &layout::seal(key, |out| out.extend(payload));
    for table in ["index", "history", "leases", "lease_keys", "alarms", "marks", "access", "meta"] {
        layout::row_name(table, key);
    }

    let fields = &mut Fields::new("meta", payload);
    match *kind {
        INDEX => index_row(key, row).is_ok(),
        CHANGES => {
            let _ = (layout::pointer(key, row), layout::encoding(key, row), layout::as_written(key, payload));
            layout::read_revision_key(key).and(layout::read_change_row(key, row)).is_ok()
        }
        LEASES => small_tables::read_lease(key, row).is_ok(),
        ALARMS => small_tables::read_alarm(key, row).is_ok(),
        WRITERS => small_tables::read_writer(key, row).is_ok(),
        MARKS => small_tables::read_mark(key, row).is_ok(),
        ACCESS => access_rows::read_into(&mut Access::default(), key, row).is_ok(),
        KEPT => KeptHistory::decode(fields).map(|kept| kept.encode(&mut Vec::new())).is_ok(),
        UNDOS => UndoMarks::decode(fields).is_ok(),
        RULE => RuleProgress::decode(fields).is_ok(),
        APPLIED => meta::read_applied(fields).is_ok(),
        FEATURES => StoredFormat::with_names(7, fields).and_then(|format| format.features("reading")).is_ok(),
        _ => false,
    }
}

fn index_row(key: &[u8], row: &[u8]) -> Result<(), Error> {
    let (prefix, oldest) = layout::split_index_key(key)?;
    assert_eq!(layout::index_key_of(&layout::unescape(prefix)?, oldest), key);

    let versions = layout::versions_of(key, row)?;
    assert_eq!(layout::versions_of(key, &layout::index_row(key, &versions)).as_ref(), Ok(&versions));
    assert_eq!(layout::ends_in_put(row), versions.last().unwrap().1 != Version::Tombstone);
    Ok(())
}

fn seed(kind: u8, key: &[u8], payload: &[u8]) -> Vec<u8> {
    [&[kind, key.len() as u8], key, payload].concat()
}

fn sealed_seed(kind: u8, key: &[u8], row: &[u8]) -> Vec<u8> {
    seed(kind, key, &row[layout::CHECKSUM_BYTES..])
}

fn row_seeds() -> Vec<Vec<u8>> {
    let mut seeds = version_seeds();
    let number = 7_u64.to_be_bytes();
    seeds.push(seed(LEASES, &number, &[1; 33]));
    seeds.push(seed(ALARMS, &[1; 9], &[]));
    seeds.push(seed(WRITERS, &number, &[1; 24]));
    seeds.push(seed(MARKS, &number, &number));
    seeds.extend([UNDOS, RULE, APPLIED].map(|kind| seed(kind, &[], &[0; 128])));
    seeds.push(seed(FEATURES, &[], &[]));

    let user = User::new(Some(PasswordHash("hash".into())), ["reader".to_owned()].into());
    let role = Role::new(vec![Permission { kind: 2, key: "a".into(), range_end: "b".into() }]);
    let access = Access::new(true, 3, [("ann".to_owned(), user)], [("reader".to_owned(), role)]);
    seeds.extend(access_rows::rows(&access).iter().map(|(key, row)| sealed_seed(ACCESS, key, row)));

    let skip = vec![Key::new("/events/").unwrap()];
    let policy = HistoryPolicy { retention: std::time::Duration::from_secs(60), bytes_max: Some(1 << 20), skip };
    let mut kept = KeptHistory::with_policy(None, policy, Revision(3));
    kept.add_evicted(HistoryGap::excluded(KeyRange::prefix(Key::new("/pods/").unwrap()), Revision(9)));
    let mut payload = Vec::new();
    kept.encode(&mut payload);
    seeds.push(seed(KEPT, &[], &payload));
    seeds
}

fn version_seeds() -> Vec<Vec<u8>> {
    let at = |main, sub| RevisionPair { main: Revision(main), sub };
    let put = |version, value| Version::Put { create: Revision(5), version, lease: 7, value };
    let versions = [
        (at(5, 0), put(1, IndexValue::Inline("small".into()))),
        (at(6, 2), put(2, IndexValue::InChanges(900))),
        (at(300, 0), put(3, IndexValue::InChanges(900))),
        (at(301, 0), Version::Tombstone),
    ];
    let key = &layout::index_key_of(b"a\0b", at(5, 0));
    let mut seeds = Vec::from([1, 4].map(|count| sealed_seed(INDEX, key, &layout::index_row(key, &versions[..count]))));

    let key = &layout::change_key(at(5, 0));
    let pointer = ValuePointer { location: ValueLocation { segment: Position(1), offset: 4096 }, len: 9, checksum: 1 };
    let rows = [
        layout::value_row(key, b"a", b"value"),
        layout::cut_row(key, b"a", 9000, b"chunk"),
        layout::pointer_row(key, b"a", pointer),
        Encoding { next: Some(at(6, 2)), len: 900, checksum: 1, steps_len: 5 }.row(key, b"a", b"steps"),
    ];
    seeds.extend(rows.map(|row| sealed_seed(CHANGES, key, &row)));
    seeds
}
