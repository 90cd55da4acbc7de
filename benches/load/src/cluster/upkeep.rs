//! The timetable of a run: compactions, an apiserver's restart, a snapshot, and the faults of members.

use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use crate::Failure;
use crate::cluster::fill;
use crate::cluster::link::{Link, Presence};
use crate::cluster::phase::{ELECTION, Phase};
use crate::cluster::run::{LONG_TIMEOUT, Run, TIMEOUT};
use crate::cluster::store::Store;
use crate::cluster::watches::{Watchers, ledgers};
use crate::connection::Connection;
use crate::pb::etcdserverpb as pb;

const COMPACT: &str = "/etcdserverpb.KV/Compact";
const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";

/// The timetable, in the plan's minutes.
pub(super) const COMPACTION_PERIOD: u32 = 5;
const RESTART_AT: u32 = 12;
const SNAPSHOT_AT: u32 = 18;
const FOLLOWER_STOPS_AT: u32 = 22;
const LEADER_DIES_AT: u32 = 26;
const END_AT: u32 = 30;

/// Runs the single acts, until minute 30. An act that takes too long delays the next, and the end.
pub(super) async fn acts(run: &Rc<Run>, store: &mut Store<'_>, watchers: &mut Watchers) -> Result<(), Failure> {
    let minute = run.plan.minute;
    run.reaches(minute * RESTART_AT).await;
    let began = Instant::now();
    run.during(Phase::List, watchers.restart_first(run)).await?;
    run.say(&format!("an apiserver has restarted, and listed everything in {:.1?}", began.elapsed()));

    run.reaches(minute * SNAPSHOT_AT).await;
    let began = Instant::now();
    let bytes =
        run.during(Phase::Snapshot, snapshot(run)).await.map_err(|failure| format!("the snapshot: {failure}"))?;
    run.say(&format!("a snapshot of {:.1} MB took {:.1?}", bytes as f64 / 1e6, began.elapsed()));

    if store.has_own_members() {
        run.reaches(minute * FOLLOWER_STOPS_AT).await;
        let follower = (store.leader().await? + 1) % run.members.len();
        set_presence(run, follower, Presence::Away);
        run.during(Phase::MemberDown, store.stop(follower)).await?;
        run.during(Phase::MemberDown, bring_back(run, store, follower, "the stopped follower")).await?;

        run.reaches(minute * LEADER_DIES_AT).await;
        let leader = store.leader().await?;
        set_presence(run, leader, Presence::Away);
        run.tally.borrow_mut().phases.leader_killed = Some(Instant::now());
        let election_end = run.elapsed() + ELECTION;
        store.kill(leader).await?;
        run.during(Phase::MemberDown, bring_back(run, store, leader, "the killed leader")).await?;
        // Without new writes, the wait for a call to the dead leader would look like a pause of all writes.
        run.reaches(election_end).await;
    }
    run.reaches(minute * END_AT).await;
    Ok(())
}

/// Starts a member again after a minute.
async fn bring_back(run: &Run, store: &mut Store<'_>, member: usize, name: &str) -> Result<(), Failure> {
    sleep(run.plan.minute).await;
    let took = store.start_again(member).await?;
    set_presence(run, member, Presence::BackSince(Instant::now()));
    run.say(&format!("{name} answers again, {took:.1?} after its start"));
    Ok(())
}

pub(super) fn set_presence(run: &Run, member: usize, presence: Presence) {
    if let Some(member) = run.members.get(member) {
        member.presence.set(presence);
    }
}

/// Reads a snapshot, and answers its length.
pub(super) async fn snapshot(run: &Run) -> Result<u64, Failure> {
    let mut connection = Link::new(&run.members, 0).connect().await.1?;
    let mut replies = timeout(TIMEOUT, connection.begin(SNAPSHOT, &pb::SnapshotRequest {})).await??;
    let mut bytes = 0;
    while let Some(chunk) = timeout(TIMEOUT, replies.next()).await?? {
        bytes += chunk.len() as u64;
    }
    if bytes == 0 { Err("it is empty".into()) } else { Ok(bytes) }
}

/// Compacts the fill and waits for its sweep, which would otherwise be charged to the writes of the run.
/// Ends after `settle` at the earliest, so that a faster server does not begin on a disk that is still busy.
pub(super) async fn sweep_fill(run: &Run, settle: Duration) -> Result<(), Failure> {
    let began = Instant::now();
    fill::renew_leases(run).await?;
    compact_physically(run, run.revision.get()).await?;
    println!("  swept in {:.1?}", began.elapsed());

    sleep(settle.saturating_sub(began.elapsed())).await;
    fill::renew_leases(run).await
}

/// Compacts, and waits for the sweeps of all members.
pub(super) async fn compact_physically(run: &Run, revision: i64) -> Result<(), Failure> {
    let request = pb::CompactionRequest { revision, physical: true };
    // Each member waits only for its own sweep.
    for turn in 0..run.members.len() as u64 {
        let link = Link::new(&run.members, turn);
        run.insist_for(LONG_TIMEOUT, &link, COMPACT, async |connection| compact(connection, &request).await).await?;
    }
    Ok(())
}

/// The newest revision that all watches have reached, and `limit` at most.
pub(super) fn delivered_up_to(run: &Run, limit: i64) -> i64 {
    ledgers(run).map(|ledger| ledger.borrow().delivered).fold(limit, i64::min)
}

/// Compacts in each period, to the revision of one period before.
pub(super) async fn compactions(run: &Run) -> Result<(), Failure> {
    let link = Link::new(&run.members, 0);
    let period = run.plan.minute * COMPACTION_PERIOD;
    let mut earlier = run.revision.get();
    let mut next = period;
    while run.reaches(next).await {
        // With short minutes, a list or a watch can be a whole period behind without being slow.
        let revision = delivered_up_to(run, earlier);
        earlier = run.revision.get();
        let request = pb::CompactionRequest { revision, physical: false };
        let compacted = run.insist(&link, COMPACT, async |connection| compact(connection, &request).await);
        run.during(Phase::Compaction, compacted).await?;
        run.say(&format!("compacted to revision {revision} of {earlier}"));

        // The store sweeps after its answer, and does not say for how long.
        run.during(Phase::Compaction, run.reaches(next + run.plan.minute)).await;
        next += period;
    }
    Ok(())
}

async fn compact(connection: &mut Connection, request: &pb::CompactionRequest) -> Result<(), Failure> {
    let is_done_already = |status: &Status| status.code() == Code::OutOfRange && status.message().contains("compacted");
    match connection.call::<()>(COMPACT, request).await {
        Err(failure) if failure.downcast_ref().is_some_and(is_done_already) => Ok(()),
        result => result,
    }
}
