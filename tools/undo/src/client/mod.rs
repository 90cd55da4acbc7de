//! The gRPC client. It calls a remote or an in-process server, and can read old revisions from a backup instead. It
//! knows nothing of Kubernetes.

pub mod dial;
mod local;
pub(crate) mod splice;
pub(crate) mod top;
pub mod when;

use std::fmt;

use bytes::Bytes;
use futures_util::future::{self, TryFutureExt, try_join_all};
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use prost::Message;
use rpc_wire::codec::EtcdCodec;
use rpc_wire::pb::etcdserverpb::{
    AuthenticateRequest, AuthenticateResponse, TxnRequest, TxnResponse, WatchRequest, WatchResponse,
};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::{UNDO_HEADER, status};
use storage::access::AccessError;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Request, Status, Streaming};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use crate::pb;

type Transport = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

/// A response stream whose first message has already arrived, so the server has not refused the call.
type Replies<R> = BoxStream<'static, Result<R, Status>>;

const TXN: &str = "/etcdserverpb.KV/Txn";
/// The most logins that one call may cause. Each change of users or roles invalidates signed tokens, even one that was
/// just issued, so one login may not be enough.
const LOGINS_MAX: usize = 3;
/// The most reads that run concurrently.
pub(crate) const READS_AT_ONCE: usize = 16;
/// The most versions of a key that a `BackwardWalk` requests in one call.
const PAGE_VERSIONS_MAX: u64 = 256;

/// For a span of fewer revisions than this, the server is asked to scan in revision order (`in_order`). That is cheaper
/// than scanning the keys of a large store.
const IN_ORDER_REVISIONS_MAX: i64 = 20_000;

/// The error of a client operation: a gRPC status, or a message for the user. It prints as one escaped line.
#[derive(Debug)]
pub enum ClientError {
    Refused(Status),
    Other(String),
}

impl From<Status> for ClientError {
    fn from(status: Status) -> ClientError {
        ClientError::Refused(status)
    }
}

impl From<String> for ClientError {
    fn from(line: String) -> ClientError {
        ClientError::Other(line)
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            ClientError::Refused(refusal) => match status::oldest_retained_in(refusal) {
                Some(oldest) if oldest.time_ms == 0 => format!("history begins at revision {}", oldest.revision),
                Some(oldest) => {
                    format!("history begins at revision {}, {}", oldest.revision, when::full(oldest.time_ms))
                }
                None => objects::escaped_line(refusal.message()),
            },
            ClientError::Other(line) => objects::escaped_line(line),
        })
    }
}

impl ClientError {
    /// Returns advice on freeing space if the error is NOSPACE. `None` for any other error.
    pub fn remedy(&self) -> Option<&'static str> {
        let ClientError::Refused(refusal) = self else { return None };
        status::is_no_space(refusal).then_some(
            "the store is full (NOSPACE), so free space first: delete from the largest prefix in `sternpost top` and run \
             `sternpost compact`, or raise --quota-backend-bytes; then repeat the undo",
        )
    }
}

pub fn one_key(key: impl Into<Bytes>) -> pb::Keys {
    pb::Keys { key: key.into(), ..pb::Keys::default() }
}

/// Copies the bytes, because a key from a reply keeps its whole message in memory.
pub(crate) fn detached(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

fn known_request(keys: pb::Keys) -> pb::RangeRequest {
    pb::RangeRequest { keys: Some(keys), keys_only: true, with_deleted: true, ..Default::default() }
}

fn differences_request(keys: &pb::Keys, from: i64, to: i64) -> pb::DifferencesRequest {
    let keys = Some(keys.clone());
    pb::DifferencesRequest { keys, from, to, marks_corrupt: true, marks_not_kept: true, living_only: false }
}

pub(crate) fn changes_request(keys: &pb::Keys, from: i64, upto: i64) -> pb::VersionsRequest {
    let in_order = !keys.range_end.is_empty() && upto > 0 && upto - from < IN_ORDER_REVISIONS_MAX;
    pb::VersionsRequest { keys: Some(keys.clone()), from, upto, in_order, marks_corrupt: true, ..Default::default() }
}

/// Turns a "permission denied" error in `answer` into `Ok(None)`.
pub(crate) fn if_permitted<T>(answer: Result<T, Status>) -> Result<Option<T>, Status> {
    match answer {
        Err(refusal) if status::denies_permission(&refusal) => Ok(None),
        answer => answer.map(Some),
    }
}

/// A gRPC client that makes the calls of one user.
///
/// Code that makes one call per key must read each response stream to its end. A stream that is dropped earlier is
/// reset, and after many resets HTTP/2 closes the connection.
pub struct ApiClient {
    transport: Transport,
    pub token: Option<AsciiMetadataValue>,
    /// The user's name and password, kept to log in again when the token is no longer valid.
    login: Option<AuthenticateRequest>,
    /// The auth token from the latest `log_in_again`. If set, requests carry it instead of `token`.
    renewed: Mutex<Option<AsciiMetadataValue>>,
    reply_bytes_max: usize,
    /// For a `Splice` client, the last revision that is read from the backup. Revisions up to this one are readable
    /// even if the server's own history lacks them.
    pub(crate) backup_end: Option<i64>,
    /// A client of the etcd that this server replicates. If set, transactions go there instead of to the server.
    source: Option<Box<ApiClient>>,
}

impl ApiClient {
    pub fn new<S>(service: S) -> ApiClient
    where
        S: tower::Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + Sync + 'static,
        S::Error: Into<tower::BoxError>,
        S::Future: Send + 'static,
    {
        ApiClient {
            transport: Transport::new(service.map_err(|error| status::of_transport(error.into()))),
            token: None,
            login: None,
            renewed: Mutex::new(None),
            reply_bytes_max: usize::MAX,
            backup_end: None,
            source: None,
        }
    }

    /// Makes later calls fail if a response message is longer than `bytes_max`, without receiving that message.
    pub fn limit_replies(&mut self, bytes_max: usize) {
        self.reply_bytes_max = bytes_max;
    }

    /// Sends all later transactions to `source`, the etcd that this server replicates. Reads still go to the replica,
    /// and fail if it has lost its connection to `source`.
    pub fn write_to(&mut self, source: ApiClient) {
        self.source = Some(Box::new(source));
    }

    /// Logs in and stores the auth token. Succeeds without one if authentication is disabled. Later calls log in again
    /// when the token is refused.
    pub async fn log_in(&mut self, login: AuthenticateRequest) -> Result<(), Status> {
        self.token = self.authenticate(&login).await?;
        self.login = Some(login);
        Ok(())
    }

    async fn authenticate(&self, login: &AuthenticateRequest) -> Result<Option<AsciiMetadataValue>, Status> {
        let replies = self.send("/etcdserverpb.Auth/Authenticate", Request::new(login.clone()));
        match replies.and_then(only_reply::<AuthenticateResponse>).await {
            Err(refusal) if status::is_auth_disabled(&refusal) => Ok(None),
            reply => Ok(reply?.token.parse().ok()),
        }
    }

    async fn send<Q, R>(&self, path: &'static str, request: Request<Q>) -> Result<Streaming<R>, Status>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.transport.clone()).max_decoding_message_size(self.reply_bytes_max);
        grpc.ready().await?;
        Ok(grpc.server_streaming(request, PathAndQuery::from_static(path), EtcdCodec::default()).await?.into_inner())
    }

    /// Sends `message` with the user's token. If the token is refused, logs in again and repeats the call. That is
    /// safe, because the refused call has had no effect.
    ///
    /// Each attempt includes `read`, which consumes the response. At a TLS port that also serves HTTP, etcd sends its
    /// error in the trailers, so a refused token may show only while the response is read.
    async fn send_as_user<Q, R, T, F>(
        &self,
        path: &'static str,
        message: Q,
        headers: MetadataMap,
        read: fn(Streaming<R>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
        Q: Message + Clone + 'static,
        R: Message + Default + 'static,
    {
        let client = match &self.source {
            Some(source) if path == TXN => source,
            _ => self,
        };
        let mut logins = 0;
        loop {
            let request = client.request(message.clone(), headers.clone());
            let refusal = match client.send(path, request).and_then(read).await {
                Err(refusal) => refusal,
                outcome => return outcome,
            };
            client.log_in_again(refusal, &mut logins).await?;
        }
    }

    fn request<Q>(&self, message: Q, headers: MetadataMap) -> Request<Q> {
        let mut request = Request::new(message);
        *request.metadata_mut() = headers;
        let renewed = self.renewed.lock().clone();
        if let Some(token) = renewed.or_else(|| self.token.clone()) {
            request.metadata_mut().insert("token", token);
        }
        if self.source.is_some() {
            // Without this header, a replica that has lost its connection to its source etcd would serve stale data.
            request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
        }
        request
    }

    /// Logs in again if `refusal` says that the auth token is not valid, and otherwise fails with `refusal`. It also
    /// fails without a stored password, and once `logins`, the count for the current call, has reached `LOGINS_MAX`.
    async fn log_in_again(&self, refusal: Status, logins: &mut usize) -> Result<(), Status> {
        if !status::asks_for_login(&refusal) || *logins >= LOGINS_MAX {
            return Err(refusal);
        }
        let Some(login) = self.login.as_ref() else { return Err(refusal) };

        let token = self.authenticate(login).await?;
        *self.renewed.lock() = token;
        *logins += 1;
        Ok(())
    }

    /// Starts a server-streaming call of etcd's API. Unlike `stream`, it waits for the first message, because etcd may
    /// send its error in the trailers.
    pub async fn etcd_stream<Q, R>(&self, path: &'static str, message: Q) -> Result<Replies<R>, Status>
    where
        Q: Message + Clone + 'static,
        R: Message + Default + 'static,
    {
        self.send_as_user(path, message, MetadataMap::new(), accepted).await
    }

    pub async fn stream<Q, R>(&self, path: &'static str, message: Q) -> Result<Streaming<R>, Status>
    where
        Q: Message + Clone + 'static,
        R: Message + Default + 'static,
    {
        self.send_as_user(path, message, MetadataMap::new(), future::ok).await
    }

    pub async fn call<Q: Message + Clone + 'static, R: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: Q,
    ) -> Result<R, Status> {
        self.send_as_user(path, message, MetadataMap::new(), only_reply).await
    }

    /// Opens a watch stream, which the server ends if it loses its leader. `requests` is called for each attempt. Its
    /// first message must create a watch, because this call waits for the first response.
    pub async fn watch<S>(&self, requests: impl Fn() -> S) -> Result<Replies<WatchResponse>, Status>
    where
        S: Stream<Item = WatchRequest> + Send + 'static,
    {
        let mut logins = 0;
        loop {
            let refusal = match self.open_watch(requests()).await {
                Err(refusal) => refusal,
                outcome => return outcome,
            };
            self.log_in_again(refusal, &mut logins).await?;
        }
    }

    async fn open_watch(
        &self,
        requests: impl Stream<Item = WatchRequest> + Send + 'static,
    ) -> Result<Replies<WatchResponse>, Status> {
        let mut request = self.request(requests, MetadataMap::new());
        request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
        let mut grpc = Grpc::new(self.transport.clone()).max_decoding_message_size(self.reply_bytes_max);
        grpc.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let mut responses = grpc.streaming(request, path, EtcdCodec::default()).await?.into_inner();

        // An invalid token does not fail the gRPC call. It cancels the watch, so check the first response.
        let first: WatchResponse = responses.message().await?.ok_or_else(status::stopped)?;
        match watch_refusal(&first) {
            Some(refusal) => Err(refusal),
            None => Ok(stream::iter([Ok(first)]).chain(responses).boxed()),
        }
    }

    /// Sends `txn` with `UNDO_HEADER`, so that the server logs it as part of an undo to the revision `to`.
    pub(crate) async fn undo(&self, txn: TxnRequest, to: i64) -> Result<TxnResponse, Status> {
        let mut headers = MetadataMap::new();
        headers.insert(UNDO_HEADER, to.into());
        self.send_as_user(TXN, txn, headers, only_reply).await
    }

    pub async fn resolve(&self, request: pb::ResolveRequest) -> Result<pb::ResolveResponse, Status> {
        self.call("/sternpost.v1.History/Resolve", request).await
    }

    /// Fails if `revision` lies in a hole: a range of revisions that a replica has missed. A hole's last revision
    /// passes, because the replica has its exact state. 0 means the newest revision, and always passes.
    pub async fn check_outside_holes(&self, revision: i64) -> Result<(), Status> {
        if revision <= 0 {
            return Ok(());
        }
        let holes = self.resolve(pb::ResolveRequest::default()).await?.replica.unwrap_or_default().holes;
        let hole = holes.into_iter().find(|hole| (hole.first..hole.last).contains(&revision));
        hole.map_or(Ok(()), |hole| Err(status::in_hole(hole)))
    }

    pub async fn versions(&self, request: pb::VersionsRequest) -> Result<ChangeReader, Status> {
        let request = pb::VersionsRequest { marks_not_kept: true, ..request };
        self.stream("/sternpost.v1.History/Versions", request).await.map(ChangeReader::new)
    }

    /// Streams the changes of `keys` in the revisions `from..=upto`. A corrupt version is flagged in its `Change`
    /// instead of failing the call.
    pub async fn changes(&self, keys: &pb::Keys, from: i64, upto: i64) -> Result<ChangeReader, Status> {
        self.versions(changes_request(keys, from, upto)).await
    }

    /// Returns a reader of the changes of `key`, newest first, from the revision `upto` backwards. 0 means the newest
    /// revision.
    pub(crate) fn back_from(&self, key: Bytes, upto: i64) -> BackwardWalk<'_> {
        let request = pb::VersionsRequest {
            keys: Some(one_key(key)),
            upto,
            limit: 1,
            newest_first: true,
            marks_corrupt: true,
            ..Default::default()
        };
        BackwardWalk { client: self, request: Some(request), page: Vec::new().into_iter() }
    }

    pub async fn differences(&self, keys: &pb::Keys, from: i64, to: i64) -> Result<ChangeReader, Status> {
        self.read_differences(pb::DifferencesRequest { marks_corrupt: false, ..differences_request(keys, from, to) })
            .await
    }

    /// Streams the keys that differ between the revisions `from` and `to`. A corrupt version is flagged in its
    /// `Change`, whereas `differences` fails on it.
    pub async fn differences_past_corruption(
        &self,
        keys: &pb::Keys,
        from: i64,
        to: i64,
    ) -> Result<ChangeReader, Status> {
        self.read_differences(differences_request(keys, from, to)).await
    }

    /// Like `differences_past_corruption`, but the server may leave out the keys that are deleted at `to`.
    pub(crate) async fn living_differences(&self, keys: &pb::Keys, from: i64, to: i64) -> Result<ChangeReader, Status> {
        self.read_differences(pb::DifferencesRequest { living_only: true, ..differences_request(keys, from, to) }).await
    }

    async fn read_differences(&self, request: pb::DifferencesRequest) -> Result<ChangeReader, Status> {
        self.stream("/sternpost.v1.History/Differences", request).await.map(ChangeReader::new)
    }

    /// Like `changes`, for deletions alone.
    pub async fn deletions(&self, keys: &pb::Keys, from: i64, upto: i64) -> Result<ChangeReader, Status> {
        self.versions(pb::VersionsRequest { deletions_only: true, ..changes_request(keys, from, upto) }).await
    }

    /// Returns the whole store's oldest retained revision. The user needs the permission to read `key`.
    pub(crate) async fn floor_of(&self, key: &Bytes) -> Result<i64, Status> {
        let request = pb::ResolveRequest { keys: Some(one_key(key.clone())), ..Default::default() };
        Ok(self.resolve(request).await?.floor.unwrap_or_default().revision)
    }

    /// Streams those of `keys` that exist at `revision`, without values.
    pub(crate) async fn living(&self, keys: pb::Keys, revision: i64) -> Result<ChangeReader, Status> {
        let request = pb::RangeRequest { keys: Some(keys), revision, keys_only: true, ..Default::default() };
        self.stream("/sternpost.v1.History/Range", request).await.map(ChangeReader::new)
    }

    /// Streams those of `keys` that exist at `revision`. If a value is no longer kept, its `Change` has
    /// `after_is_not_kept` set.
    pub(crate) async fn range(&self, keys: pb::Keys, revision: i64) -> Result<ChangeReader, Status> {
        let request = pb::RangeRequest { keys: Some(keys), revision, marks_not_kept: true, ..Default::default() };
        self.stream("/sternpost.v1.History/Range", request).await.map(ChangeReader::new)
    }

    /// Streams those of `keys` that have any history, including deleted ones, without values.
    pub async fn known(&self, keys: pb::Keys) -> Result<ChangeReader, Status> {
        self.stream("/sternpost.v1.History/Range", known_request(keys)).await.map(ChangeReader::new)
    }

    /// Returns the first `limit` keys of `known`. The server would otherwise send many more before it learns that they
    /// are not read.
    pub(crate) async fn first_of_known(&self, keys: pb::Keys, limit: usize) -> Result<Vec<Bytes>, Status> {
        let request = pb::RangeRequest { limit: limit as u64, ..known_request(keys) };
        let mut known = ChangeReader::new(self.stream("/sternpost.v1.History/Range", request).await?);
        let mut first = Vec::new();
        while let Some(change) = known.next().await? {
            // During a rolling upgrade, a member of 0.9.0 ignores the limit.
            if first.len() == limit {
                break;
            }
            first.push(change.key);
        }
        Ok(first)
    }

    pub async fn get(&self, key: Bytes, revision: i64) -> Result<Option<KeyValue>, Status> {
        match self.range(one_key(key), revision).await?.all().await?.pop() {
            Some(found) if found.after_is_not_kept => Err(status::value_not_kept()),
            found => Ok(found.and_then(|found| found.after)),
        }
    }

    /// Fetches each key of `keys` at the revision paired with it, and returns the results of `read` in the same order.
    /// `read` gets a default `KeyValue` for a key that is missing, or that the user may not read.
    pub(crate) async fn read_each<T>(&self, keys: &[(Bytes, i64)], read: fn(&KeyValue) -> T) -> Result<Vec<T>, Status> {
        let mut all = Vec::new();
        for some in keys.chunks(READS_AT_ONCE) {
            let reads = some.iter().map(|(key, revision)| async {
                match if_permitted(self.range(one_key(key.clone()), *revision).await)? {
                    Some(found) => found.all().await,
                    None => Ok(Vec::new()),
                }
            });
            for mut found in try_join_all(Vec::from_iter(reads)).await? {
                all.push(read(&found.pop().and_then(|found| found.after).unwrap_or_default()));
            }
        }
        Ok(all)
    }
}

async fn accepted<R: Send + 'static>(mut replies: Streaming<R>) -> Result<Replies<R>, Status> {
    let first = replies.message().await?.ok_or_else(status::stopped)?;
    Ok(stream::iter([Ok(first)]).chain(replies).boxed())
}

fn watch_refusal(response: &WatchResponse) -> Option<Status> {
    let known = [AccessError::UserEmpty, AccessError::LoginVoid, AccessError::OldRevision, AccessError::Denied];
    known.into_iter().find(|error| status::refused_watch(*error) == response.cancel_reason).map(status::refused)
}

/// Reads the response and the trailers of a unary call, which on the wire is a stream of one message.
async fn only_reply<R>(mut replies: Streaming<R>) -> Result<R, Status> {
    let reply = replies.message().await?;
    replies.trailers().await?;
    reply.ok_or_else(status::stopped)
}

/// Reads a key's changes, newest first, in pages of growing size. Each page is read to its end, so dropping the walk
/// between two changes resets no HTTP/2 stream.
pub(crate) struct BackwardWalk<'a> {
    client: &'a ApiClient,
    /// The request for the next page. `None` after the last page.
    request: Option<pb::VersionsRequest>,
    page: std::vec::IntoIter<pb::Change>,
}

impl BackwardWalk<'_> {
    pub(crate) async fn next(&mut self) -> Result<Option<pb::Change>, Status> {
        if self.page.len() == 0
            && let Some(request) = self.request.take()
        {
            let page = match self.client.versions(request.clone()).await?.all().await {
                // The page lies before the oldest retained revision, so there are no more changes to read.
                Err(refusal) if status::oldest_retained_in(&refusal).is_some() => Vec::new(),
                page => page?,
            };
            let oldest = page.last().filter(|_| page.len() as u64 == request.limit).and_then(|last| last.moment);
            // No revision lies before 1, and `upto: 0` would mean the newest.
            let oldest = oldest.filter(|oldest| oldest.revision > 1);
            let limit = (request.limit * 4).min(PAGE_VERSIONS_MAX);
            self.request = oldest.map(|oldest| pb::VersionsRequest { upto: oldest.revision - 1, limit, ..request });
            self.page = page.into_iter();
        }
        Ok(self.page.next())
    }
}

/// The changes of a streamed answer, one by one.
pub struct ChangeReader {
    chunks: Streaming<pb::Changes>,
    chunk: std::vec::IntoIter<pb::Change>,
}

impl ChangeReader {
    fn new(chunks: Streaming<pb::Changes>) -> ChangeReader {
        ChangeReader { chunks, chunk: Vec::new().into_iter() }
    }

    pub async fn next(&mut self) -> Result<Option<pb::Change>, Status> {
        while self.chunk.len() == 0 {
            let Some(chunk) = self.chunks.message().await? else { break };
            self.chunk = chunk.changes.into_iter();
        }
        Ok(self.chunk.next())
    }

    pub async fn all(mut self) -> Result<Vec<pb::Change>, Status> {
        let mut all = Vec::new();
        while let Some(change) = self.next().await? {
            all.push(change);
        }
        Ok(all)
    }
}
