//! The writes of an apiserver: transactions on `mod_revision`, for objects and for events.

use std::time::{Duration, Instant};

use crate::Failure;
use crate::cluster::link::Link;
use crate::cluster::objects::{Object, Resource, first_version};
use crate::cluster::run::{Answer, Run};
use crate::cluster::tally::Pause;
use crate::keys::mix;
use crate::pb::etcdserverpb as pb;
use crate::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::pb::etcdserverpb::request_op::Request;
use crate::pb::etcdserverpb::response_op::Response;
use crate::pb::mvccpb::KeyValue;
use crate::worker::{TXN, op};

pub(super) const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";

/// One write in so many has a wrong revision at first.
const LATE_ONE_IN: u64 = 100;
/// Events share a lease for this long, or up to this number.
pub(super) const LEASE_SHARED_FOR: Duration = Duration::from_secs(60);
pub(super) const EVENTS_PER_LEASE: u64 = 1000;

/// The lease that new events get.
pub(super) struct EventLease {
    id: i64,
    granted: Instant,
    events: u64,
}

/// One change of one key.
struct Write {
    key: Vec<u8>,
    /// The key's `mod_revision` before.
    revision: i64,
    /// `None` deletes the key.
    value: Option<Vec<u8>>,
    lease: i64,
    planned: Instant,
}

/// Makes the next write of the object whose turn it is.
pub(super) async fn object(run: &Run, resource: Resource, turn: u64, planned: Instant) -> Result<(), Failure> {
    run.tally.borrow_mut().begin_write(planned);
    let objects = run.objects.of(resource);
    let mut object = objects.slot(turn).lock().await;
    let next = objects.next_version(&object, run.now_s());
    let identity = next.unwrap_or(object.identity);
    let write = Write {
        key: objects.sample.key.fill(&identity),
        revision: object.revision,
        value: next.map(|next| objects.sample.value.fill(&next)),
        lease: 0,
        planned,
    };
    let link = run.apiserver(turn).links.of(resource);
    let revision = write.send(run, link, mix(turn) ^ identity.version).await?;
    *object = Object { identity, revision: next.and(revision).unwrap_or(0) };

    let mut tally = run.tally.borrow_mut();
    let Some(revision) = revision else {
        tally.unseen_deletions += 1;
        return Ok(());
    };
    for apiserver in &run.apiservers {
        if let Some(latency) = apiserver.ledgers.of(resource).borrow_mut().acknowledge(revision, planned) {
            tally.record_event(planned, latency);
        }
    }
    Ok(())
}

/// Creates an event.
pub(super) async fn event(run: &Run, turn: u64, planned: Instant) -> Result<(), Failure> {
    run.tally.borrow_mut().begin_write(planned);
    let link = &run.apiserver(turn).event_link;
    let identity = first_version(run.first_event + turn, run.plan.pods, run.now_s());
    let write = Write {
        key: run.event.key.fill(&identity),
        revision: 0,
        value: Some(run.event.value.fill(&identity)),
        lease: event_lease(run, link).await?,
        planned,
    };
    write.send(run, link, turn).await.map(drop)
}

async fn event_lease(run: &Run, link: &Link) -> Result<i64, Failure> {
    let mut shared = run.event_lease.lock().await;
    let usable = shared.take().filter(|old| old.events < EVENTS_PER_LEASE && old.granted.elapsed() < LEASE_SHARED_FOR);
    let lease = match usable {
        Some(lease) => lease,
        None => EventLease { id: grant(run, link, run.plan.event_ttl_s).await?, granted: Instant::now(), events: 0 },
    };
    Ok(shared.insert(EventLease { events: lease.events + 1, ..lease }).id)
}

/// Grants a lease under which each event lives for `ttl_s` at least.
pub(super) async fn grant(run: &Run, link: &Link, ttl_s: u64) -> Result<i64, Failure> {
    grant_exactly(run, link, ttl_s + LEASE_SHARED_FOR.as_secs()).await
}

pub(super) async fn grant_exactly(run: &Run, link: &Link, ttl_s: u64) -> Result<i64, Failure> {
    let request = pb::LeaseGrantRequest { ttl: i64::try_from(ttl_s)?, id: 0 };
    Ok(run.call::<pb::LeaseGrantResponse>(link, GRANT, &request).await?.reply.id)
}

impl Write {
    /// Makes the change; `seed` decides whether it is late at first. Answers its revision, unless it is a deletion whose
    /// answer was lost. Errors: no answer, or the store has another version than the last acknowledged one.
    async fn send(&self, run: &Run, link: &Link, seed: u64) -> Result<Option<i64>, Failure> {
        if mix(seed).is_multiple_of(LATE_ONE_IN) {
            let late: pb::TxnResponse = run.call(link, TXN, &self.txn(self.revision + 1)).await?.reply;
            if late.succeeded || found(&late).map_or(0, |kv| kv.mod_revision) != self.revision {
                return Err(self.mismatch(&late));
            }
            run.tally.borrow_mut().late_writes += 1;
        }
        let Answer { reply, is_repeated } = run.call::<pb::TxnResponse>(link, TXN, &self.txn(self.revision)).await?;
        let revision = if reply.succeeded {
            Some(reply.header.ok_or("an answer has no header")?.revision)
        } else if is_repeated && found(&reply).map(|kv| &kv.value) == self.value.as_ref() {
            found(&reply).map(|kv| kv.mod_revision)
        } else {
            return Err(self.mismatch(&reply));
        };
        run.revision.set(run.revision.get().max(revision.unwrap_or(0)));
        let mut tally = run.tally.borrow_mut();
        if let Some(Pause { since, lasted, phase }) = tally.record_write(self.planned, Instant::now()) {
            let second = since.saturating_duration_since(run.began()).as_secs_f64();
            run.say(&format!("writes paused for {} ms from second {second:.2} ({})", lasted.as_millis(), phase.name()));
        }
        tally.value_bytes += self.value.as_ref().map_or(0, Vec::len) as u64;
        Ok(revision)
    }

    /// If the key has this revision then change it, else get it.
    fn txn(&self, revision: i64) -> pb::TxnRequest {
        let key = || self.key.clone();
        let unchanged = pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let change = match self.value.clone() {
            Some(value) => {
                Request::RequestPut(pb::PutRequest { key: key(), value, lease: self.lease, ..Default::default() })
            }
            None => Request::RequestDeleteRange(pb::DeleteRangeRequest { key: key(), ..Default::default() }),
        };
        let get = Request::RequestRange(pb::RangeRequest { key: key(), ..Default::default() });
        pb::TxnRequest { compare: vec![unchanged], success: vec![op(change)], failure: vec![op(get)] }
    }

    fn mismatch(&self, reply: &pb::TxnResponse) -> Failure {
        let key = self.key.escape_ascii();
        let seen = match found(reply) {
            _ if reply.succeeded => "accepts another".to_owned(),
            Some(kv) => format!("has revision {}", kv.mod_revision),
            None => "has no such key".to_owned(),
        };
        format!("{key} was acknowledged with revision {}, and the store {seen}", self.revision).into()
    }
}

/// The key that the failure branch has read.
fn found(reply: &pb::TxnResponse) -> Option<&KeyValue> {
    match reply.responses.first()?.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}
