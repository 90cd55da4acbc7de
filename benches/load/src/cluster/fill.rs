//! Stores the objects and events that a cluster has at any time, before the load begins.

use std::ops::Range;
use std::rc::Rc;
use std::time::Instant;

use tokio::task::JoinSet;

use crate::Failure;
use crate::cluster::link::{Link, Member};
use crate::cluster::objects::{Resource, first_version};
use crate::cluster::renewals::KEEP_ALIVE;
use crate::cluster::run::Run;
use crate::cluster::writes::{EVENTS_PER_LEASE, grant};
use crate::pb::etcdserverpb as pb;
use crate::pb::etcdserverpb::request_op::Request;
use crate::samples::{Identity, START_S, Sample};
use crate::worker::{RANGE, TXN, op};

const LEASES: &str = "/etcdserverpb.Lease/LeaseLeases";

/// Values share a transaction up to this size. etcd trims its WAL only every 10,000 entries, however large they are.
const BYTES_MAX: usize = 16 << 10;
/// The transactions under way.
const AT_ONCE: usize = 64;

/// The deleted pods of one transaction, and the bytes of each. Short values let the kept history have all of them.
const DELETED_PODS_PER_TXN: u64 = 100;
const DELETED_POD_BYTES: usize = 160;
/// Far above the numbers of the pods that a run creates.
const FIRST_DELETED_POD: u64 = 1 << 40;

/// Fills the store. Errors: it cannot be reached, or is not empty.
pub(super) async fn all(run: &Rc<Run>) -> Result<(), Failure> {
    for member in run.members.iter() {
        check_empty(member).await.map_err(|failure| format!("{}: {failure}", member.endpoint))?;
    }
    let began = Instant::now();
    for resource in Resource::ALL {
        let objects = run.objects.of(resource);
        let batch = puts_per_txn(&objects.sample);
        let count = objects.slots.len() as u64;
        concurrently(batches(0..count, batch).map(|slots| put_objects(Rc::clone(run), resource, slots))).await?;
    }
    // The events come last, because their leases begin to run out.
    concurrently(batches(0..run.plan.events, EVENTS_PER_LEASE).map(|events| put_events(Rc::clone(run), events)))
        .await?;
    println!("  filled in {:.1?}", began.elapsed());
    Ok(())
}

/// Gives the store a past: creates and deletes pods, whose keys lie between those of the living ones.
pub(super) async fn deleted_pods(run: &Rc<Run>, count: u64) -> Result<(), Failure> {
    let began = Instant::now();
    let all = FIRST_DELETED_POD..FIRST_DELETED_POD + count;
    concurrently(batches(all, DELETED_PODS_PER_TXN).map(|numbers| put_and_delete_pods(Rc::clone(run), numbers)))
        .await?;
    println!("  created and deleted {count} pods in {:.1?}", began.elapsed());
    Ok(())
}

/// Restarts the TTLs of the fill's events, so that they expire at the same times of the run after a slow or a fast setup.
pub(super) async fn renew_leases(run: &Run) -> Result<(), Failure> {
    let link = Link::new(&run.members, 0);
    for id in leases(run, &link).await? {
        run.call::<()>(&link, KEEP_ALIVE, &pb::LeaseKeepAliveRequest { id }).await?;
    }
    Ok(())
}

pub(super) async fn leases(run: &Run, link: &Link) -> Result<Vec<i64>, Failure> {
    let listed: pb::LeaseLeasesResponse = run.call(link, LEASES, &pb::LeaseLeasesRequest {}).await?.reply;
    Ok(listed.leases.into_iter().map(|lease| lease.id).collect())
}

/// A run would add invented objects to a real cluster, and compact its history.
async fn check_empty(member: &Member) -> Result<(), Failure> {
    let request = pb::RangeRequest { key: vec![0], range_end: vec![0], count_only: true, ..Default::default() };
    let reply: pb::RangeResponse = member.connect().await?.call(RANGE, &request).await?;
    if reply.count > 0 {
        return Err(format!("the store has {} keys; start it on an empty data directory", reply.count).into());
    }
    Ok(())
}

fn puts_per_txn(sample: &Sample) -> u64 {
    (BYTES_MAX / sample.value.len()).max(1) as u64
}

pub(super) fn batches(all: Range<u64>, size: u64) -> impl Iterator<Item = Range<u64>> {
    let count = (all.end - all.start).div_ceil(size);
    (0..count).map(move |batch| all.start + batch * size..all.end.min(all.start + (batch + 1) * size))
}

pub(super) async fn concurrently(
    works: impl Iterator<Item = impl Future<Output = Result<(), Failure>> + 'static>,
) -> Result<(), Failure> {
    let mut running = JoinSet::new();
    for work in works {
        if running.len() == AT_ONCE {
            running.join_next().await.transpose()?.transpose()?;
        }
        running.spawn_local(work);
    }
    running.join_all().await.into_iter().collect()
}

async fn put_objects(run: Rc<Run>, resource: Resource, slots: Range<u64>) -> Result<(), Failure> {
    let objects = run.objects.of(resource);
    let link = run.apiserver(slots.start).links.of(resource);
    let mut locked = Vec::new();
    for slot in slots {
        locked.push(objects.slot(slot).lock().await);
    }
    let revision = put(&run, link, &objects.sample, locked.iter().map(|object| object.identity), 0).await?;
    locked.iter_mut().for_each(|object| object.revision = revision);
    Ok(())
}

async fn put_and_delete_pods(run: Rc<Run>, numbers: Range<u64>) -> Result<(), Failure> {
    let link = run.apiserver(numbers.start).links.of(Resource::Pods);
    let sample = &run.objects.of(Resource::Pods).sample;
    let mut puts = Vec::new();
    let mut deletions = Vec::new();
    for number in numbers {
        let identity = first_version(number, run.plan.pods, START_S);
        let key = sample.key.fill(&identity);
        let mut value = sample.value.fill(&identity);
        value.truncate(DELETED_POD_BYTES);
        puts.push(op(Request::RequestPut(pb::PutRequest { key: key.clone(), value, ..Default::default() })));
        deletions.push(op(Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })));
    }

    commit(&run, link, puts).await?;
    commit(&run, link, deletions).await.map(drop)
}

/// Puts the events of one lease. The leases run out one after the other, as fast as new events come.
async fn put_events(run: Rc<Run>, events: Range<u64>) -> Result<(), Failure> {
    let link = &run.apiserver(events.start).event_link;
    let remaining_s = run.plan.event_ttl_s * events.start / run.plan.events;
    let lease = grant(&run, link, remaining_s).await?;
    let created_s = START_S + remaining_s - run.plan.event_ttl_s;
    events_under(&run, link, lease, events, created_s).await
}

/// Puts the events with these numbers.
pub(super) async fn events_under(
    run: &Run,
    link: &Link,
    lease: i64,
    events: Range<u64>,
    created_s: u64,
) -> Result<(), Failure> {
    for batch in batches(events, puts_per_txn(&run.event)) {
        put(run, link, &run.event, batch.map(|number| first_version(number, run.plan.pods, created_s)), lease).await?;
    }
    Ok(())
}

/// Puts objects in one transaction, and answers its revision.
async fn put(
    run: &Run,
    link: &Link,
    sample: &Sample,
    identities: impl Iterator<Item = Identity>,
    lease: i64,
) -> Result<i64, Failure> {
    let put = |identity| pb::PutRequest {
        key: sample.key.fill(&identity),
        value: sample.value.fill(&identity),
        lease,
        ..Default::default()
    };
    commit(run, link, identities.map(|identity| op(Request::RequestPut(put(identity)))).collect()).await
}

async fn commit(run: &Run, link: &Link, success: Vec<pb::RequestOp>) -> Result<i64, Failure> {
    let answer = run.call::<pb::TxnResponse>(link, TXN, &pb::TxnRequest { success, ..Default::default() }).await;
    let reply = answer
        .map_err(|failure| {
            format!(
                "filling the store: {failure}: {}",
                run.tally.borrow().first_error.as_deref().unwrap_or("no answer")
            )
        })?
        .reply;
    let revision = reply.header.ok_or("an answer has no header")?.revision;
    run.revision.set(run.revision.get().max(revision));
    Ok(revision)
}
