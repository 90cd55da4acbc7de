//! The Lease service: grant, revoke, renew, inspect.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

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
const RENEWALS_AT_ONCE: usize = 64;
/// How long a renewal waits if it arrives before its stream's last one is answered. More of them are likely to follow,
/// and together they share an fsync or a round trip, and one write to the socket.
const BURST_PAUSE: Duration = Duration::from_millis(2);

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
            let answers = answer_in_batches(requests, renew).boxed().take_until(Box::pin(stopping));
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

        if let Some(replica) = self.context.replica() {
            let keys = lease.map(|lease| lease.keys).unwrap_or_default();
            let of_source = replica.time_to_live(LeaseId(id)).await?;
            return Ok(Response::new(pb::LeaseTimeToLiveResponse {
                header: self.context.header_now(),
                keys,
                ..of_source
            }));
        }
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
        let mut leases = match self.context.replica() {
            Some(replica) => replica.leases().await?.leases.iter().map(|lease| LeaseId(lease.id)).collect(),
            None => self.context.keyspace.leases(),
        };
        if !self.context.keyspace.replica().keeps_time() {
            // Only the leader knows the order of expiry.
            leases.sort_unstable();
        }

        call.check_leases(&leases).await?;
        let leases = leases.into_iter().map(|id| pb::LeaseStatus { id: id.0 }).collect();
        Ok(Response::new(pb::LeaseLeasesResponse { header, leases }))
    }
}

/// The answers to a stream's renewals, in their order. A client that awaits each answer meets no pause.
fn answer_in_batches<R, A: Future>(
    requests: impl Stream<Item = R>,
    renew: impl FnMut(R) -> A,
) -> impl Stream<Item = A::Output> {
    let unanswered = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&unanswered);
    let gather = move |batch: Vec<R>| {
        let is_burst = counted.fetch_add(batch.len(), Relaxed) > 0;
        async move {
            // The next batch gathers during the pause.
            if is_burst && batch.len() < RENEWALS_AT_ONCE {
                tokio::time::sleep(BURST_PAUSE).await;
            }
            stream::iter(batch)
        }
    };

    let batches = requests.ready_chunks(RENEWALS_AT_ONCE).then(gather);
    batches.flatten().map(renew).buffered(RENEWALS_AT_ONCE).inspect(move |_| {
        unanswered.fetch_sub(1, Relaxed);
    })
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

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::sync::mpsc;

    use super::*;

    fn channel() -> (impl Fn(usize), impl Stream<Item = usize>) {
        let (client, mut requests) = mpsc::unbounded_channel();
        let send = move |request| client.send(request).expect("the stream is open");
        (send, stream::poll_fn(move |context| requests.poll_recv(context)))
    }

    #[tokio::test]
    async fn a_client_that_awaits_each_answer_meets_no_pause() {
        let (send, requests) = channel();
        let mut answers = pin!(answer_in_batches(requests, ready));
        for request in 0..5 {
            send(request);
            assert_eq!(answers.next().now_or_never(), Some(Some(request)));
        }
    }

    #[tokio::test]
    async fn a_burst_gathers_and_does_not_wait_for_a_slow_renewal() {
        let (send, requests) = channel();
        let (begin, mut begun) = mpsc::unbounded_channel();
        let renew = move |request| {
            begin.send(request).expect("the test listens");
            pending::<()>()
        };
        let mut answers = pin!(answer_in_batches(requests, renew));
        for request in 0..3 {
            send(request);
            assert_eq!(answers.next().now_or_never(), None);
        }
        assert_eq!((begun.try_recv().ok(), begun.try_recv().ok()), (Some(0), None));

        tokio::select! {
            _ = answers.next() => panic!("no renewal ends"),
            rest = async { [begun.recv().await, begun.recv().await] } => assert_eq!(rest, [Some(1), Some(2)]),
        }
    }
}
