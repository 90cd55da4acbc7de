//! A client that takes the past from a backup and the present from a server, so that commands and plans need not know.
//!
//! Revisions up to the backup's end are the backup's. Later ones, the present and all writes are the server's.
//!
//! `undo --to`, `show --at` and `diff` download the last full snapshot before their moment, and the incremental backups
//! up to that moment. `history` and `--since` also download all later ones. `history` without `--since` begins at the
//! newest timeline's oldest full snapshot after its last hole.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryFutureExt, TryStreamExt};
use prost::Message;
use rpc_wire::codec::EtcdCodec;
use rpc_wire::pb::etcdserverpb::{TxnRequest, TxnResponse};
use rpc_wire::{UNDO_HEADER, status};
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tower::service_fn;

use super::when::When;
use super::{ApiClient, ChangeReader};
use crate::pb;

type Changes = BoxStream<'static, Result<pb::Change, Status>>;

/// The two sources of versions: a backup and a server.
pub struct Splice {
    past: ApiClient,
    /// The backup's last revision, and its time.
    end: pb::Moment,
    live: ApiClient,
    /// The revision that was last reported as the present. A store that was restored may be below the backup's end.
    now: AtomicI64,
    /// A span of time counts back from here, as it did for the download.
    begun_ms: u64,
}

impl Splice {
    pub fn client(past: ApiClient, end: pb::Moment, live: ApiClient, begun_ms: u64) -> ApiClient {
        let splice = Arc::new(Splice { past, end, live, now: AtomicI64::new(0), begun_ms });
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
        let past = self.past.resolve(pb::ResolveRequest { when: Some(in_backup), ..request.clone() }).await?;
        let asked = match request.when {
            None | Some(When::AgoMs(0)) => Some(now),
            _ if is_later => self.live.resolve(pb::ResolveRequest { when: Some(when), ..request }).await?.asked,
            _ => past.asked.map(|asked| pb::Moment { revision: asked.revision.min(self.end.revision), ..asked }),
        };
        let gaps = present.gaps.into_iter().filter(|gap| gap.begins > self.end.revision + 1).collect();
        Ok(pb::ResolveResponse { asked, now: Some(now), gaps, ..past })
    }

    async fn range(self: Arc<Self>, request: pb::RangeRequest) -> Result<Changes, Status> {
        const PATH: &str = "/sternpost.v1.History/Range";
        let found = changes(self.source(request.revision), PATH, request.clone()).await?;
        if !(request.with_deleted && self.is_live(request.revision)) {
            return Ok(found);
        }
        // A key that only the backup knows counts as deleted.
        let earlier = changes(&self.past, PATH, pb::RangeRequest { revision: 0, keys_only: true, ..request }).await?;
        let mut known: BTreeMap<_, _> = BTreeMap::new();
        for change in
            earlier.map_ok(|change| pb::Change { after: None, ..change }).chain(found).try_collect::<Vec<_>>().await?
        {
            known.insert(change.key.clone(), change);
        }
        Ok(stream::iter(known.into_values().map(Ok)).boxed())
    }

    async fn versions(self: Arc<Self>, request: pb::VersionsRequest) -> Result<Changes, Status> {
        const PATH: &str = "/sternpost.v1.History/Versions";
        let end = self.end.revision;
        let mut parts = Vec::new();
        let reaches_present = self.is_live(request.upto);
        if request.from <= end {
            let upto = if reaches_present { end } else { request.upto };
            parts.push(changes(&self.past, PATH, pb::VersionsRequest { upto, ..request.clone() }).await?);
        }
        if reaches_present {
            // From the server's oldest retained revision, whatever that is.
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
        if self.is_live(request.from) == self.is_live(request.to) {
            return changes(self.source(request.to), "/sternpost.v1.History/Differences", request).await;
        }
        let keys = request.keys.unwrap_or_default();
        let old = self.source(request.from).range(keys.clone(), request.from).await?;
        let new = self.source(request.to).range(keys, request.to).await?;
        let sides = [RangeSide::of(old).await?, RangeSide::of(new).await?];
        let next =
            async |mut sides: [RangeSide; 2]| Ok(next_difference(&mut sides).await?.map(|change| (change, sides)));
        Ok(stream::try_unfold(sides, next).boxed())
    }
}

/// The keys at one revision, as a stream whose next key can be peeked.
struct RangeSide {
    next: Option<pb::Change>,
    rest: ChangeReader,
}

impl RangeSide {
    async fn of(mut rest: ChangeReader) -> Result<RangeSide, Status> {
        Ok(RangeSide { next: rest.next().await?, rest })
    }

    async fn take(&mut self, key: &[u8]) -> Result<pb::Change, Status> {
        let Some(found) = self.next.take_if(|next| next.key == key) else { return Ok(pb::Change::default()) };
        self.next = self.rest.next().await?;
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
