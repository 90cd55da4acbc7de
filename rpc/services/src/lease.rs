//! The Lease service: grant, revoke, renew, inspect.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use rpc_auth::Credentials;
use rpc_members::Node;
use rpc_wire::convert;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::lease_server::Lease;
use rpc_wire::status;
use storage::LeaseId;
use tonic::{Request, Response, Status, Streaming};

use crate::context::{Answered, Context};

/// The service `etcdserverpb.Lease`.
#[derive(Debug)]
pub struct LeaseService {
    context: Arc<Context>,
}

impl LeaseService {
    /// The service over a keyspace.
    pub fn new(context: Arc<Context>) -> LeaseService {
        LeaseService { context }
    }
}

/// The TTL of a lease that does not exist.
const NO_LEASE_TTL: i64 = -1;
/// The renewals of one stream that may be under way, or wait for a client that does not read. A client sends those of all
/// its leases together, and on a member each takes round trips.
const RENEWALS_AT_ONCE: usize = 32;

#[tonic::async_trait]
impl Lease for LeaseService {
    type LeaseKeepAliveStream = Pin<Box<dyn Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send>>;

    async fn lease_grant(&self, request: Request<pb::LeaseGrantRequest>) -> Answered<pb::LeaseGrantResponse> {
        let (call, request) = self.context.begin(request).await?;
        let (id, ttl) = convert::lease_grant(&request, self.context.config.min_lease_ttl_seconds);
        let reply = call.write(|keyspace| keyspace.lease_grant(id, ttl)).await?;

        let header = self.context.header(reply.revision);
        Ok(Response::new(pb::LeaseGrantResponse { header, id: reply.id.0, ttl: reply.ttl, error: String::new() }))
    }

    async fn lease_revoke(&self, request: Request<pb::LeaseRevokeRequest>) -> Answered<pb::LeaseRevokeResponse> {
        let (call, request) = self.context.begin(request).await?;
        let revision = call.write(|keyspace| keyspace.lease_revoke(LeaseId(request.id))).await?;
        Ok(Response::new(pb::LeaseRevokeResponse { header: self.context.header(revision) }))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let context = Arc::clone(&self.context);
        let credentials = Credentials::of(&request);
        let stopping = context.stopping();
        let answers = |requests: Streaming<pb::LeaseKeepAliveRequest>| {
            let renew = move |request: Result<pb::LeaseKeepAliveRequest, Status>| {
                let context = Arc::clone(&context);
                let credentials = credentials.clone();
                async move { renew(&context, &credentials, request?.id).await }
            };
            let answers = requests.map(renew).buffered(RENEWALS_AT_ONCE).boxed().take_until(Box::pin(stopping));
            // The first error ends the stream.
            stream::unfold(Some(answers), |answers| async move {
                let mut answers = answers?;
                let answer = answers.next().await.or_else(|| answers.take_result().map(|()| Err(status::stopped())))?;
                let rest = answer.is_ok().then_some(answers);
                Some((answer, rest))
            })
        };

        Ok(self.context.while_led(request, Node::end_of_renewals, answers))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let (call, pb::LeaseTimeToLiveRequest { id, keys }) = self.context.begin(request).await?;
        let _reservation = if keys { Some(call.reserve_reply().await) } else { None };
        let mut lease = call.read_lease(LeaseId(id), keys).await?;

        if let Some(counted_here) = lease.as_ref().map(|lease| lease.ttl) {
            let ttl = self.context.config.node.time_to_live(LeaseId(id), counted_here).await?;
            lease = lease.zip(ttl).map(|(mut lease, ttl)| {
                lease.ttl = ttl;
                lease
            });
        }

        let answer = match lease {
            Some(lease) => pb::LeaseTimeToLiveResponse {
                header: self.context.header(lease.revision),
                id,
                ttl: lease.ttl,
                granted_ttl: lease.granted_ttl,
                keys: lease.keys,
            },
            None => {
                let header = self.context.header_now();
                pb::LeaseTimeToLiveResponse { header, id, ttl: NO_LEASE_TTL, ..Default::default() }
            }
        };
        Ok(Response::new(answer))
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let (call, _) = self.context.begin(request).await?;
        let _reservation = call.reserve_reply().await;
        let header = self.context.header_now();
        let mut leases = self.context.keyspace.leases();
        if !self.context.keyspace.replica().keeps_time() {
            // Only the leader knows the order of expiry.
            leases.sort_unstable();
        }

        call.check_leases(&leases).await?;
        let leases = leases.into_iter().map(|id| pb::LeaseStatus { id: id.0 }).collect();
        Ok(Response::new(pb::LeaseLeasesResponse { header, leases }))
    }
}

/// Renews a lease; one that does not exist has a TTL of 0.
async fn renew(
    context: &Arc<Context>,
    credentials: &Credentials,
    id: i64,
) -> Result<pb::LeaseKeepAliveResponse, Status> {
    // Take the header first: its revision may be older than the renewal, but never newer.
    let header = context.header_now();
    let caller = || credentials.caller(&context.config.tokens, &context.keyspace.server().access()).ok();
    let ttl = context.config.node.renew_as(caller, LeaseId(id), catch_up_and_renew(context, credentials, id)).await?;
    Ok(pb::LeaseKeepAliveResponse { header, id, ttl })
}

async fn catch_up_and_renew(context: &Arc<Context>, credentials: &Credentials, id: i64) -> Result<i64, Status> {
    context.barrier().await?;
    let access = context.keyspace.server().access();
    if access.is_enabled() {
        let caller = credentials.caller(&context.config.tokens, &access).map_err(status::refused)?;
        let check =
            move |context: &Context| context.keyspace.server().on_behalf_of(caller).check_keep_alive(LeaseId(id));
        context.read_short(check).await?.map_err(status::refused)?;
    }
    Ok(context.config.node.renew(LeaseId(id), context.errors()).await?.unwrap_or(0))
}
