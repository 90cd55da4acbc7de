//! The service `etcdserverpb.Watch`. It connects one gRPC stream with one `WatchStream` of the keyspace.
//!
//! The keyspace decides which events a watch gets, and in which order. This module only moves them:
//!
//! - `stream_loop`: passes the client's commands in, and the keyspace's messages out.
//! - `session`: knows the stream's watches, checks their permissions, and converts messages to responses.
//! - `large_revision`: sends a revision whose events are too many to keep in memory.

mod large_revision;
mod session;
mod stream_loop;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use rpc_auth::Credentials;
use rpc_members::Node;
use rpc_net::audit::{CallFacts, CallOrigin};
use rpc_net::edge::origin_of;
use rpc_state::errors::RequestErrors;
use rpc_wire::convert::Answer;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::watch_server::Watch;
use rpc_wire::{message_stream, status};
use storage::access::{Access, Caller, Judged};
use storage::{Error, LargeRevision, WatchId, WatchMessage, WatchSpec, WatchStream};
use tonic::{Request, Response, Status, Streaming};

use crate::call::counting::client_of;
use crate::context::Context;
use crate::watch::session::Session;
use crate::watch::stream_loop::{Reply, Source, WatchLoop};

/// The service `etcdserverpb.Watch`.
#[derive(Debug)]
pub struct WatchService {
    context: Arc<Context>,
}

impl WatchService {
    /// The service over a keyspace.
    pub fn new(context: Arc<Context>) -> WatchService {
        WatchService { context }
    }
}

#[tonic::async_trait]
impl Watch for WatchService {
    type WatchStream = BoxStream<'static, Reply>;

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let answer = Answer {
            header: self.context.header_at(storage::Revision(0)),
            fragment_bytes: self.context.config.max_message_bytes(),
        };
        let state = &self.context.config.state;
        let session = Session::new(answer, state.memory.watches.open())
            .counted_in(Arc::clone(&state.traffic.watches), client_of(&request));
        let context = Arc::clone(&self.context);
        let credentials = Credentials::of(&request);
        let has_token = credentials.token().is_some();
        let origin = origin_of("/etcdserverpb.Watch/Watch", request.extensions());
        let stream = Arc::new(ClientWatches {
            stream: context.keyspace.server().nonblocking_watch_stream(),
            context,
            credentials,
            origin,
        });
        let progress = self.context.config.progress_interval;
        let running = |requests| WatchLoop::new(stream, requests, session, progress, self.context.stopping()).answers();
        let end = |node: &Node, needs_leader| node.end_of_stream(needs_leader, has_token);
        Ok(message_stream::reply_in_parts(self.context.while_led(request, end, running).into_inner()))
    }
}

/// The watches of one stream, with the credentials that the client sent when it opened the stream.
struct ClientWatches {
    stream: WatchStream,
    context: Arc<Context>,
    credentials: Credentials,
    origin: CallOrigin,
}

impl Source for ClientWatches {
    fn create(&self, spec: WatchSpec) {
        self.stream.create(spec);
    }

    fn cancel(&self, id: WatchId) {
        self.stream.cancel(id);
    }

    fn request_progress(&self) {
        self.stream.request_progress();
    }

    fn tick(&self) {
        self.stream.tick();
    }

    fn take(&self) -> Vec<WatchMessage> {
        self.stream.take()
    }

    fn is_behind(&self) -> bool {
        self.stream.is_behind()
    }

    fn catch_up(&self) -> Result<Vec<LargeRevision>, Error> {
        self.stream.catch_up_in_pieces()
    }

    fn changed(&self) -> impl Future<Output = ()> + Send {
        self.stream.changed()
    }

    fn errors(&self) -> &RequestErrors {
        self.context.errors()
    }

    fn access(&self) -> Arc<Access> {
        self.context.keyspace.server().access()
    }

    fn access_changed(&self, known: Arc<Access>) -> BoxFuture<'static, ()> {
        let keyspace = self.context.keyspace.clone();
        Box::pin(async move { keyspace.server().access_changed(&known).await })
    }

    fn admit(&self, spec: &WatchSpec) -> Judged<Caller> {
        let access = self.access();
        let caller = self.credentials.caller(&self.context.config.tokens, &access);
        let verdict = caller.and_then(|caller| access.rights(&caller)?.check_read(&spec.range).map(|()| caller));

        if let Err(refusal) = verdict {
            let mut facts = CallFacts::default();
            facts.range("read", &spec.range);
            self.context.config.state.metrics.calls.audit.add(
                self.origin.clone(),
                facts,
                Some(status::refused(refusal)),
            );
        }
        verdict
    }
}
