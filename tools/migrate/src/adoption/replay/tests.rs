//! The replay of small logs into an empty keyspace.

#![allow(clippy::unwrap_used, reason = "tests")]

use prost::Message;
use rpc_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use rpc_wire::pb::etcdserverpb::request_op::Request;
use rpc_wire::pb::{authpb, etcdserverpb as pb};

use super::*;
use crate::etcd_files::{RaftRequest, RequestKind, RequestSender};

fn sent_by(user: &str, kind: RequestKind) -> RaftEntry {
    let sender = Some(RequestSender { user: user.to_owned(), access_revision: 99 });
    RaftEntry { data: RaftRequest { sender, kind: Some(kind) }.encode_to_vec().into(), ..RaftEntry::default() }
}

fn of_root(kind: RequestKind) -> RaftEntry {
    sent_by("root", kind)
}

fn put(key: &'static str, lease: i64) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), lease, ..Default::default() }
}

fn txn(request: Request) -> pb::TxnRequest {
    pb::TxnRequest { success: vec![pb::RequestOp { request: Some(request) }], ..Default::default() }
}

fn grant() -> RequestKind {
    RequestKind::LeaseGrant(pb::LeaseGrantRequest { id: 7, ttl: 1 })
}

fn revoke() -> RequestKind {
    RequestKind::LeaseRevoke(pb::LeaseRevokeRequest { id: 7 })
}

fn alarm(action: AlarmAction, kind: pb::AlarmType, member_id: u64) -> RequestKind {
    RequestKind::Alarm(pb::AlarmRequest { action: action as i32, alarm: kind as i32, member_id })
}

/// The revision after the log of an etcd 3.`minor`.
fn replayed(minor: u64, entries: &[RaftEntry], witness: Witness) -> Result<i64, Doubt> {
    let mut etcd = StoppedEtcd::default();
    etcd.release = Some((3, minor));
    etcd.applied_term = (minor > 4).then_some(2);
    let dir = tempfile::tempdir().unwrap();
    let options = Options { ballast_bytes: 0, ..Options::for_volume(64 << 20) };

    let plan = Replay::plan(entries, &etcd, witness);
    match plan.and_then(|replay| replay.apply(dir.path(), options, &Environment::system())) {
        Ok(revision) => Ok(revision.0),
        Err(ReplayError::InDoubt { doubt, .. }) => Err(doubt),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn an_entry_in_doubt_is_skipped_only_with_leave() {
    let raw = |kind, data: &'static [u8]| RaftEntry { kind, data: data.into(), ..RaftEntry::default() };
    for (entry, expected) in [
        (raw(0, b""), Ok(2)),
        // A request of version 2: its method, and a value where a put would be.
        (raw(0, b"\x12\x03PUT\x22\x053.5.0"), Ok(2)),
        (of_root(alarm(AlarmAction::Get, pb::AlarmType::Nospace, 1)), Ok(2)),
        (of_root(alarm(AlarmAction::Activate, pb::AlarmType::Corrupt, 1)), Err(Doubt::Corruption)),
        (raw(0, b"\x22\x05"), Err(Doubt::Unknown)),
        (raw(1, b""), Err(Doubt::Members)),
    ] {
        let log = [entry, of_root(RequestKind::Put(put("a", 0)))];
        assert_eq!(replayed(7, &log, &|_, _| Evidence::MayBeCommitted), expected, "{log:?}");
        assert_eq!(replayed(7, &log, &|_, _| Evidence::Unwanted), Ok(2), "{log:?}");
    }
}

#[test]
fn a_corrupt_alarm_without_a_quorum_refuses_later_writes() {
    let corrupt = |action| alarm(action, pb::AlarmType::Corrupt, 1);
    let put = || RequestKind::Put(put("a", 0));
    let delete = RequestKind::DeleteRange(pb::DeleteRangeRequest { key: "a".into(), ..Default::default() });
    let log = [put(), corrupt(AlarmAction::Activate), put(), delete, corrupt(AlarmAction::Deactivate), put()];

    assert_eq!(replayed(7, &log.map(of_root), &|_, _| Evidence::LacksQuorum), Ok(3));
}

#[test]
fn a_removal_without_a_quorum_takes_effect_unless_it_is_the_suppliers() {
    let mut etcd = StoppedEtcd::default();
    etcd.applied_term = Some(2);
    // The removal of member 2.
    let log = [RaftEntry { kind: 1, data: b"\x10\x01\x18\x02"[..].into(), ..RaftEntry::default() }];
    let voters_after = |evidence, supplier| {
        let witness = move |_, _| evidence;
        let table = MemberTable::founding((1..=3).map(|id| (MemberId(id), Vec::new())));
        let changed = Replay::plan(&log, &etcd, &witness).ok()?.change_members(table, MemberId(supplier));
        Some(changed.ok()?.voters().count())
    };

    assert_eq!(voters_after(Evidence::LacksQuorum, 1), Some(2));
    assert_eq!(voters_after(Evidence::LacksQuorum, 2), None);
    assert_eq!(voters_after(Evidence::Unwanted, 2), Some(3));
    assert_eq!(voters_after(Evidence::MayBeCommitted, 1), None);
}

#[test]
fn an_update_without_a_quorum_takes_effect_unless_it_is_the_suppliers() {
    let mut etcd = StoppedEtcd::default();
    etcd.applied_term = Some(2);
    // The update of member 2.
    let data = [&b"\x10\x02\x18\x02\x22\x12"[..], br#"{"peerURLs":["b"]}"#].concat().into();
    let log = [RaftEntry { kind: 1, data, ..RaftEntry::default() }];
    let urls_after = |supplier| {
        let table = MemberTable::founding((1..=3).map(|id| (MemberId(id), Vec::new())));
        let mut replay = Replay::plan(&log, &etcd, &|_, _| Evidence::LacksQuorum).ok()?;
        Some(replay.change_members(table, MemberId(supplier)).ok()?.members.remove(&MemberId(2))?.peer_urls)
    };

    assert_eq!([1, 2].map(urls_after), [Some(vec!["b".to_owned()]), None]);
}

#[test]
fn refused_requests_take_no_revision() {
    let put = |key, lease| RequestKind::Put(put(key, lease));
    let compact = |revision| RequestKind::Compaction(pb::CompactionRequest { revision, physical: true });
    let log = [grant(), grant(), put("a", 7), put("b", 8), compact(9), revoke(), revoke(), put("c", 0), compact(4)];

    assert_eq!(replayed(7, &log.map(of_root), &|_, _| Evidence::MayBeCommitted), Ok(4));
}

#[test]
fn nospace_refuses_puts_until_its_last_alarm_is_disarmed() {
    let raise = |member| alarm(AlarmAction::Activate, pb::AlarmType::Nospace, member);
    let disarm = |member| alarm(AlarmAction::Deactivate, pb::AlarmType::Nospace, member);
    let in_txn = RequestKind::Txn(txn(Request::RequestPut(put("a", 0))));
    let put = |lease| RequestKind::Put(put("a", lease));
    let log = [raise(1), raise(2), put(0), grant(), disarm(1), in_txn, disarm(2), put(7), put(0)];

    assert_eq!(replayed(7, &log.map(of_root), &|_, _| Evidence::MayBeCommitted), Ok(2));
}

/// Leads to revision 3. The user `writer` may only write the key `own`, and another key has lease 7.
fn log_with_a_writer() -> Vec<RaftEntry> {
    let users = ["root", "writer"].into_iter().flat_map(|name| {
        [
            RequestKind::RoleAdd(pb::AuthRoleAddRequest { name: name.into() }),
            RequestKind::UserAdd(pb::AuthUserAddRequest { name: name.into(), ..Default::default() }),
            RequestKind::UserGrantRole(pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() }),
        ]
    });
    let perm = Some(authpb::Permission { perm_type: 1, key: "own".into(), ..Default::default() });
    let rest = [
        RequestKind::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest { name: "writer".into(), perm }),
        RequestKind::AuthEnable(pb::AuthEnableRequest {}),
        grant(),
        RequestKind::Put(put("own", 0)),
        RequestKind::Put(put("other", 7)),
    ];
    let refused = sent_by("writer", RequestKind::AuthDisable(pb::AuthDisableRequest {}));
    users.chain(rest).map(of_root).chain([refused]).collect()
}

#[test]
fn a_write_is_judged_as_its_release_of_etcd_did() {
    let in_txn = |put| RequestKind::Txn(txn(Request::RequestPut(put)));
    let nested = |put| RequestKind::Txn(txn(Request::RequestTxn(txn(Request::RequestPut(put)))));
    let with_old_value = || pb::PutRequest { prev_kv: true, ..put("own", 0) };
    for (request, by_3_5, by_3_7) in [
        (RequestKind::Put(pb::PutRequest { ignore_value: true, ..put("own", 0) }), Ok(4), Ok(4)),
        (nested(put("own", 0)), Ok(4), Ok(4)),
        (RequestKind::Put(with_old_value()), Ok(3), Ok(3)),
        (RequestKind::Put(put("own", 7)), Ok(3), Ok(3)),
        (in_txn(put("other", 0)), Ok(3), Ok(3)),
        (revoke(), Ok(3), Ok(3)),
        (in_txn(with_old_value()), Err(Doubt::Disputed), Ok(3)),
        (in_txn(put("own", 7)), Err(Doubt::Disputed), Ok(3)),
        (nested(put("other", 0)), Err(Doubt::Disputed), Ok(3)),
    ] {
        let log = [log_with_a_writer(), vec![sent_by("writer", request.clone())]].concat();
        assert_eq!(
            [5, 7].map(|minor| replayed(minor, &log, &|_, _| Evidence::MayBeCommitted)),
            [by_3_5, by_3_7],
            "{request:?}"
        );
    }
}
