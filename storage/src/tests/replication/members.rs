//! Several keyspaces on one log, with the test as the engine of agreement.

use super::*;
use crate::fs::sim::{CrashStyle, Fault, FaultKind, Prng};
use crate::wal::frame::{FrameBuffer, FrameHeader};
use crate::wal::{AppendError, Colleagues, ReadIndex, Standing, StoredFrame, Wal};

#[derive(Default)]
struct Agreement {
    /// The position before the first frame.
    before: u64,
    frames: Vec<Bytes>,
    standing: Standing,
    starts: u64,
    lease_grace: Duration,
    wakes: Vec<Box<dyn Fn() + Send + Sync>>,
    /// Gets the next proposal instead of the log.
    detour: Option<std::sync::mpsc::Sender<Bytes>>,
}

#[derive(Clone, Default)]
pub(crate) struct SharedLog(Arc<Mutex<Agreement>>);

impl std::fmt::Debug for SharedLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SharedLog")
    }
}

impl SharedLog {
    fn commit(&self, mut frame: FrameBuffer) {
        let mut wal = self.0.lock().unwrap();
        frame.stamp(WalId(1), Position(wal.before + wal.frames.len() as u64 + 1));
        wal.frames.push(frame.into_bytes());
        wal.wakes.iter().for_each(|wake| wake());
    }

    pub(crate) fn elect(&self, leader: u64) {
        let term = self.standing().term + 1;
        self.0.lock().unwrap().standing = Standing { term, leader: Some(MemberId(leader)) };
        self.commit(FrameBuffer::new(&FrameHeader::of_term(term)));
    }

    /// The frame that `cause` makes a member propose. It does not reach the log.
    fn intercept(&self, cause: impl FnOnce()) -> Bytes {
        let (detour, caught) = std::sync::mpsc::channel();
        self.0.lock().unwrap().detour = Some(detour);
        cause();
        caught.recv().unwrap()
    }

    fn start(&self, machine: &Machine, id: u64) -> Keyspace {
        self.start_with(machine, id, small())
    }

    pub(crate) fn start_with(&self, machine: &Machine, id: u64, options: Options) -> Keyspace {
        let mut directory = MemberDirectory::lock(&dir(), options, &machine.environment()).unwrap();
        if !directory.is_member() {
            directory.become_member(1, MemberId(id)).unwrap();
        }
        self.0.lock().unwrap().starts += 1;
        directory.open(Box::new(self.clone())).unwrap()
    }
}

fn lock(machine: &Machine) -> Result<MemberDirectory, Error> {
    MemberDirectory::lock(&dir(), small(), &machine.environment())
}

impl Colleagues for SharedLog {
    fn standing(&self) -> Standing {
        self.0.lock().unwrap().standing
    }
    fn starts(&self) -> u64 {
        self.0.lock().unwrap().starts
    }
    fn on_change(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.0.lock().unwrap().wakes.push(wake);
    }
    /// Every frame arrives twice.
    fn propose(&self, frame: Bytes) {
        let detour = self.0.lock().unwrap().detour.take();
        match detour {
            Some(detour) => detour.send(frame).unwrap(),
            None => (0..2).for_each(|_| self.commit(FrameBuffer::from_stamped(&frame).unwrap())),
        }
    }
    fn lease_grace(&self) -> Duration {
        self.0.lock().unwrap().lease_grace
    }
    fn read_index(&self) -> ReadIndex {
        Box::pin(std::future::ready(Ok(Position(self.end().0 - 1))))
    }
}

impl Wal for SharedLog {
    fn id(&self) -> WalId {
        WalId(1)
    }
    fn first(&self) -> Position {
        Position(self.0.lock().unwrap().before + 1)
    }
    fn digest_near(&self, _: Position) -> Option<(Position, Digest)> {
        None
    }
    fn end(&self) -> Position {
        Position(self.first().0 + self.0.lock().unwrap().frames.len() as u64)
    }
    fn append(&mut self, _: &mut FrameBuffer, _: Digest) -> Result<Position, AppendError> {
        panic!("a member proposes")
    }
    fn read(&mut self, position: Position, _: usize) -> Result<Vec<StoredFrame>, Error> {
        let number = (position.0 - self.first().0) as usize;
        Ok(self
            .0
            .lock()
            .unwrap()
            .frames
            .get(number)
            .map(|bytes| StoredFrame { position, bytes: bytes.clone() })
            .into_iter()
            .collect())
    }
    fn trim(&mut self, _: Position) -> Result<bool, Error> {
        Ok(false)
    }
    fn size_bytes(&self) -> u64 {
        0
    }
    fn colleagues(&self) -> Option<Arc<dyn Colleagues>> {
        Some(Arc::new(self.clone()))
    }
}

/// Three members with one clock; the first leads.
fn three() -> (SharedLog, [Machine; 3], [Keyspace; 3]) {
    let (wal, clock) = (SharedLog::default(), Arc::<TestClock>::default());
    let machines = [100, 200, 300].map(|seed| Machine { clock: clock.clone(), ..Machine::new(seed) });
    let members = [0, 1, 2].map(|number| wal.start(&machines[number], number as u64 + 1));
    wal.elect(1);
    (wal, machines, members)
}

fn version(keyspace: &Keyspace, name: &str) -> i64 {
    keyspace.server().barrier().unwrap();
    get(keyspace, name).map_or(0, |kv| kv.version)
}

#[test]
fn of_three_swaps_at_once_one_wins_through_flushes_restarts_and_elections() {
    let ((wal, mut machines, mut members), mut random) = (three(), Prng::new(1));
    for round in 0..200 {
        let unchanged = Compare {
            range: KeyRange::single(key("a")),
            result: CompareResult::Equal,
            target: CompareTarget::Version(round),
        };
        let swap = Txn { compares: vec![unchanged], success: vec![Op::Put(put("a", ""))], failure: Vec::new() };
        let won = members.each_ref().map(|member| member.txn(swap.clone())).map(|swap| swap.wait().unwrap().succeeded);
        assert_eq!(won.iter().filter(|won| **won).count(), 1);
        let one = random.below(3) as usize;
        match random.below(12) {
            0 => members[one].flush().unwrap(),
            1 => wal.elect(one as u64 + 1),
            2 => drop(members[one].compact(round + 2).wait().unwrap()),
            3 => {
                machines[one] = machines[one].after_power_cut(CrashStyle::Sectors);
                members[one] = wal.start(&machines[one], 0);
            }
            _ => {}
        }
        assert_eq!(members.each_ref().map(|member| version(member, "a")), [round + 1; 3]);
        assert!(members.iter().all(|member| member.status().digest == members[0].status().digest));
    }
}

fn count(member: &Keyspace) -> i64 {
    member.range(&RangeRequest::new(KeyRange::all())).unwrap().count
}

/// The second member, after the leader has ended between two stages of an expiry.
fn with_half_expired_lease() -> (SharedLog, [Machine; 3], Keyspace, LeaseId) {
    const KEYS: i64 = 100;
    let (wal, machines, [first, second, _]) = three();
    drop(first);
    let directory = lock(&machines[0]).unwrap().deletion_bytes(4 << 10);
    wal.0.lock().unwrap().starts += 1;
    let first = directory.open(Box::new(wal.clone())).unwrap();
    let lease = first.lease_grant(None, 10).wait().unwrap().id;
    let puts = (0..KEYS).map(|number| Op::Put(put(&format!("{number:03}"), "").with_lease(lease)));
    first.txn(Txn { success: puts.collect(), ..Txn::default() }).wait().unwrap();

    // The mark and one stage get through.
    let mut proposal = wal.intercept(|| {
        machines[0].clock.advance(11_000);
        first.hooks().poke();
    });
    for _ in 0..2 {
        proposal = wal.intercept(|| wal.commit(FrameBuffer::from_stamped(&proposal).unwrap()));
    }
    drop(first);
    second.server().barrier().unwrap();
    assert!((1..KEYS).contains(&count(&second)));
    (wal, machines, second, lease)
}

#[test]
fn a_lease_that_has_lost_keys_is_renewed_by_no_later_leader() {
    let (wal, machines, second, lease) = with_half_expired_lease();
    let left = count(&second);

    // The next leader knows the mark only from its database file.
    second.close().unwrap();
    let second = wal.start(&machines[1], 2);
    wal.elect(2);
    assert_eq!(second.lease_keep_alive(lease).wait(), Ok(None));
    assert_eq!(second.server().renew_lease_unconfirmed(lease), None);

    // An older leader may have promised a whole TTL.
    machines[1].clock.advance(9000);
    assert_eq!((second.lease_keep_alive(lease).wait(), count(&second)), (Ok(None), left));
    machines[1].clock.advance(1001);
    assert_eq!((second.lease_keep_alive(lease).wait(), count(&second)), (Ok(None), 0));
}

/// Restores the snapshot, without its hash, as a new cluster, and renews the lease there.
fn renew_after_restore(mut snapshot: SnapshotStream, lease: LeaseId) -> Option<i64> {
    let chunks: Vec<Bytes> = std::iter::from_fn(|| snapshot.next_piece().unwrap()).collect();
    let machine = Machine::new(7);
    let path = std::path::Path::new("/snapshot");
    fs::FileSystem::open(&machine.disk, path, fs::OpenMode::CreateNew).unwrap().write_at(0, &chunks.concat()).unwrap();
    let file = SnapshotFile::open(&machine.disk, path, true).unwrap();
    file.restore(&dir(), 0, &small(), &machine.environment()).unwrap();

    // `lock` would open it as a single node, which could expire the lease before the member sees it.
    let (mut directory, _) = MemberDirectory::lock_filled(&dir(), small(), &machine.environment()).unwrap();
    let wal = SharedLog::default();
    wal.0.lock().unwrap().before = directory.flushed().unwrap().unwrap().0;
    directory.become_member(1, MemberId(1)).unwrap();
    drop(directory);

    let member = wal.start(&machine, 1);
    wal.elect(1);
    member.server().barrier().unwrap();
    member.lease_keep_alive(lease).wait().unwrap()
}

#[test]
fn a_lease_that_has_lost_keys_is_not_renewed_after_a_restore() {
    let (_wal, _machines, second, lease) = with_half_expired_lease();
    assert_eq!(renew_after_restore(second.snapshot().without_hash(), lease), None);
}

/// etcd's row cannot say that a lease has expired: a time left of 0 or less means the whole TTL. Without the row, etcd
/// would keep the remaining keys for ever.
#[test]
fn a_lease_that_has_lost_keys_has_its_whole_ttl_in_the_rows_of_etcd() {
    let (_wal, _machines, second, lease) = with_half_expired_lease();
    let mut snapshot = second.snapshot();
    let chunks: Vec<Bytes> = std::iter::from_fn(|| snapshot.next_piece().unwrap()).collect();

    // etcd's row: the id in field 1 and the TTL in field 2. A time left would follow as field 3.
    let mut row = vec![0x08];
    let mut id = lease.0.cast_unsigned();
    while id >= 0x80 {
        row.push(id.to_le_bytes()[0] | 0x80);
        id >>= 7;
    }
    row.extend([id.to_le_bytes()[0], 0x10, 10]);
    let file = chunks.concat();
    let after_ttl = file.windows(row.len() + 1).find(|bytes| bytes.starts_with(&row)).and_then(<[u8]>::last);
    assert_ne!(*after_ttl.expect("the lease has its row"), 0x18);
}

#[test]
fn only_the_leader_keeps_time_and_a_restart_of_another_changes_nothing() {
    let (wal, machines, [leader, follower, _]) = three();
    let id = follower.lease_grant(None, 3).wait().unwrap().id;
    follower.put(Put { lease: PutLease::Attach(id), ..put("leased", "") }).wait().unwrap();
    for _ in 0..3 {
        assert_eq!(leader.lease_keep_alive(id).wait(), Ok(Some(3)));
        assert_eq!(follower.lease_keep_alive(id).wait(), Err(Error::OutcomeUnknown));
        machines[0].clock.advance(2900);
        let restarted = wal.start(&machines[2].after_power_cut(CrashStyle::KeepNone), 0);
        [&follower, &restarted, &leader].iter().for_each(|member| drop(member.put(put("other", "")).wait().unwrap()));
        assert_eq!(version(&follower, "leased"), 1);
    }
    machines[0].clock.advance(200);
    assert_eq!((leader.lease_keep_alive(id).wait(), version(&follower, "leased")), (Ok(None), 0));
}

#[test]
fn a_new_leader_keeps_a_lease_for_the_grace_period_even_if_it_renews_it() {
    let wal = SharedLog::default();
    wal.0.lock().unwrap().lease_grace = Duration::from_secs(2);
    let machine = Machine::new(1);
    let member = wal.start(&machine, 1);
    wal.elect(2);
    let [idle, renewed] = [(); 2].map(|()| member.lease_grant(None, 3).wait().unwrap().id);

    wal.elect(1);
    assert_eq!(member.lease_keep_alive(renewed).wait(), Ok(Some(3)));
    assert_eq!(member.lease_time_to_live(idle, false).unwrap().unwrap().ttl, 3);
    let later = member.lease_grant(None, 3).wait().unwrap().id;

    machine.clock.advance(4900);
    assert_eq!([renewed, later].map(|id| member.server().renew_lease_unconfirmed(id)), [Some(3), None]);
    assert_eq!(member.lease_keep_alive(later).wait(), Ok(None));
    assert_eq!(member.leases(), [idle, renewed]);

    machine.clock.advance(200);
    assert_eq!([idle, renewed].map(|id| member.lease_keep_alive(id).wait()), [Ok(None), Ok(Some(3))]);
}

#[test]
fn a_new_term_voids_the_expiry_that_the_last_leader_proposed() {
    let (wal, machines, [old, new, _]) = three();
    let id = old.lease_grant(None, 3).wait().unwrap().id;
    let expiry = wal.intercept(|| {
        machines[0].clock.advance(4000);
        old.hooks().poke();
    });
    // The old leader must not propose it again before the term's frame is in the log.
    drop(old);
    wal.elect(2);
    wal.propose(expiry);
    assert_eq!(new.lease_keep_alive(id).wait(), Ok(Some(3)));
}

#[test]
fn a_late_frame_of_a_dead_process_counts_only_before_the_first_of_its_successor() {
    for early in [true, false] {
        let (wal, machines, [dead, ..]) = three();
        let late = wal.intercept(|| drop(dead.put(put("late", ""))));
        drop(dead);
        let successor = wal.start(&machines[0].after_power_cut(CrashStyle::KeepNone), 0);
        if early {
            wal.propose(late.clone());
        }
        successor.put(put("new", "")).wait().unwrap();
        wal.propose(late);
        assert_eq!([version(&successor, "late"), version(&successor, "new")], [i64::from(early), 1]);
    }
}

#[test]
fn a_member_that_got_the_state_skips_repeated_frames_and_refuses_a_state_with_a_chunk_missing() {
    let (wal, _, [sender, ..]) = three();
    let frame = wal.intercept(|| drop(sender.put(put("once", vec![7; 20_000]))));
    wal.propose(frame.clone());
    let chunks: Vec<_> = sender.replica().state_pieces(Position(3)).unwrap().collect();
    let machine = Machine::new(400);
    let mut directory = lock(&machine).unwrap();
    for missing in (0..chunks.len()).filter(|number| chunks[*number].as_ref().unwrap().len() > 1) {
        let mut rest = chunks.clone();
        rest.remove(missing).unwrap();
        assert!(matches!(directory.receive(rest.into_iter(), |_| Ok(())), Err(Error::Corrupt { .. })), "{missing}");
    }
    directory.receive(chunks.into_iter(), |_| Ok(())).unwrap();
    directory.become_member(1, MemberId(4)).unwrap();
    let receiver = directory.open(Box::new(wal.clone())).unwrap();
    wal.propose(frame);
    receiver.put(put("new", "")).wait().unwrap();
    assert_eq!([version(&receiver, "once"), version(&sender, "new")], [1, 1]);
    receiver.verify().unwrap();
}

#[test]
fn a_power_cut_at_any_step_from_single_to_member_and_back_loses_nothing() {
    let original = Machine::new(1);
    original.open().unwrap().put(put("a", "")).wait().unwrap();
    let wal = SharedLog(Arc::new(Mutex::new(Agreement { before: 1, ..Agreement::default() })));
    wal.elect(9);
    for step in 1.. {
        let machine = original.after_power_cut(CrashStyle::KeepAll);
        machine.disk.inject(Fault::new(FaultKind::Freeze, step));
        let converted = lock(&machine).and_then(|mut directory| {
            directory.open_records()?;
            directory.become_member(1, MemberId(1))?;
            directory.become_single(Box::new(wal.clone()))
        });
        let after = machine.after_power_cut(CrashStyle::Sectors);
        if MemberDirectory::exists(&dir(), &after.environment()).unwrap() {
            assert!(after.open().unwrap_err().to_string().contains("member of a cluster"));
            lock(&after).unwrap().become_single(Box::new(wal.clone())).unwrap();
        }
        assert_eq!(after.open().unwrap().put(put("a", "")).wait().unwrap().revision, Revision(3), "step {step}");
        if converted.is_ok() && !machine.disk.is_frozen() {
            return assert!(step > 50);
        }
    }
}

#[test]
fn late_writes_of_callers_that_are_gone_never_apply_and_the_others_do() {
    let (wal, machines, [member, other, _]) = three();
    let mut in_frame = None;
    let late = wal.intercept(|| in_frame = Some(member.put(put("in frame", ""))));
    let queued = member.put(put("queued", ""));
    let patient = member.put(put("patient", ""));
    drop((in_frame, queued));
    machines[0].clock.advance(20_000);
    member.hooks().poke();
    patient.wait().unwrap();
    wal.propose(late);
    assert_eq!(["in frame", "queued", "patient"].map(|name| version(&other, name)), [0, 0, 1]);
}

#[test]
fn a_frame_that_overtakes_its_fence_applies_once() {
    let (wal, machines, [member, other, _]) = three();
    let mut outcome = None;
    let frame = wal.intercept(|| outcome = Some(member.put(put("first", ""))));
    let fence = wal.intercept(|| {
        drop(outcome);
        machines[0].clock.advance(2000);
        member.hooks().poke();
    });
    wal.propose(frame.clone());
    member.put(put("second", "")).wait().unwrap();
    wal.propose(fence);
    wal.propose(frame);
    member.put(put("second", "")).wait().unwrap();
    assert_eq!([version(&other, "first"), version(&other, "second")], [1, 2]);
}

#[test]
fn the_commands_of_a_void_frame_are_decided_again() {
    let (wal, _, [member, other, _]) = three();
    let absent =
        Compare { range: KeyRange::single(key("a")), result: CompareResult::Equal, target: CompareTarget::Version(0) };
    let create = Txn { compares: vec![absent], success: vec![Op::Put(put("a", ""))], failure: Vec::new() };
    let mut outcome = None;
    wal.intercept(|| outcome = Some(member.txn(create)));
    other.put(put("a", "")).wait().unwrap();
    // A frame that this member wrote before its directory went back.
    let header = FrameHeader { member: MemberId(1), generation: 1 << 40, ..FrameHeader::of_term(0) };
    wal.commit(FrameBuffer::new(&header));
    assert!(!outcome.unwrap().wait().unwrap().succeeded);
    assert_eq!(version(&other, "a"), 1);
}

#[test]
fn frames_of_another_history_end_no_member_and_raise_doubt() {
    let (wal, _, members) = three();
    let applied = Position(wal.end().0 - 1);
    let odd = FrameHeader { member: MemberId(9), applied, applied_digest: Digest([9; 16]), ..FrameHeader::of_term(1) };
    wal.commit(FrameBuffer::new(&odd));
    wal.commit(FrameBuffer::new(&FrameHeader { number: 7, ..odd }));
    for member in &members {
        member.replica().divergence_seen().wait().unwrap();
        member.put(put("a", "")).wait().unwrap();
    }
}

#[test]
fn fingerprints_agree_after_a_restart_and_show_keys_leases_and_users() {
    let (wal, machines, [first, ..]) = three();
    let now = |member: &Keyspace| {
        member.server().barrier().unwrap();
        member.replica().fingerprint(member.status().applied).unwrap()
    };
    let empty = now(&first);
    let begun = first.status().applied;
    let [gone, _] = [5, 6].map(|ttl| first.lease_grant(None, ttl).wait().unwrap().id);
    first.lease_revoke(gone).wait().unwrap();
    let role = crate::model::access::AccessChange::AddRole("reader".into());
    first.server().on_behalf_of(crate::model::access::Caller::Nobody).change_access(role).wait().unwrap().unwrap();
    assert_eq!(first.replica().changes_sum(begun, first.status().applied), Some(0));
    first.put(put("a", "")).wait().unwrap();
    assert!(first.replica().changes_sum(begun, first.status().applied).unwrap() > 0);
    let filled = now(&first);
    assert!(filled.leases != empty.leases && filled.access != empty.access);
    first.flush().unwrap();
    let restarted = wal.start(&machines[0].after_power_cut(CrashStyle::KeepNone), 0);
    assert_eq!(now(&restarted), filled);
    assert_eq!(restarted.replica().fingerprint(begun), None);
}

#[test]
fn samples_cover_all_keys_in_bounded_steps_whether_they_are_flushed_or_not() {
    let (_wal, _, [flushed, unflushed, _]) = three();
    let puts: Vec<_> = (0..300).map(|number| flushed.put(put(&format!("{number:03}"), "old"))).collect();
    let before = puts.into_iter().map(|put| put.wait().unwrap().revision).max().unwrap();
    let after = flushed.put(put("299", "new")).wait().unwrap().revision;
    flushed.flush().unwrap();
    unflushed.server().barrier().unwrap();
    let samples = |member: &Keyspace, revision| {
        let first = member.replica().sample_keys(KeyRange::all().start, revision).unwrap();
        let second = member.replica().sample_keys(first.next.clone().unwrap(), revision).unwrap();
        assert_eq!((first.next, second.next), (Some(key("256")), None));
        [first.checksum, second.checksum]
    };
    let ([same, old], [unchanged, new]) = (samples(&flushed, before), samples(&flushed, after));
    assert!(same == unchanged && old != new);
    assert_eq!(samples(&unflushed, after), [unchanged, new]);
}
