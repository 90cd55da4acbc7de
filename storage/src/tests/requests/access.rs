//! Users and roles: checked at the write's position in the WAL, durable, and closed after corruption.

use super::*;
use crate::fs::sim::{CrashStyle, Prng};
use crate::model::access::{Access, AccessChange, AccessError, Caller, Judged, PasswordHash, Permission, Role, User};

fn named(name: &str) -> Caller {
    Caller::Named(name.into())
}

fn change(keyspace: &Keyspace, change: AccessChange) {
    keyspace.server().on_behalf_of(named("root")).change_access(change).wait().unwrap().unwrap();
}

fn grant(kind: i32, key: &'static str, end: &'static str) -> AccessChange {
    AccessChange::GrantPermission("team".into(), Permission { kind, key: key.into(), range_end: end.into() })
}

/// `ann` may read and write from `a` to `c`, and write `w`.
fn guarded(machine: &Machine) -> Keyspace {
    let keyspace = machine.open().unwrap();
    for step in [
        AccessChange::AddUser("root".into(), None),
        AccessChange::GrantRole("root".into(), "root".into()),
        AccessChange::AddUser("ann".into(), Some(PasswordHash("secret hash".into()))),
        AccessChange::AddRole("team".into()),
        AccessChange::GrantRole("ann".into(), "team".into()),
        grant(Permission::READ_WRITE, "a", "c"),
        grant(Permission::WRITE, "w", ""),
        AccessChange::Enable,
    ] {
        change(&keyspace, step);
    }
    keyspace
}

fn put_as(keyspace: &Keyspace, caller: Caller, put: Put) -> Judged<()> {
    keyspace.server().on_behalf_of(caller).commit_put(put).wait().unwrap().map(drop)
}

#[test]
fn a_revoked_role_stops_a_queued_write_and_a_replay_agrees() {
    let machine = Machine::new(1);
    let keyspace = guarded(&machine);
    keyspace.hooks().hold(true);
    let before = keyspace.server().on_behalf_of(named("ann")).commit_put(put("a", "before"));
    let revoke = keyspace.server().on_behalf_of(named("root")).change_access(AccessChange::DeleteRole("team".into()));
    let after = keyspace.server().on_behalf_of(named("ann")).commit_put(put("a", "after"));
    keyspace.hooks().hold(false);
    assert!(before.wait().unwrap().is_ok() && revoke.wait().unwrap().is_ok());
    assert_eq!(after.wait().unwrap().err(), Some(AccessError::Denied));
    let again = machine.after_power_cut(CrashStyle::KeepNone).open().unwrap();
    assert_eq!(
        (get(&again, "a").unwrap().value, again.server().access()),
        ("before".into(), keyspace.server().access())
    );
}

#[test]
fn enabling_stops_the_queued_write_of_nobody() {
    let keyspace = guarded(&Machine::new(1));
    change(&keyspace, AccessChange::Disable);
    keyspace.hooks().hold(true);
    drop(keyspace.server().on_behalf_of(Caller::Nobody).change_access(AccessChange::Enable));
    let late = keyspace.server().on_behalf_of(Caller::Nobody).commit_put(put("a", ""));
    keyspace.hooks().hold(false);
    assert_eq!(late.wait().unwrap().err(), Some(AccessError::UserEmpty));
}

#[test]
fn every_touched_key_counts_and_a_refusal_writes_no_frame() {
    let keyspace = guarded(&Machine::new(1));
    assert_eq!(put_as(&keyspace, named("ann"), put("w", "")), Ok(()));
    let applied = keyspace.status().applied;
    let compare =
        Compare { range: KeyRange::single(key("w")), result: CompareResult::Equal, target: CompareTarget::Mod(0) };
    for op in [
        Op::Put(put("c", "")),
        Op::Put(Put { prev_kv: true, ..put("w", "") }),
        Op::Put(Put { value: PutValue::Keep, ..put("w", "") }),
        Op::DeleteRange(DeleteRange { prev_kv: true, ..delete("w") }),
        Op::Range(RangeRequest::new(KeyRange::from_wire(key("a"), "c\0".into()))),
        Op::Txn(Txn { compares: vec![compare], ..Txn::default() }),
    ] {
        let untaken = |op| Txn { failure: vec![op], ..Txn::default() };
        let checked = keyspace.server().on_behalf_of(named("ann")).commit_txn(untaken(Op::Txn(untaken(op.clone()))));
        assert_eq!(checked.wait().unwrap().err(), Some(AccessError::Denied), "{op:?}");
    }
    assert_eq!(
        keyspace.server().on_behalf_of(named("ann")).compact_and_erase(crate::Revision(1)).wait().unwrap(),
        Err(AccessError::Denied)
    );
    assert_eq!(keyspace.status().applied, applied);
}

#[test]
fn a_lease_needs_all_of_its_keys_in_memory_and_in_the_file() {
    for (id, flushed) in [(7, false), (7, true), (-1, true), (i64::MAX, false), (i64::MAX, true)] {
        let (keyspace, id) = (guarded(&Machine::new(1)), LeaseId(id));
        let ann = || keyspace.server().on_behalf_of(named("ann"));
        let leased = |name| Put { lease: PutLease::Attach(id), ..put(name, "") };
        ann().lease_grant(Some(id), 60).wait().unwrap().unwrap();
        ["a", "w", "b"].into_iter().for_each(|name| put_as(&keyspace, named("ann"), leased(name)).unwrap());
        keyspace.put(leased("m")).wait().unwrap();
        if flushed {
            keyspace.flush().unwrap();
        }
        assert_eq!(put_as(&keyspace, named("ann"), leased("a")), Err(AccessError::Denied));
        assert_eq!(ann().check_keep_alive(id).unwrap(), Err(AccessError::Denied));
        assert_eq!(ann().lease_revoke(id).wait().unwrap(), Err(AccessError::Denied));
        keyspace.delete_range(delete("m")).wait().unwrap();
        assert!(ann().lease_revoke(id).wait().unwrap().is_ok());
    }
}

#[test]
fn a_login_ends_with_its_password_and_a_signed_token_with_any_change() {
    let keyspace = guarded(&Machine::new(1));
    let verdicts = |since| {
        [Caller::LoggedIn, Caller::Signed].map(|kind| put_as(&keyspace, kind("ann".into(), since), put("a", "")).err())
    };
    let (void, old) = (Some(AccessError::LoginVoid), Some(AccessError::OldRevision));
    for (steps, expected) in [
        (vec![], [None, None]),
        (vec![AccessChange::AddRole("other".into())], [None, old]),
        (vec![AccessChange::SetPassword("ann".into(), PasswordHash("new".into()))], [void, old]),
        (vec![AccessChange::Disable, AccessChange::Enable], [void, old]),
        (vec![AccessChange::DeleteUser("ann".into()), AccessChange::AddUser("ann".into(), None)], [void, old]),
    ] {
        let since = keyspace.server().access().revision();
        steps.iter().for_each(|step| change(&keyspace, step.clone()));
        assert_eq!(verdicts(since), expected, "{steps:?}");
    }
}

#[test]
fn users_survive_flush_defragmentation_and_salvage() {
    let machine = Machine::new(1);
    let keyspace = guarded(&machine);
    change(&keyspace, AccessChange::AddRole("gone".into()));
    keyspace.flush().unwrap();
    change(&keyspace, AccessChange::DeleteRole("gone".into()));
    keyspace.defragment().wait().unwrap();
    keyspace.verify().unwrap();
    keyspace.close().unwrap();
    assert!(!format!("{:?}", keyspace.server().access()).contains("secret"));
    assert_eq!(machine.open().unwrap().server().access(), keyspace.server().access());
    assert_eq!(salvaged(&machine), (keyspace.server().access(), 0));
}

fn salvaged(machine: &Machine) -> (Arc<Access>, usize) {
    let new = PathBuf::from("/new");
    let report = salvage(&dir(), &new, &small(), &machine.environment()).unwrap();
    (Keyspace::open(&new, small(), machine.environment()).unwrap().server().access(), report.lost.len())
}

#[test]
fn damage_to_the_switch_of_authentication_opens_nothing() {
    use crate::fs::{FileSystem, OpenMode};
    let machine = Machine::new(1);
    guarded(&machine).close().unwrap();
    let file = machine.disk.open(&dir().join("base.redb"), OpenMode::ReadWrite).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_at(0, &mut bytes).unwrap();
    let row = [&8_u64.to_be_bytes()[..], &[1], &8_u64.to_be_bytes()].concat();
    let at = bytes.windows(row.len()).position(|found| found == row).unwrap();
    file.write_at(at as u64 + 8, &[0]).unwrap();
    assert!(matches!(machine.open(), Err(Error::Corrupt { .. })));
    let (access, lost) = salvaged(&machine);
    assert!(access.is_enabled() && lost > 0);
    assert!(access.rights(&Caller::LoggedIn("ann".into(), access.revision())).is_ok());
}

#[test]
fn roles_cover_a_range_exactly_if_they_cover_each_of_its_keys() {
    let mut random = Prng::new(1);
    let keys = ["a", "a\0", "a\0\0", "b", "b\0", "b\0\0", "c", "c\0", "c\0\0"];
    let mut draw = || loop {
        let mut one = |of: &[&'static str]| of[random.next_u64() as usize % of.len()];
        let (start, end) = (one(&["a", "a\0", "b", "b\0", "c"]), one(&["", "", "\0", "a\0", "b", "b\0", "c", "c\0"]));
        let range = KeyRange::from_wire(key(start), end.into());
        if !range.is_empty() {
            return (range, Permission { kind: Permission::READ, key: start.into(), range_end: end.into() });
        }
    };
    let mut seen = [0, 0];
    for _ in 0..2000 {
        let (granted, permissions): (Vec<_>, Vec<_>) = (0..4).map(|_| draw()).unzip();
        let names = ["one", "two"].map(String::from);
        let roles = names.clone().into_iter().zip(permissions.chunks(2).map(|some| Role::new(some.to_vec())));
        let access = Access::new(true, 1, [("ann".into(), User::new(None, names.into()))], roles);
        let (asked, _) = draw();
        let mut within = keys.iter().map(|key| key.as_bytes()).filter(|key| asked.contains(key));
        let expected = within.all(|key| granted.iter().any(|range| range.contains(key)));
        assert_eq!(access.rights(&named("ann")).unwrap().check_read(&asked).is_ok(), expected, "{asked:?} {granted:?}");
        seen[usize::from(expected)] += 1;
    }
    assert!(seen.iter().all(|count| *count > 200), "{seen:?}");
}
