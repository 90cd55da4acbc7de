//! Calls a server, over a connection or within this process.

use std::fmt;

use bytes::Bytes;
use http::uri::PathAndQuery;
use prost::Message;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Status, Streaming};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use super::{pb, when};
use crate::wire::codec::EtcdCodec;
use crate::wire::pb::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use crate::wire::pb::mvccpb::KeyValue;
use crate::wire::status;

type Transport = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

/// Why a request has no answer. It prints as one escaped line.
#[derive(Debug)]
pub(crate) enum PastError {
    Refused(Status),
    Other(String),
}

impl From<Status> for PastError {
    fn from(status: Status) -> PastError {
        PastError::Refused(status)
    }
}

impl From<String> for PastError {
    fn from(line: String) -> PastError {
        PastError::Other(line)
    }
}

impl fmt::Display for PastError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            PastError::Refused(refusal) => match status::floor_in(refusal) {
                Some(floor) => format!("history begins at revision {}, {}", floor.revision, when::full(floor.time_ms)),
                None => objects::escaped_line(refusal.message()),
            },
            PastError::Other(line) => objects::escaped_line(line),
        })
    }
}

pub(crate) fn one_key(key: impl Into<Bytes>) -> pb::Keys {
    pb::Keys { key: key.into(), ..pb::Keys::default() }
}

/// The calls of one user.
pub(crate) struct PastClient {
    transport: Transport,
    pub(crate) token: Option<AsciiMetadataValue>,
}

impl PastClient {
    pub(crate) fn new<S>(service: S) -> PastClient
    where
        S: tower::Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + Sync + 'static,
        S::Error: Into<tower::BoxError>,
        S::Future: Send + 'static,
    {
        PastClient {
            transport: Transport::new(service.map_err(|error| status::of_transport(error.into()))),
            token: None,
        }
    }

    /// Gets a token, unless the server has no authentication.
    pub(crate) async fn log_in(&mut self, login: AuthenticateRequest) -> Result<(), Status> {
        match self.call::<_, AuthenticateResponse>("/etcdserverpb.Auth/Authenticate", login).await {
            Err(refusal) if refusal.message() == status::auth_not_enabled().message() => {}
            reply => self.token = reply?.token.parse().ok(),
        }
        Ok(())
    }

    pub(crate) async fn stream<Q, R>(&self, path: &'static str, message: Q) -> Result<Streaming<R>, Status>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        let mut grpc = Grpc::new(self.transport.clone()).max_decoding_message_size(usize::MAX);
        grpc.ready().await?;
        Ok(grpc.server_streaming(request, PathAndQuery::from_static(path), EtcdCodec::default()).await?.into_inner())
    }

    /// On the wire a unary call is a stream of one message.
    pub(crate) async fn call<Q: Message + 'static, R: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: Q,
    ) -> Result<R, Status> {
        let mut replies = self.stream(path, message).await?;
        let reply = replies.message().await?;
        replies.trailers().await?;
        reply.ok_or_else(status::stopped)
    }

    pub(crate) async fn resolve(&self, request: pb::ResolveRequest) -> Result<pb::ResolveResponse, Status> {
        self.call("/sternpost.v1.History/Resolve", request).await
    }

    pub(crate) async fn versions(&self, request: pb::VersionsRequest) -> Result<ChangeReader, Status> {
        self.stream("/sternpost.v1.History/Versions", request).await.map(ChangeReader::new)
    }

    /// All changes of these keys up to a revision, newest first.
    pub(super) async fn back_from(&self, keys: pb::Keys, upto: i64) -> Result<ChangeReader, Status> {
        self.versions(pb::VersionsRequest { keys: Some(keys), from: 0, upto, limit: 0, newest_first: true }).await
    }

    pub(crate) async fn differences(&self, keys: &pb::Keys, from: i64, to: i64) -> Result<ChangeReader, Status> {
        let request = pb::DifferencesRequest { keys: Some(keys.clone()), from, to };
        self.stream("/sternpost.v1.History/Differences", request).await.map(ChangeReader::new)
    }

    pub(super) async fn range(&self, keys: pb::Keys, revision: i64) -> Result<ChangeReader, Status> {
        let request = pb::RangeRequest { keys: Some(keys), revision, keys_only: false, with_deleted: false };
        self.stream("/sternpost.v1.History/Range", request).await.map(ChangeReader::new)
    }

    /// The keys that have any history, without values.
    pub(crate) async fn known(&self, keys: pb::Keys) -> Result<ChangeReader, Status> {
        let request = pb::RangeRequest { keys: Some(keys), revision: 0, keys_only: true, with_deleted: true };
        self.stream("/sternpost.v1.History/Range", request).await.map(ChangeReader::new)
    }

    pub(crate) async fn get(&self, key: Bytes, revision: i64) -> Result<Option<KeyValue>, Status> {
        Ok(self.range(one_key(key), revision).await?.next().await?.and_then(|found| found.after))
    }
}

/// The changes of a streamed answer, one by one.
pub(crate) struct ChangeReader {
    pieces: Streaming<pb::Changes>,
    piece: std::vec::IntoIter<pb::Change>,
}

impl ChangeReader {
    fn new(pieces: Streaming<pb::Changes>) -> ChangeReader {
        ChangeReader { pieces, piece: Vec::new().into_iter() }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<pb::Change>, Status> {
        while self.piece.len() == 0 {
            let Some(piece) = self.pieces.message().await? else { break };
            self.piece = piece.changes.into_iter();
        }
        Ok(self.piece.next())
    }
}
