//! The fuzz targets of incrementals and of the objects' names. `tests/simulation/fuzz/README.md` has their rules.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::sync::Arc;

use storage::access::{Access, PasswordHash, Permission, Role, User};
use storage::{Change, ChangeKind, LeaseId, Revision, RevisionPair};

use crate::format::claim::{ClaimName, signal_number};
use crate::format::incremental::TableChanges;
use crate::format::timeline::{RevisionTag, TimelineDescription, TimelineSecret};
use crate::{Catalog, Incremental, ObjectName, Ownership, Point, StoredObject, TimelineObjects};

/// A name, a parser that returns whether it accepts its input, and the seeds.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The targets of this crate.
pub const TARGETS: [FuzzTarget; 2] =
    [("backup-incremental", incremental, incremental_seeds), ("backup-names", listing, listing_seeds)];

const TIMELINE: &str = "01a2b4e2bd3ef794d1e8";

/// The input is an incremental without compression and checksum.
fn incremental(input: &[u8]) -> bool {
    let bytes = [input, &crc32fast::hash(input).to_le_bytes()].concat();
    let Ok(incremental) = Incremental::decode(bytes.into()) else { return false };
    incremental.name(TIMELINE.parse().unwrap(), false).to_string();
    for time_ms in incremental.marks.iter().map(|(time_ms, _)| *time_ms).chain([0, 1500]) {
        let _ = (incremental.undated_at(time_ms), incremental.reached_at(time_ms));
    }

    let mut again = Vec::new();
    incremental.encode(&mut again).unwrap();
    assert!(Incremental::decode(again.into()) == Ok(incremental));
    true
}

fn incremental_seeds() -> Vec<Vec<u8>> {
    let change = |main, kind| Arc::new(Change { key: "a".into(), at: RevisionPair { main, sub: 0 }, kind });
    let put = ChangeKind::Put { create: Revision(2), version: 1, lease: 7, value: "value".into() };
    let user = User::new(Some(PasswordHash("hash".into())), ["reader".to_owned()].into());
    let role = Role::new(vec![Permission { kind: 2, key: "a".into(), range_end: "b".into() }]);
    let tables = TableChanges {
        is_whole: false,
        granted: [(LeaseId(7), 60)].into(),
        ended: vec![LeaseId(6)],
        access_revision: 3,
        is_auth_enabled: true,
        access: Some(Arc::new(Access::new(true, 3, [("ann".to_owned(), user)], [("reader".to_owned(), role)]))),
    };
    let incremental = Incremental {
        secret: TimelineSecret([1; 32]),
        from: Revision(2),
        end: Point { revision: Revision(3), time_ms: 3000 },
        previous_tag: RevisionTag(1),
        confirmed: Revision(1),
        marks: vec![(1000, Revision(2)), (1001, Revision(2)), (2500, Revision(3))],
        named_leases: [(LeaseId(7), 60)].into(),
        tables: Some(tables),
        changes: vec![change(Revision(2), put), change(Revision(3), ChangeKind::Tombstone)],
    };

    let mut bytes = Vec::new();
    incremental.encode(&mut bytes).unwrap();
    bytes.truncate(bytes.len() - 4);
    vec![bytes]
}

/// Each line of the input is a path in a bucket, or the description of a timeline.
fn listing(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let mut catalog = Catalog::default();
    catalog.claims.names = text.lines().filter_map(ClaimName::parse).collect();
    catalog.claims.names.sort();
    text.lines().filter_map(signal_number).for_each(drop);
    for name in text.lines().filter_map(ObjectName::parse) {
        let _ = (name.to_string(), name.end.exact_time());
        let mut objects = catalog.timelines.remove(&name.timeline).map_or(Vec::new(), |timeline| timeline.objects);
        objects.push(StoredObject { name, bytes: 1 });
        catalog.timelines.insert(name.timeline, TimelineObjects::sorted(name.timeline, objects));
    }

    let descriptions = text.lines().filter_map(|line| serde_json::from_str::<TimelineDescription>(line).ok());
    let parents = catalog.timelines().map(|timeline| timeline.id).rev().zip(descriptions.filter_map(|one| one.parent));
    catalog.ownership = Ownership::of(&catalog, parents.collect());
    for timeline in catalog.timelines() {
        let _ = (timeline.spans(), timeline.holes(), timeline.stray_incrementals().count());
        let _ = (catalog.ownership.ancestors(timeline.id).count(), catalog.end_of_lineage(timeline.id));
    }
    let _ = (catalog.conflict(), catalog.owner_fault());
    !catalog.is_empty()
}

fn listing_seeds() -> Vec<Vec<u8>> {
    let lines = [
        "v1/01a2b4e2bd3ef794d1e8/full/0000000000000000001-01798331088305-85f78e2578a4a735-5103f844.db.gz.age",
        "v1/01a2b4e2bd3ef794d1e8/piece/0000000000000000004-0000000000000000002-01798331088697-e1c1b107638f4ebb.chg.gz",
        "v1/01a2b932392cc144fec6/full/0000000000000000006-01798331089040-3bc940fa8dfa8156-5103f844.db.gz",
        "v1/claims/0000000001-handover-none-01a2b4e2bd3ef794d1e8-none",
        "v1/claims/0000000002-ask-01a2b932392cc144fec6-01a2b4e2bd3ef794d1e8-none",
        "v1/claims/0000000003-begin-01a2b932392cc144fec6-01a2b4e2bd3ef794d1e8-6",
        "v1/claims/0000000003",
        r#"{"format":1,"cluster":"1f","begun_ms":1,"parent":{"line":"01a2b4e2bd3ef794d1e8","revision":4}}"#,
    ];
    vec![lines.join("\n").into_bytes()]
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    TARGETS.into_iter().for_each(|target| kit::fuzz::replay(target, 1000));
}
