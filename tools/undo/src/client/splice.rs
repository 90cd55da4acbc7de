//! An `ApiClient` that reads old revisions from a backup and the rest from a server. Callers see one history.
//!
//! The backup answers for revisions up to its end. The server answers for later ones and the present, and gets all
//! writes.
//!
//! `undo --to`, `show --at` and `diff` download the last full snapshot before the requested time, and the incremental
//! backups up to that time. `history` and `--since` also download all later ones. `history` without `--since` uses the
//! backup's newest timeline (sequence of revisions), from the first full snapshot after which no revision is missing.
//!
//! A snapshot file can be used in place of a backup. If its revisions are numbered differently from the server's, it is
//! *foreign*. Its keys at one revision then appear as revision 1, which hides nothing: every store is empty at 1.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryFutureExt, TryStreamExt};
use prost::Message;
use rpc_wire::codec::EtcdCodec;
use rpc_wire::pb::etcdserverpb::{TxnRequest, TxnResponse};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::{UNDO_HEADER, status};
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tower::service_fn;

use super::ApiClient;
use super::when::When;
use crate::pb;

const RANGE: &str = "/sternpost.v1.History/Range";

type Changes = BoxStream<'static, Result<pb::Change, Status>>;

/// The two sources of versions: a backup and a server.
pub struct Splice {
    past: ApiClient,
    /// The backup's last revision, and its time.
    end: pb::Moment,
    /// If the backup numbers its revisions differently from the server, the only revision of the backup that is read.
    /// `None` if both share one numbering.
    foreign: Option<i64>,
    live: ApiClient,
    /// The server's current revision, as `resolve` last reported it. Reads at this revision always go to the server.
    /// That matters if the server was restored to an earlier state, because the backup then has this revision too.
    now: AtomicI64,
    /// The Unix time from which a relative time such as `10m` counts back. The download of the backup used the same
    /// one.
    begun_ms: u64,
}

impl Splice {
    /// The revision at which a client from `with_foreign_state` shows the keys of a snapshot whose revision numbers are
    /// unrelated to the server's.
    pub const FOREIGN: pb::Moment = pb::Moment { revision: 1, time_ms: 0 };

    pub fn client(past: ApiClient, end: pb::Moment, live: ApiClient, begun_ms: u64) -> ApiClient {
        Splice { past, end, foreign: None, live, now: AtomicI64::new(0), begun_ms }.into_client()
    }

    /// Builds a client that shows the keys of `past` at `revision` as revision 1, before the history of `live`. The
    /// server's revision must be above that of `FOREIGN`.
    pub fn with_foreign_state(past: ApiClient, revision: i64, live: ApiClient, begun_ms: u64) -> ApiClient {
        let end = Splice::FOREIGN;
        Splice { past, end, foreign: Some(revision), live, now: AtomicI64::new(0), begun_ms }.into_client()
    }

    /// Checks that the history of the server `live` continues that of the backup `past`, which ends at the revision
    /// `end`. Returns false if a key on the server was created or last written at or before `end`, but the backup
    /// disagrees about that write. Only `keys` are compared; `is_in_past` tells which of them were loaded into `past`.
    pub async fn continues(
        past: &ApiClient,
        end: i64,
        live: &ApiClient,
        keys: pb::Keys,
        is_in_past: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, Status> {
        let at = |revision| pb::RangeRequest { keys: Some(keys.clone()), revision, ..Default::default() };
        let old = RangeSide::of(changes(past, RANGE, at(end)).await?).await?;
        let mut sides = [old, RangeSide::of(changes(live, RANGE, at(0)).await?).await?];

        let mut continues = true;
        while let Some(pb::Change { key, before, after, .. }) = next_difference(&mut sides).await? {
            let Some(living) = after.filter(|living| living.create_revision <= end && is_in_past(&key)) else {
                continue;
            };
            let old = before.unwrap_or_default();
            let is_same_version = old.mod_revision == living.mod_revision && old.value == living.value;
            continues &=
                old.create_revision == living.create_revision && (living.mod_revision > end || is_same_version);
        }
        Ok(continues)
    }

    fn into_client(self) -> ApiClient {
        let end = self.end;
        let splice = Arc::new(self);
        let client = ApiClient::new(service_fn(move |call| {
            let splice = Arc::clone(&splice);
            async move { Ok::<_, Infallible>(splice.answer(call).await) }
        }));
        ApiClient { backup_end: Some(end.revision), ..client }
    }

    async fn answer(self: Arc<Self>, call: http::Request<Body>) -> http::Response<Body> {
        match call.uri().path() {
            "/sternpost.v1.History/Resolve" => unary(call, |asked| Arc::clone(&self).resolve(asked.into_inner())).await,
            "/sternpost.v1.History/Range" => streamed(call, |asked| Arc::clone(&self).range(asked)).await,
            "/sternpost.v1.History/Versions" => streamed(call, |asked| Arc::clone(&self).versions(asked)).await,
            "/sternpost.v1.History/Differences" => streamed(call, |asked| Arc::clone(&self).differences(asked)).await,
            "/etcdserverpb.KV/Txn" => unary(call, |asked| Arc::clone(&self).write(asked)).await,
            _ => status::unknown_service().into_http(),
        }
    }

    fn is_live(&self, revision: i64) -> bool {
        revision == 0 || revision > self.end.revision || revision == self.now.load(Ordering::Relaxed)
    }

    fn source(&self, revision: i64) -> &ApiClient {
        if self.is_live(revision) { &self.live } else { &self.past }
    }

    /// Streams the keys at `request.revision`, from the backup or the server. Keys of a snapshot with unrelated
    /// revision numbers (`foreign`) are renumbered to revision 1.
    async fn state(&self, request: pb::RangeRequest) -> Result<Changes, Status> {
        let Some(revision) = self.foreign.filter(|_| !self.is_live(request.revision)) else {
            return changes(self.source(request.revision), RANGE, request).await;
        };
        let first = Splice::FOREIGN.revision;
        let renumbered = move |kv| KeyValue { create_revision: first, mod_revision: first, version: 1, ..kv };
        let found = changes(&self.past, RANGE, pb::RangeRequest { revision, ..request }).await?;
        Ok(found.map_ok(move |change| pb::Change { after: change.after.map(renumbered), ..change }).boxed())
    }

    async fn write(self: Arc<Self>, txn: Request<TxnRequest>) -> Result<TxnResponse, Status> {
        let to = txn.metadata().get(UNDO_HEADER).and_then(|to| to.to_str().ok()?.parse().ok());
        self.live.undo(txn.into_inner(), to.unwrap_or_default()).await
    }

    async fn resolve(self: Arc<Self>, request: pb::ResolveRequest) -> Result<pb::ResolveResponse, Status> {
        let present = self.live.resolve(pb::ResolveRequest { when: None, ..request.clone() }).await?;
        let now = present.now.unwrap_or_default();
        self.now.store(now.revision, Ordering::Relaxed);
        let when = match request.when {
            Some(When::AgoMs(0)) => When::TimeMs(now.time_ms),
            Some(When::AgoMs(ago_ms)) => When::TimeMs(self.begun_ms.saturating_sub(ago_ms)),
            when => when.unwrap_or(When::TimeMs(now.time_ms)),
        };
        let is_later = match when {
            When::Revision(revision) => revision > self.end.revision,
            When::TimeMs(time_ms) | When::AgoMs(time_ms) => time_ms > self.end.time_ms || time_ms >= now.time_ms,
        };
        let in_backup = if is_later { When::Revision(self.end.revision) } else { when };
        let past = match self.foreign {
            Some(_) => pb::ResolveResponse { asked: Some(self.end), floor: Some(self.end), ..Default::default() },
            None => self.past.resolve(pb::ResolveRequest { when: Some(in_backup), ..request.clone() }).await?,
        };
        let asked = match request.when {
            None | Some(When::AgoMs(0)) => Some(now),
            _ if is_later => self.live.resolve(pb::ResolveRequest { when: Some(when), ..request }).await?.asked,
            _ => past.asked.map(|asked| pb::Moment { revision: asked.revision.min(self.end.revision), ..asked }),
        };
        let gaps = present.gaps.into_iter().filter(|gap| gap.begins > self.end.revision + 1).collect();
        Ok(pb::ResolveResponse { asked, now: Some(now), gaps, ..past })
    }

    async fn range(self: Arc<Self>, request: pb::RangeRequest) -> Result<Changes, Status> {
        let found = self.state(request.clone()).await?;
        if !(request.with_deleted && self.is_live(request.revision)) {
            return Ok(found);
        }
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        // A key that only the backup knows counts as deleted.
        let earlier = changes(&self.past, RANGE, pb::RangeRequest { revision: 0, keys_only: true, ..request }).await?;
        let mut known: BTreeMap<_, _> = BTreeMap::new();
        let earlier = earlier.take(limit).map_ok(|change| pb::Change { after: None, ..change });
        for change in earlier.chain(found.take(limit)).try_collect::<Vec<_>>().await? {
            known.insert(change.key.clone(), change);
        }
        Ok(stream::iter(known.into_values().take(limit).map(Ok)).boxed())
    }

    async fn versions(self: Arc<Self>, request: pb::VersionsRequest) -> Result<Changes, Status> {
        const PATH: &str = "/sternpost.v1.History/Versions";
        let end = self.end.revision;
        let mut parts = Vec::new();
        let reaches_present = self.is_live(request.upto);
        if request.from <= end && self.foreign.is_none() {
            let upto = if reaches_present { end } else { request.upto };
            parts.push(changes(&self.past, PATH, pb::VersionsRequest { upto, ..request.clone() }).await?);
        } else if request.from <= end && !request.deletions_only {
            let pb::VersionsRequest { keys, keys_only, .. } = request.clone();
            let state = self.state(pb::RangeRequest { keys, keys_only, revision: end, ..Default::default() }).await?;
            parts.push(state.map_ok(|created| pb::Change { moment: Some(Splice::FOREIGN), ..created }).boxed());
        }
        if reaches_present {
            // Start no earlier than the server's oldest retained revision, even if that leaves a gap after the backup.
            let first = request.from.max(end + 1);
            let present = self.live.resolve(pb::ResolveRequest::default()).await?;
            let from = first.max(present.quiet_floor.or(present.floor).unwrap_or_default().revision);
            if from <= if request.upto == 0 { present.now.unwrap_or_default().revision } else { request.upto } {
                parts.push(changes(&self.live, PATH, pb::VersionsRequest { from, ..request.clone() }).await?);
            }
        }
        if request.newest_first {
            parts.reverse();
        }
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        Ok(stream::iter(parts).flatten().take(limit).boxed())
    }

    async fn differences(self: Arc<Self>, request: pb::DifferencesRequest) -> Result<Changes, Status> {
        let has_one_source = self.is_live(request.from) == self.is_live(request.to);
        if has_one_source && (self.foreign.is_none() || self.is_live(request.to)) {
            return changes(self.source(request.to), "/sternpost.v1.History/Differences", request).await;
        }
        let at = |revision| pb::RangeRequest {
            keys: request.keys.clone(),
            revision,
            marks_not_kept: true,
            ..Default::default()
        };
        let old = self.state(at(request.from)).await?;
        let new = self.state(at(request.to)).await?;
        let sides = [RangeSide::of(old).await?, RangeSide::of(new).await?];
        let next =
            async |mut sides: [RangeSide; 2]| Ok(next_difference(&mut sides).await?.map(|change| (change, sides)));
        Ok(stream::try_unfold(sides, next).boxed())
    }
}

/// The keys at one revision, as a stream whose next key can be peeked.
struct RangeSide {
    next: Option<pb::Change>,
    rest: Changes,
}

impl RangeSide {
    async fn of(mut rest: Changes) -> Result<RangeSide, Status> {
        Ok(RangeSide { next: rest.try_next().await?, rest })
    }

    async fn take(&mut self, key: &[u8]) -> Result<pb::Change, Status> {
        let Some(found) = self.next.take_if(|next| next.key == key) else { return Ok(pb::Change::default()) };
        self.next = self.rest.try_next().await?;
        Ok(found)
    }
}

async fn next_difference([old, new]: &mut [RangeSide; 2]) -> Result<Option<pb::Change>, Status> {
    while let Some(key) = old.next.iter().chain(&new.next).map(|next| next.key.clone()).min() {
        let before = old.take(&key).await?;
        let after = new.take(&key).await?;
        if before.after != after.after {
            let pb::Change { after_is_corrupt: before_is_corrupt, after_is_not_kept: before_is_not_kept, .. } = before;
            return Ok(Some(pb::Change { key, before: before.after, before_is_corrupt, before_is_not_kept, ..after }));
        }
    }
    Ok(None)
}

async fn changes(
    client: &ApiClient,
    path: &'static str,
    request: impl Message + Clone + 'static,
) -> Result<Changes, Status> {
    let chunks = client.stream::<_, pb::Changes>(path, request).await?;
    Ok(chunks.map_ok(|chunk| stream::iter(chunk.changes).map(Ok)).try_flatten().boxed())
}

async fn unary<Q, R, F>(call: http::Request<Body>, answer: impl Fn(Request<Q>) -> F) -> http::Response<Body>
where
    Q: Message + Default + 'static,
    R: Message + 'static,
    F: Future<Output = Result<R, Status>>,
{
    let service = service_fn(|request| answer(request).map_ok(Response::new));
    Grpc::new(EtcdCodec::<R, Q>::default()).max_decoding_message_size(usize::MAX).unary(service, call).await
}

async fn streamed<Q, F>(call: http::Request<Body>, answer: impl Fn(Q) -> F) -> http::Response<Body>
where
    Q: Message + Default + 'static,
    F: Future<Output = Result<Changes, Status>>,
{
    let service = service_fn(|request: Request<Q>| {
        let answered = answer(request.into_inner());
        async move { Ok(Response::new(in_chunks(answered.await?))) }
    });
    Grpc::new(EtcdCodec::<pb::Changes, Q>::default()).server_streaming(service, call).await
}

fn in_chunks(changes: Changes) -> BoxStream<'static, Result<pb::Changes, Status>> {
    changes.map_ok(|change| pb::Changes { changes: vec![change], ..Default::default() }).boxed()
}
