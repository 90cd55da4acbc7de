//! The reads of an apiserver: one object, the revision, the keys of a resource, and a whole resource.

use std::time::Instant;

use tokio::time::timeout;
use tonic::Code;

use crate::Failure;
use crate::cluster::audit;
use crate::cluster::link::Link;
use crate::cluster::objects::{Resource, in_turn};
use crate::cluster::phase::Phase;
use crate::cluster::plan::KubernetesRelease;
use crate::cluster::run::{Apiserver, LONG_TIMEOUT, Run};
use crate::connection::code_of;
use crate::keys::mix;
use crate::listed::{self, Listed, Part};
use crate::pb::etcdserverpb as pb;
use crate::report::record;
use crate::samples::Sample;
use crate::worker::{RANGE, RANGE_STREAM};

/// The objects of a page when an apiserver fills its cache.
const PAGE: i64 = 10_000;

/// Gets any object. Errors: it is not the last acknowledged version.
pub(super) async fn object(run: &Run, turn: u64, planned: Instant) -> Result<(), Failure> {
    let resource = *in_turn(&Resource::ALL, mix(!turn));
    if run.options.kubernetes == KubernetesRelease::V1_38 {
        return cached_object(run, resource, turn, planned).await;
    }

    let objects = run.objects.of(resource);
    let object = objects.slot(mix(turn)).lock().await;
    let request = pb::RangeRequest { key: objects.sample.key.fill(&object.identity), ..Default::default() };
    let reply: pb::RangeResponse = run.call(run.apiserver(turn).links.of(resource), RANGE, &request).await?.reply;
    record(&mut run.tally.borrow_mut().reads, planned.elapsed());
    audit::compare(&objects.sample, &object, reply.kvs.first())
}

/// Errors: the watch does not reach the revision.
async fn cached_object(run: &Run, resource: Resource, turn: u64, planned: Instant) -> Result<(), Failure> {
    let apiserver = run.apiserver(turn);
    let revision = current_revision(run, apiserver, resource).await?;
    let reached = apiserver.waiters.of(resource).await_revision(apiserver.ledgers.of(resource), revision);
    timeout(LONG_TIMEOUT, reached).await.map_err(|_| format!("a watch has not reached revision {revision}"))?;
    record(&mut run.tally.borrow_mut().reads, planned.elapsed());
    Ok(())
}

/// Asks for the revision, as before a consistent list from the cache.
pub(super) async fn revision(run: &Run, turn: u64, planned: Instant) -> Result<(), Failure> {
    current_revision(run, run.apiserver(turn), *in_turn(&Resource::ALL, mix(turn))).await?;
    record(&mut run.tally.borrow_mut().reads, planned.elapsed());
    Ok(())
}

/// Errors: it is older than an acknowledged write.
async fn current_revision(run: &Run, apiserver: &Apiserver, resource: Resource) -> Result<i64, Failure> {
    let key = run.objects.of(resource).sample.prefix.into();
    let request = pb::RangeRequest { key, limit: 1, ..Default::default() };
    let acknowledged = run.revision.get();
    let reply: pb::RangeResponse = run.call(apiserver.links.of(resource), RANGE, &request).await?.reply;
    match reply.header.map_or(0, |header| header.revision) {
        stale if stale < acknowledged => {
            Err(format!("a read has revision {stale} after a write of {acknowledged}").into())
        }
        revision => Ok(revision),
    }
}

/// Lists the keys of a resource in one reply; `None` stands for the events.
pub(super) async fn keys(run: &Run, resource: Option<Resource>, turn: u64, planned: Instant) -> Result<(), Failure> {
    let apiserver = run.apiserver(turn);
    let sample = resource.map_or(&run.event, |resource| &run.objects.of(resource).sample);
    let link = resource.map_or(&apiserver.event_link, |resource| apiserver.links.of(resource));
    let request = pb::RangeRequest { keys_only: true, ..everything(sample) };
    let listed = run.during(Phase::KeyList, list(run, link, &request)).await?;
    record(&mut run.tally.borrow_mut().key_lists, planned.elapsed());
    check_count(sample, listed.keys, listed.count)
}

/// Lists all objects of a resource, as a stream if the store can. Answers the revision of the list.
pub(super) async fn all_objects(run: &Run, link: &Link, sample: &Sample) -> Result<i64, Failure> {
    if run.options.paged_lists {
        return pages(run, link, sample).await;
    }

    let answer = run.insist_for(LONG_TIMEOUT, link, RANGE_STREAM, async |connection| {
        match listed::fetch(connection, RANGE_STREAM, Part::RangeStreamResponse, &everything(sample)).await {
            Err(failure) if code_of(&failure) == Some(Code::Unimplemented) => Ok(None),
            result => result.map(Some),
        }
    });
    let Some(listed) = answer.await?.reply else {
        run.say(&format!("the store has no RangeStream, so {} is listed in pages", sample.prefix));
        return pages(run, link, sample).await;
    };

    check_count(sample, listed.keys, listed.count)?;
    Ok(listed.revision)
}

/// Lists all objects of a resource in pages, at the revision of the first page. Answers that revision.
async fn pages(run: &Run, link: &Link, sample: &Sample) -> Result<i64, Failure> {
    let mut request = pb::RangeRequest { limit: PAGE, ..everything(sample) };
    let mut page = list(run, link, &request).await?;
    let count = page.count;
    let mut keys = page.keys;
    request.revision = page.revision;
    while page.more && page.keys > 0 {
        request.key = [page.last.as_slice(), &[0]].concat();
        page = list(run, link, &request).await?;
        keys += page.keys;
    }
    check_count(sample, keys, count)?;
    Ok(request.revision)
}

/// A request for all objects of a kind.
pub(super) fn everything(sample: &Sample) -> pb::RangeRequest {
    pb::RangeRequest { key: sample.prefix.into(), range_end: sample.end(), ..Default::default() }
}

async fn list(run: &Run, link: &Link, request: &pb::RangeRequest) -> Result<Listed, Failure> {
    let answer = run.insist(link, "a list", async |connection| {
        listed::fetch(connection, RANGE, Part::RangeResponse, request).await
    });
    Ok(answer.await?.reply)
}

fn check_count(sample: &Sample, keys: u64, count: u64) -> Result<(), Failure> {
    if keys == count { Ok(()) } else { Err(format!("a list of {} has {keys} of {count} keys", sample.prefix).into()) }
}
