//! The guards, one rule at a time.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::time::Duration;

use storage::dir::{DivergedFiles, Entry, inspect};
use storage::fs::{FileSystem, OpenMode, SimFs};
use storage::wal::Standing;
use storage::{Error, MemberId, Position, WalId};

use super::defect::{Defect, keep_files, store_departure};
use super::health::{FreeSpace, HealthAction, HealthRules, HealthTable, MemberHealth, PeerHealth, Stall};
use super::identity::{Claim, Kinship, Mismatch, PeerGreeting, PeerRefusal, Reception, ServerIdentity};
use super::quorum::{LeavePermits, LeaveRequest};
use super::reluctant::ReluctantMembers;
use crate::records::LogPoint;
use crate::tests::simulation::new_store;
use crate::{Departure, MemberChange, MemberRow, MemberTable, Publication};

const A: MemberId = MemberId(1);
const B: MemberId = MemberId(2);
const C: MemberId = MemberId(3);
/// It was added, and has never started.
const LEARNER: MemberId = MemberId(4);
const REMOVED: MemberId = MemberId(5);
const UNKNOWN: MemberId = MemberId(6);
const TOKEN: &str = "production";
const OTHER_DIRECTORY: u64 = 999;

fn name(id: MemberId) -> String {
    format!("m{}", id.0)
}

fn urls(id: MemberId) -> Vec<String> {
    vec![format!("http://{}:2380", name(id))]
}

/// A member on the directory that it has published.
fn member(id: MemberId) -> PeerGreeting {
    PeerGreeting { cluster: 7, from: id, directory: 100 + id.0, ..PeerGreeting::default() }
}

fn on_other_directory(id: MemberId) -> PeerGreeting {
    PeerGreeting { directory: OTHER_DIRECTORY, ..member(id) }
}

fn server(token: &str, name: &str) -> ServerIdentity {
    ServerIdentity { token: token.to_owned(), name: name.to_owned() }
}

fn table() -> MemberTable {
    let initial_members = MemberTable::founding([A, B, C, REMOVED].map(|id| (id, urls(id))));
    let publish = |id| {
        let own = Publication { name: name(id), directory: member(id).directory, ..Publication::default() };
        (id, MemberChange::Publish(own))
    };
    let learner = MemberChange::Add(MemberRow { peer_urls: urls(LEARNER), is_learner: true, published: None });

    let changes = [publish(A), publish(B), publish(C), (REMOVED, MemberChange::Remove), (LEARNER, learner)];
    changes.iter().fold(initial_members, |table, (id, change)| table.changed(*id, change).unwrap())
}

#[test]
fn a_member_admits_only_known_callers_that_mean_it() {
    use PeerRefusal::*;
    let table = table();
    let call = |caller: PeerGreeting, to| caller.addressed(to, &table, TOKEN);
    let from_newer_table = PeerGreeting { edition: table.edition + 1, ..call(member(UNKNOWN), A) };

    for (case, caller, refusal) in [
        ("a member", call(member(B), A), None),
        ("a first start", call(member(LEARNER), A), None),
        ("a member of a newer table", from_newer_table, None),
        ("an unknown member", call(member(UNKNOWN), A), Some(Stranger)),
        ("a clone of the receiver", call(member(A), A), Some(Stranger)),
        ("a call for another member", call(member(B), C), Some(Stranger)),
        ("a call for a predecessor", call(member(B), REMOVED), Some(Stranger)),
        ("another cluster", call(PeerGreeting { cluster: 8, ..member(B) }, A), Some(OtherCluster)),
        ("a removed member", call(member(REMOVED), A), Some(Removed)),
        ("a wiped member", call(on_other_directory(B), A), Some(OtherDirectory)),
    ] {
        assert_eq!(member(A).refusal_of(&caller, &table, None), refusal, "{case}");
    }
}

#[test]
fn an_unpublished_member_must_keep_the_directory_of_its_first_call() {
    let caller = member(LEARNER).addressed(A, &table(), TOKEN);
    let refusal = |heard| member(A).refusal_of(&caller, &table(), Some(heard));

    assert_eq!([caller.directory, OTHER_DIRECTORY].map(refusal), [None, Some(PeerRefusal::OtherDirectory)]);
}

#[test]
fn a_leftover_passes_no_verdict_on_a_caller_that_expects_another_directory() {
    for caller in [member(B), on_other_directory(B), member(REMOVED)] {
        let refusal = on_other_directory(A).refusal_of(&caller.addressed(A, &table(), TOKEN), &table(), None);
        assert_eq!(refusal, Some(PeerRefusal::Stranger), "{caller:?}");
    }
}

#[test]
fn a_refusal_ends_a_member_only_if_it_can_be_true_and_no_quorum_works_with_the_member() {
    use PeerRefusal::*;
    use Reception::*;

    for (own, has_had_leader, [of_b, of_c], departure) in [
        (member(A), true, [Refuses(Removed), Silent], Some(Departure::Removed)),
        (member(A), true, [Refuses(Removed), Accepts], None),
        (member(A), false, [Refuses(Removed), Accepts], Some(Departure::Removed)),
        (member(A), false, [Refuses(OtherDirectory); 2], None),
        (member(A), false, [Refuses(Stranger), Refuses(OtherCluster)], None),
        (member(A), false, [Silent; 2], None),
        (on_other_directory(A), false, [Silent, Refuses(OtherDirectory)], Some(Departure::Forgetful)),
    ] {
        let reception = |id| match id {
            B => of_b,
            C => of_c,
            _ => Silent,
        };
        assert_eq!(own.expulsion(&table(), has_had_leader, reception), departure, "{has_had_leader} {of_b:?} {of_c:?}");
    }
}

#[test]
fn a_caller_means_a_server_only_with_its_token_and_its_name() {
    for (own, called, kinship) in [
        (server(TOKEN, "m1"), A, Kinship::Own),
        (server("staging", "m1"), A, Kinship::Foreign),
        (server(TOKEN, "other"), A, Kinship::Foreign),
        (server("etcd-cluster", "other"), A, Kinship::Foreign),
        (server("etcd-cluster", "m1"), A, Kinship::Unsure),
        (server(TOKEN, "default"), A, Kinship::Unsure),
        (server(TOKEN, "m4"), LEARNER, Kinship::Unsure),
    ] {
        assert_eq!(own.kinship(&member(B).addressed(called, &table(), TOKEN)), kinship, "{own:?}");
    }
    assert_eq!(server("staging", "other").kinship(&member(B)), Kinship::Unsure, "an earlier release");
}

#[test]
fn an_outsider_with_another_token_is_refused() {
    let refusal = |token: Option<&str>| {
        let claim = Some(Claim { token: token.map(str::to_owned), expected: None });
        server(TOKEN, "m1").refusal_of_outsider(&PeerGreeting { claim, ..PeerGreeting::default() })
    };

    assert_eq!([Some(TOKEN), None, Some("staging")].map(refusal), [None, None, Some(PeerRefusal::OtherCluster)]);
}

#[test]
fn a_successor_needs_the_token_and_the_published_name() {
    for (own, old, outcome) in [
        (server(TOKEN, "m1"), A, Ok(())),
        (server(TOKEN, "any"), LEARNER, Ok(())),
        (server(TOKEN, "other"), A, Err(Mismatch::Name(name(A)))),
        (server("staging", "m1"), A, Err(Mismatch::Token)),
        (server("staging", "any"), LEARNER, Err(Mismatch::Token)),
    ] {
        assert_eq!(own.check_succeeds(old, &table(), TOKEN), outcome, "{own:?}");
    }
}

#[test]
fn a_directory_is_anothers_if_the_flags_describe_another_member() {
    for (case, own_name, at, owner) in [
        ("the owner", "m1", A, None),
        ("a renamed owner", "new", A, None),
        ("a renamed and moved owner", "new", UNKNOWN, None),
        ("another member's name", "m2", UNKNOWN, Some("m1")),
        ("another member's URLs", "new", B, Some("m1")),
    ] {
        assert_eq!(server(TOKEN, own_name).other_owner(&urls(at), A, &table()), owner, "{case}");
    }
}

#[test]
fn only_a_member_without_a_usable_log_needs_a_new_id() {
    let mismatch = Error::WalMismatch { position: Position(1), reason: String::new() };

    for (found, defect, needs_new_id) in [
        (Defect::of_departure(&Departure::Behind), Defect::Behind, false),
        (Defect::of_keyspace(&Error::corrupt("base", "")), Defect::CorruptFile, false),
        (Defect::of_keyspace(&mismatch), Defect::Unusable, true),
        (Defect::of_departure(&Departure::Forgetful), Defect::Unusable, true),
        (Defect::of_departure(&Departure::diverged("another log")), Defect::Unusable, true),
        (Defect::of_departure(&Departure::Removed), Defect::Unusable, true),
    ] {
        assert_eq!((found, defect.needs_new_id()), (Some(defect), needs_new_id));
    }
    assert!(!Defect::CorruptRows.needs_new_id());
    assert_eq!(Defect::of_departure(&Departure::Failed(String::new())), None);
    assert_eq!(Defect::of_keyspace(&Error::NoSpace), None);
}

#[test]
fn a_lost_log_is_stored_only_in_a_published_directory() {
    for (departure, own, is_stored) in [
        (Departure::Forgetful, member(A), true),
        (Departure::Forgetful, on_other_directory(A), false),
        (Departure::diverged("another log"), on_other_directory(A), true),
        (Departure::Behind, member(A), false),
        (Departure::Removed, member(A), false),
    ] {
        let (disk, store) = new_store();
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        store.found(Position(0), table()).unwrap();

        store_departure(&departure, &own, &store, &disk, dir).unwrap();
        assert_eq!(inspect(&disk, dir).has_lost_log, is_stored, "{departure:?} {own:?}");
    }
}

#[test]
fn the_leader_lets_one_member_at_a_time_step_out() {
    let mut permits = LeavePermits::default();

    for (case, seconds, term, from, unhealthy, is_granted) in [
        ("the last leader may have granted one", 0, 2, A, None, false),
        ("another voter is unhealthy", 5, 2, A, Some(C), false),
        ("only the asker is unhealthy", 5, 2, A, Some(A), true),
        ("the first is on its way out", 9, 2, B, None, false),
        ("the first is out", 10, 2, B, Some(A), false),
        ("the first is back", 11, 2, B, Some(LEARNER), true),
        ("a new term", 60, 3, C, None, false),
    ] {
        let request = LeaveRequest { from, term, now: Duration::from_secs(seconds), election: Duration::from_secs(1) };
        assert_eq!(permits.grant(request, &table(), |id| Some(id) != unhealthy), is_granted, "{case}");
    }
}

#[test]
fn neither_of_two_voters_may_step_out() {
    let pair = table().changed(C, &MemberChange::Remove).unwrap();
    let request = LeaveRequest { from: A, term: 0, now: Duration::from_secs(60), election: Duration::from_secs(1) };

    assert_eq!([table(), pair].map(|table| LeavePermits::default().grant(request, &table, |_| true)), [true, false]);
}

#[test]
fn only_a_later_table_ends_a_sole_voter() {
    let forced = table().cut_down_to(A, &[]);
    let alone = MemberTable { edition: 1, ..forced.clone() };
    let call = |from, to, token| member(from).addressed(to, &table(), token);

    for (case, caller, table, is_outgrown) in [
        ("a member that it has never known", call(UNKNOWN, A, TOKEN), &alone, true),
        ("a leftover of the abandoned cluster", call(UNKNOWN, A, TOKEN), &forced, false),
        ("a drill", call(UNKNOWN, A, "drill"), &alone, false),
        ("a call for another member", call(UNKNOWN, B, TOKEN), &alone, false),
        ("one of several voters may lag", call(UNKNOWN, A, TOKEN), &MemberTable { edition: 1, ..table() }, false),
    ] {
        assert_eq!(member(A).is_outgrown_by(&caller, &server(TOKEN, "m1"), table), is_outgrown, "{case}");
    }
}

const WELL: MemberHealth = MemberHealth {
    applied: Position(1),
    free_space: FreeSpace::Enough,
    stall: None,
    has_leader: true,
    is_callable: true,
};

/// The actions of the leader A within 6 s. Members without a report are absent, and C has raised NOSPACE.
fn actions(own: MemberHealth, reports: &[(MemberId, MemberHealth)], reluctant: &ReluctantMembers) -> Vec<HealthAction> {
    let absent = [B, C].map(|id| (id, PeerHealth::Absent));
    let peers = absent.into_iter().chain(reports.iter().map(|(id, it)| (*id, PeerHealth::Reported(*it)))).collect();
    let standing = Standing { term: 1, leader: Some(A) };
    let table = HealthTable { id: A, standing, members: &table(), own, peers, alarms: [(C, false)].into(), reluctant };

    let mut rules = HealthRules::default();
    let mut all = Vec::new();
    for action in (0..=6).flat_map(|now| rules.tick(Duration::from_secs(now), Duration::from_secs(1), &table)) {
        all.extend((!all.contains(&action)).then_some(action));
    }
    all
}

#[test]
fn the_health_of_the_quorum_decides() {
    use HealthAction::*;
    let ahead = MemberHealth { applied: Position(9), ..WELL };
    let short = MemberHealth { free_space: FreeSpace::Short, ..WELL };
    let full = MemberHealth { free_space: FreeSpace::None, ..WELL };
    let hidden = MemberHealth { is_callable: false, ..WELL };

    for (own, reports, expected) in [
        (WELL, [(B, ahead), (C, ahead)], &[SetStall(Some(Stall::NoProgress)), StepDown][..]),
        (WELL, [(B, ahead), (C, WELL)], &[]),
        (WELL, [(B, ahead), (LEARNER, ahead)], &[ClearShortage(C)]),
        (short, [(B, WELL), (C, WELL)], &[]),
        (short, [(B, WELL), (LEARNER, WELL)], &[SetVolumeNeeded(true)]),
        (full, [(B, WELL), (C, WELL)], &[SetStall(Some(Stall::VolumeFull)), ShedLog, StepDown]),
        (hidden, [(B, hidden), (C, WELL)], &[TransferTo(C)]),
    ] {
        assert_eq!(actions(own, &reports, &ReluctantMembers::default()), expected, "{own:?} {reports:?}");
    }
}

#[test]
fn a_reluctant_leader_gives_way_only_to_a_willing_voter_that_serves() {
    use HealthAction::*;
    let ahead = MemberHealth { applied: Position(9), ..WELL };
    let stalled = MemberHealth { stall: Some(Stall::VolumeFull), ..WELL };
    let hidden = MemberHealth { is_callable: false, ..WELL };
    let full = MemberHealth { free_space: FreeSpace::None, ..WELL };

    for (ids, own, reports, expected) in [
        (&[A][..], WELL, [(B, ahead), (C, WELL)], &[GiveWayTo(B)][..]),
        (&[A, B], WELL, [(B, ahead), (C, WELL)], &[GiveWayTo(C)]),
        (&[A], ahead, [(B, WELL), (C, stalled)], &[]),
        (&[C], full, [(B, stalled), (C, WELL)], &[SetStall(Some(Stall::VolumeFull)), ShedLog, StepDownTo(C)]),
        (&[A, B, C], WELL, [(B, WELL), (C, WELL)], &[]),
        (&[A], WELL, [(B, stalled), (C, hidden)], &[]),
        (&[A], WELL, [(LEARNER, WELL), (C, stalled)], &[]),
        (&[C], hidden, [(B, WELL), (C, ahead)], &[TransferTo(B)]),
        (&[C], hidden, [(B, hidden), (C, WELL)], &[TransferTo(C)]),
    ] {
        let reluctant = ReluctantMembers::default();
        ids.iter().for_each(|id| reluctant.set(*id, true));

        assert_eq!(actions(own, &reports, &reluctant), expected, "{ids:?} {own:?} {reports:?}");
    }
}

#[test]
fn the_diverged_files_of_an_earlier_log_do_not_pass_for_a_copy() {
    let (disk, dir) = (SimFs::new(), Path::new("/data"));
    disk.create_dir(&Entry::Raft.path(dir)).unwrap();
    let file = disk.open(&Entry::Db.path(dir), OpenMode::CreateNew).unwrap();
    let last = LogPoint { index: 9, term: 3, table: table() };

    for (log, content) in [(1, b"old"), (2, b"new"), (2, b"new")] {
        file.write_at(0, content).unwrap();
        let folder = keep_files(&disk, dir, WalId(log), &last).unwrap();
        assert_eq!(disk.contents(Entry::Db.path(&folder)).unwrap(), content);
    }
    assert_eq!(DivergedFiles::of(&disk, dir).list().unwrap().len(), 2);
}
