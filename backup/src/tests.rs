//! Tests of the parsers, and of the choices that follow from names.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use kit::{Rng, seed};
use storage::access::{Access, PasswordHash, Permission, Role, User};
use storage::{Change, ChangeKind, LeaseId, Revision, RevisionPair};

use crate::format::claim::ClaimName;
use crate::format::incremental::TableChanges;
use crate::format::timeline::{RevisionTag, TimelineDescription, TimelineSecret};
use crate::writing::read_ahead::with_read_ahead;
use crate::{
    Admission, Bucket, BucketSettings, Catalog, Claim, Hole, Incremental, Loss, LossWatch, Moment, ObjectKind,
    ObjectName, OwnerFault, Ownership, Point, Pruning, RestoreRequest, StoreOrigin, StoredObject, TimelineId,
    TimelineKey, TimelineParent,
};

fn timeline(nth: u32) -> TimelineId {
    format!("{nth:012x}00000000").parse().expect("a line")
}

fn point(revision: i64, time_ms: u64) -> Point {
    Point { revision: Revision(revision), time_ms }
}

fn full_snapshot(revision: i64, time_ms: u64) -> ObjectName {
    let kind = ObjectKind::Full { recipients: 7 };
    ObjectName {
        timeline: timeline(1),
        end: point(revision, time_ms),
        kind,
        tag: RevisionTag(0xab),
        is_encrypted: true,
    }
}

fn incremental(from: i64, to: i64, time_ms: u64) -> ObjectName {
    ObjectName { kind: ObjectKind::Incremental { from: Revision(from) }, ..full_snapshot(to, time_ms) }
}

/// A prefix without claims or parents.
fn catalog(names: &[ObjectName]) -> Catalog {
    claimed(names, &[], &[])
}

/// Each timeline of `children` has timeline 1 as its parent, at revision 2. Each claim names timeline 1 as the newest.
fn claimed(names: &[ObjectName], children: &[u32], claims: &[Claim]) -> Catalog {
    let mut catalog = Catalog { written_ms: 1000, ..Catalog::default() };
    names
        .iter()
        .for_each(|name| catalog.timeline_mut(name.timeline).objects.push(StoredObject { name: *name, bytes: 1 }));
    let name = |(number, claim): (u32, &Claim)| ClaimName { number, claim: *claim, newest: Some(timeline(1)) };
    catalog.claims.names = (1..).zip(claims).map(name).collect();
    let parents = children
        .iter()
        .map(|child| (timeline(*child), TimelineParent { timeline: timeline(1), revision: Revision(2) }));
    catalog.ownership = Ownership::of(&catalog, parents.collect());
    catalog
}

fn of_timeline(nth: u32, name: ObjectName) -> ObjectName {
    ObjectName { timeline: timeline(nth), ..name }
}

fn key(nth: u32, parent: Option<u32>) -> TimelineKey {
    let parent = parent.map(|parent| TimelineParent { timeline: timeline(parent), revision: Revision(1) });
    TimelineKey { id: timeline(nth), parent, secret: TimelineSecret([0; 32]) }
}

fn chosen(at: Moment, catalog: &Catalog) -> Option<TimelineId> {
    RestoreRequest { at, ..RestoreRequest::default() }.choose_timeline(catalog).map(|found| found.id).ok()
}

fn changed(rng: &mut Rng, bytes: &[u8]) -> Vec<u8> {
    let mut changed = bytes.to_vec();
    let at = rng.below(bytes.len());
    changed.splice(at..=at, vec![rng.number().to_le_bytes()[0]; rng.below(3)]);
    changed
}

#[test]
fn names_are_pinned_and_only_exact_ones_are_read() {
    let mut rng = Rng::new(seed());
    for (name, file) in [
        (full_snapshot(12, 34), "full/0000000000000000012-00000000000034-00000000000000ab-00000007.db.gz.age"),
        (
            incremental(5, 12, 34),
            "piece/0000000000000000012-0000000000000000005-00000000000034-00000000000000ab.chg.gz.age",
        ),
    ] {
        let path = format!("v1/00000000000100000000/{file}");
        assert_eq!((name.path(), ObjectName::parse(&path)), (path.clone(), Some(name)));
        for _ in 0..2000 {
            let other = String::from_utf8_lossy(&changed(&mut rng, path.as_bytes())).into_owned();
            assert!(ObjectName::parse(&other).is_none_or(|read| read.path() == other), "{other}");
        }
    }
}

#[test]
fn an_incremental_reads_back_and_no_other_bytes_make_the_reader_panic() {
    let change =
        |main, kind| Arc::new(Change { key: "k".into(), at: RevisionPair { main: Revision(main), sub: 0 }, kind });
    let put = ChangeKind::Put { create: Revision(5), version: 1, lease: 9, value: "v".into() };
    let user = User::new(Some(PasswordHash("hash".into())), ["r".to_owned()].into());
    let role = Role::new(vec![Permission { kind: 2, key: "a".into(), range_end: "b".into() }]);
    let access = Some(Arc::new(Access::new(true, 4, [("u".to_owned(), user)], [("r".to_owned(), role)])));
    let granted = [(LeaseId(9), 60)].into();
    let incremental = Incremental {
        secret: TimelineSecret([3; 32]),
        from: Revision(5),
        end: point(6, 9000),
        previous_tag: RevisionTag(1),
        confirmed: Revision(4),
        marks: vec![(2000, Revision(5)), (7000, Revision(6))],
        named_leases: [(LeaseId(9), 60)].into(),
        tables: Some(TableChanges {
            is_whole: false,
            granted,
            ended: vec![LeaseId(8)],
            access_revision: 4,
            is_auth_enabled: true,
            access,
        }),
        changes: vec![change(5, put), change(6, ChangeKind::Tombstone)],
    };
    assert_eq!([1999, 2000, 6999, 7000].map(|time_ms| incremental.reached_at(time_ms).0), [4, 5, 5, 6]);
    let mut bytes = Vec::new();
    incremental.encode(&mut bytes).expect("memory takes it");
    assert_eq!(Incremental::decode(bytes.clone().into()), Ok(incremental));
    let bytes = Bytes::from(bytes);
    assert!((0..bytes.len()).all(|len| Incremental::decode(bytes.slice(..len)).is_err()));
    let mut rng = Rng::new(seed());
    for _ in 0..5000 {
        // With a right checksum, so that the parser is reached.
        let mut other = changed(&mut rng, &bytes.slice(..bytes.len() - 4));
        other.extend(crc32fast::hash(&other).to_le_bytes());
        assert!(Incremental::decode(other.into()).ok().is_none_or(|read| read.first_missing_revision().is_none()));
    }
}

#[test]
fn a_span_ends_at_a_gap_and_overlaps_are_harmless() {
    let names = [
        full_snapshot(1, 1),
        incremental(2, 4, 2),
        incremental(3, 6, 3),
        incremental(7, 6, 4),
        incremental(9, 9, 5),
        full_snapshot(9, 5),
        incremental(12, 13, 6),
    ];
    let catalog = catalog(&names);
    let stored = catalog.timeline(timeline(1)).expect("it is there");
    let spans: Vec<_> = stored.spans().iter().map(|span| (span.first, span.last)).collect();
    assert_eq!(spans, [(point(1, 1), point(6, 4)), (point(9, 5), point(9, 5))]);
    assert_eq!(stored.stray_incrementals().map(|stray| stray.name).collect::<Vec<_>>(), [incremental(12, 13, 6)]);
}

#[test]
fn pruning_keeps_what_a_restore_needs_whatever_the_clock_says() {
    let older = of_timeline(0, full_snapshot(1, 90));
    let names = [
        older,
        full_snapshot(1, 100),
        incremental(2, 3, 200),
        full_snapshot(3, 200),
        incremental(4, 5, 300),
        full_snapshot(5, 300),
        incremental(6, 6, 400),
    ];
    let all = catalog(&names);
    let needless =
        |pruning: Pruning, of: &Catalog| pruning.needless(of).iter().map(|object| object.name).collect::<Vec<_>>();
    let by_server = |now_ms, keep_ms| needless(Pruning::of_owner(&all, &key(1, Some(0)), now_ms, keep_ms), &all);
    assert_eq!(by_server(500, 450), []);
    assert_eq!(by_server(500, 405), [], "the own line does not cover that time");
    assert_eq!(by_server(500, 301), [older]);
    assert_eq!(needless(Pruning::of_owner(&all, &key(1, None), 500, 301), &all), [], "it is no ancestor");
    let kept_longer = Catalog { keeps_ms: [(timeline(0), 405)].into(), ..all.clone() };
    assert_eq!(needless(Pruning::of_owner(&kept_longer, &key(1, Some(0)), 500, 301), &kept_longer), []);
    assert_eq!(by_server(500, 300), [older, full_snapshot(1, 100), incremental(2, 3, 200)]);
    assert_eq!(by_server(u64::MAX, 1), by_server(500, 300));
    assert_eq!(by_server(u64::MAX, 950), [], "the bucket's clock does not agree");
    assert_eq!(needless(Pruning::before(&all, None, u64::MAX).expect("one line counts"), &all).len(), 5);
    let young = catalog(&[older, full_snapshot(1, 100)]);
    assert_eq!(needless(Pruning::of_owner(&young, &key(1, Some(0)), 1000, 1), &young), []);
}

#[test]
fn a_timeline_is_chosen_unasked_only_if_no_other_may_have_a_later_state() {
    let later = |name| of_timeline(30, name);
    let chosen = |at, names: &[ObjectName]| chosen(at, &catalog(names));
    assert_eq!(
        chosen(Moment::Newest, &[full_snapshot(1, 10), incremental(2, 2, 20), later(full_snapshot(90, 30))]),
        Some(timeline(30))
    );
    let emptied = [full_snapshot(1, 10), incremental(2, 2, 20), later(full_snapshot(1, 30))];
    assert_eq!(chosen(Moment::Newest, &emptied), None, "an empty store has replaced the first one");
    let drill = [full_snapshot(1, 10), incremental(2, 2, 40), later(full_snapshot(90, 30))];
    let headless = [full_snapshot(1, 10), incremental(2, 2, 20), later(incremental(91, 91, 30))];
    for names in [drill, headless] {
        assert_eq!([Moment::Newest, Moment::Time(35)].map(|at| chosen(at, &names)), [None, None]);
        assert_eq!(
            [Moment::Time(25), Moment::Revision(Revision(2))].map(|at| chosen(at, &names)),
            [Some(timeline(1)); 2]
        );
        assert!(Pruning::before(&catalog(&names), None, u64::MAX).is_err());
    }
}

#[test]
fn the_descriptions_of_0_3_0_and_0_4_0_are_read() {
    let older = r#"{"format":1,"cluster":"ed73eeee7f534f90","begun_ms":1798331088190,"parent":null}"#;
    let newer =
        r#"{"format":1,"cluster":"9352d99afde840d8","begun_ms":1798522476165,"parent":null,"keep_ms":604800000}"#;
    let keep_ms = |json: &str| serde_json::from_str::<TimelineDescription>(json).expect("a description").keep_ms;

    assert_eq!([keep_ms(older), keep_ms(newer)], [None, Some(604_800_000)]);
}

#[test]
fn names_of_claims_are_pinned_and_only_exact_ones_are_read() {
    let mut rng = Rng::new(seed());
    for (claim, middle, detail) in [
        (
            Claim::Ask { timeline: timeline(2), resumes: Some(timeline(1)) },
            "ask-00000000000200000000",
            "00000000000100000000",
        ),
        (Claim::Refuse(timeline(2)), "refuse-00000000000200000000", "none"),
        (Claim::Begin { timeline: timeline(2), after: Revision(9) }, "begin-00000000000200000000", "9"),
        (Claim::Contest(timeline(2)), "contest-00000000000200000000", "none"),
        (Claim::HandOver(None), "handover-none", "none"),
    ] {
        let name = ClaimName { number: 7, claim, newest: Some(timeline(1)) };
        let path = format!("v1/claims/0000000007-{middle}-00000000000100000000-{detail}");
        assert_eq!((name.path(), ClaimName::parse(&path)), (path.clone(), Some(name)));
        for _ in 0..1000 {
            let other = String::from_utf8_lossy(&changed(&mut rng, path.as_bytes())).into_owned();
            assert!(ClaimName::parse(&other).is_none_or(|read| read.path() == other), "{other}");
        }
    }
}

#[test]
fn a_successor_is_current_whatever_its_clock_says_unless_its_parent_went_on() {
    let names = [full_snapshot(1, 100), incremental(2, 2, 200), of_timeline(2, full_snapshot(90, 50))];
    let begin = |after| Claim::Begin { timeline: timeline(2), after: Revision(after) };
    let newest = |claims: &[Claim]| chosen(Moment::Newest, &claimed(&names, &[2], claims));
    assert_eq!(newest(&[]), Some(timeline(2)), "an earlier release restored it");
    assert_eq!(newest(&[begin(2)]), Some(timeline(2)));
    assert_eq!(newest(&[begin(1)]), None);
    assert_eq!(newest(&[begin(2), Claim::Contest(timeline(1))]), None);
    for winner in [timeline(1), timeline(2)] {
        assert_eq!(newest(&[begin(1), Claim::HandOver(Some(winner))]), Some(winner));
    }
}

#[test]
fn only_an_owner_a_restored_or_a_forced_store_is_admitted() {
    use Admission::{Contest, Denied, Resume, Return, Succeed};
    let writes = |nth| StoreOrigin::Writes(timeline(nth));
    let origins = [
        StoreOrigin::Unknown,
        writes(1),
        writes(2),
        writes(3),
        StoreOrigin::Restored(timeline(1)),
        StoreOrigin::Restored(timeline(7)),
        StoreOrigin::Continues(timeline(1)),
        StoreOrigin::Diverged(timeline(2)),
    ];
    let after = |claim: Claim| {
        let claims = [Claim::Begin { timeline: timeline(2), after: Revision(1) }, claim];
        let catalog = claimed(&[full_snapshot(1, 10), of_timeline(2, full_snapshot(90, 30))], &[2], &claims);
        origins.map(|origin| catalog.admission(origin))
    };

    assert_eq!(after(Claim::Refuse(timeline(9))), [Denied, Return, Resume, Denied, Succeed, Denied, Contest, Contest]);
    let handed_over = after(Claim::HandOver(Some(timeline(3))));
    assert_eq!(handed_over, [Denied, Denied, Denied, Resume, Succeed, Denied, Denied, Denied]);
    assert_eq!(after(Claim::HandOver(None)), [Succeed, Denied, Denied, Succeed, Succeed, Succeed, Succeed, Succeed]);
}

#[test]
fn a_store_that_waits_for_the_prefix_is_a_fault_until_the_owner_or_an_operator_answers() {
    let fault = |claims: &[Claim]| claimed(&[full_snapshot(1, 10)], &[], claims).owner_fault();
    let ask = Claim::Ask { timeline: timeline(2), resumes: None };

    assert!(matches!(fault(&[ask]), Some(OwnerFault::Applicant(applicant)) if applicant == timeline(2)));
    assert!(matches!(fault(&[ask, Claim::HandOver(None)]), Some(OwnerFault::Vacant)));
    assert!(matches!(fault(&[ask, Claim::HandOver(Some(timeline(2)))]), Some(OwnerFault::IdleOwner(_))));
    assert!(matches!(fault(&[ask, Claim::Contest(timeline(2))]), Some(OwnerFault::Conflict(_))));
    let restart = Claim::Ask { timeline: timeline(3), resumes: Some(timeline(1)) };
    for answer in [Claim::Refuse(timeline(2)), Claim::HandOver(Some(timeline(1))), restart] {
        assert!(fault(&[ask, answer]).is_none(), "{answer:?}");
    }
}

#[test]
fn a_lineage_includes_the_timeline_that_has_replaced_it_and_no_rival_or_stranger() {
    let names = [full_snapshot(1, 10), incremental(2, 2, 20), of_timeline(2, full_snapshot(90, 30))];
    let end = |children: &[u32], claim| claimed(&names, children, &[claim]).end_of_lineage(timeline(1));
    let hand_over = Claim::HandOver(Some(timeline(2)));

    assert_eq!([end(&[2], hand_over), end(&[], hand_over)], [Some(point(90, 30)); 2]);
    assert_eq!(end(&[2], Claim::Contest(timeline(2))), Some(point(2, 20)));

    let began_empty = [&names[..2], &[of_timeline(2, full_snapshot(1, 25)), names[2]]].concat();
    assert_eq!(claimed(&began_empty, &[], &[hand_over]).end_of_lineage(timeline(1)), Some(point(2, 20)));
}

#[test]
fn each_loss_is_found_once_unless_it_is_known_or_can_be_written_again() {
    let all = [
        full_snapshot(1, 10),
        incremental(2, 2, 20),
        incremental(3, 3, 30),
        full_snapshot(3, 30),
        incremental(4, 4, 40),
        full_snapshot(9, 90),
    ];
    let without = |lost: &[usize]| {
        let names: Vec<_> = (0..).zip(all).filter(|(nth, _)| !lost.contains(nth)).map(|(_, name)| name).collect();
        catalog(&names).timeline(timeline(1)).expect("it is there").clone()
    };
    let losses = |lost: &[usize], settled, stored, kept_ms| {
        let mut watch = LossWatch::of(&without(&[5]));
        watch.note_span_start(point(9, 90));
        let found = watch.compare(&without(lost), Revision(settled), Revision(stored), kept_ms);
        assert_eq!(watch.compare(&without(lost), Revision(settled), Revision(stored), kept_ms), []);
        found
    };
    let hole = Loss::Hole(Hole { before: point(1, 10), after: point(3, 30) });
    assert_eq!(losses(&[], 9, 9, 0), []);
    assert_eq!(losses(&[1], 9, 9, 0), [hole]);
    assert_eq!(losses(&[1], 2, 9, 0), [], "the piece may be under way");
    assert_eq!(losses(&[1], 9, 1, 0), [], "the piece is written again");
    assert_eq!(losses(&[0], 9, 9, 0), [hole]);
    assert_eq!(losses(&[0], 9, 9, 30), [], "the writer prunes");
    assert_eq!(losses(&[0, 1, 2], 9, 9, 0), [Loss::Before(point(3, 30))]);
}

#[test]
fn a_snapshot_is_read_on_while_its_reader_waits_and_keeps_its_order() {
    let (report, reads) = mpsc::channel();
    let mut chunks = ["a", "b", "c"].map(Bytes::from).into_iter();
    let source = move || {
        report.send(()).expect("the test listens");
        Ok(chunks.next())
    };
    let all = with_read_ahead(source, Duration::from_millis(1), &|| true, |next| {
        (0..2).for_each(|_| reads.recv_timeout(Duration::from_secs(60)).expect("it is read ahead"));
        std::iter::from_fn(|| next().expect("no read fails")).collect::<Vec<_>>()
    });
    assert_eq!(all, ["a", "b", "c"]);
}

#[test]
fn a_snapshot_is_dropped_while_its_reader_waits_once_it_may_not_go_on() {
    let (report, reads) = mpsc::channel();
    let source = move || Ok(report.send(()).ok().map(|()| Bytes::new()));
    with_read_ahead(source, Duration::ZERO, &|| false, |next| {
        assert_eq!(reads.recv_timeout(Duration::from_secs(60)), Err(mpsc::RecvTimeoutError::Disconnected));
        assert_eq!(next(), Err(crate::BackupError::Cancelled));
    });
}

#[test]
fn an_upload_that_is_missing_or_cut_is_found_once_unless_a_later_full_snapshot_replaces_it() {
    let listing = |names: &[ObjectName]| catalog(names).timeline(timeline(1)).expect("it is there").clone();
    let users = incremental(2, 1, 20);
    let found = |bytes, names: &[ObjectName]| {
        let mut watch = LossWatch::of(&listing(&[full_snapshot(1, 10)]));
        watch.note_upload(StoredObject { name: users, bytes });
        [(); 3].map(|()| watch.lost_upload(&listing(names)))
    };
    assert_eq!(found(1, &[full_snapshot(1, 10), users]), [None; 3]);
    assert_eq!(found(2, &[full_snapshot(1, 10), users]), [None, Some(users), None]);
    assert_eq!(found(1, &[full_snapshot(1, 10)]), [None, Some(users), None]);
    assert_eq!(found(1, &[full_snapshot(1, 30)]), [None; 3]);
}

#[test]
fn a_time_after_a_jump_of_the_clock_is_obscure() {
    let all = catalog(&[full_snapshot(1, 10), incremental(2, 2, 20), incremental(3, 3, 9_000_000)]);
    let stored = all.timeline(timeline(1)).expect("it is there");
    assert_eq!(stored.misdating(8_900_000), None);
    let misdating = stored.misdating(30).expect("the last piece lies ahead");
    let moments = [Moment::Time(20), Moment::Time(21), Moment::Newest, Moment::Revision(Revision(3))];
    assert_eq!(moments.map(|moment| misdating.obscures(moment)), [false, true, false, false]);
}

/// Only clients are built here. Nothing is sent.
#[test]
fn no_setting_makes_the_opening_of_a_bucket_panic() {
    let mut rng = Rng::new(seed());
    let valid = ["s3://bucket/a", "http://127.0.0.1:1", "eu-1", "key"];
    let mut opened = 0;
    for _ in 0..300 {
        let wrong = rng.below(valid.len());
        let mut nth = 0..;
        let [url, endpoint, region, key] = valid.map(|text| match nth.next() == Some(wrong) {
            true => String::from_utf8_lossy(&changed(&mut rng, text.as_bytes())).into_owned(),
            false => text.to_owned(),
        });
        let variables =
            ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| (name.to_owned(), key.clone())).into();
        let settings = BucketSettings { url, endpoint: Some(endpoint), region: Some(region), ca_file: None, variables };
        opened += usize::from(Bucket::open(&settings).is_ok());
    }
    assert!((1..300).contains(&opened), "{opened}");
}

#[test]
fn a_time_that_the_current_timeline_has_pruned_is_not_taken_from_an_abandoned_one() {
    // The timeline 500 began at 500 ms, and has pruned all before 900 ms.
    let catalog =
        claimed(&[full_snapshot(1, 100), incremental(2, 2, 200), of_timeline(500, full_snapshot(9, 900))], &[500], &[]);

    let timelines = [200, 499, 500, 899, 900].map(|time_ms| chosen(Moment::Time(time_ms), &catalog));
    assert_eq!(timelines, [Some(timeline(1)), Some(timeline(1)), None, None, Some(timeline(500))]);
    let named = RestoreRequest { at: Moment::Time(600), timeline: Some(timeline(1)), ..RestoreRequest::default() };
    assert_eq!(named.choose_timeline(&catalog).expect("the user has chosen").id, timeline(1));
}

#[test]
fn a_parent_is_stored_under_the_name_line() {
    let parent = TimelineParent { timeline: timeline(1), revision: Revision(2) };
    let stored = r#"{"line":"00000000000100000000","revision":2}"#;
    assert_eq!(serde_json::to_string(&parent).expect("it is plain data"), stored);
    assert_eq!(serde_json::from_str::<TimelineParent>(stored).expect("it was stored"), parent);
}
