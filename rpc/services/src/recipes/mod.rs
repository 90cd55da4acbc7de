//! The calls for locks and elections.

mod queue;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use rpc_wire::convert;
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::pb::v3electionpb::{self as pb, election_server::Election};
use rpc_wire::pb::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse, lock_server::Lock};
use rpc_wire::{message_stream, status};
use storage::{Change, DeleteRange, KeyRange, LeaseId, Op, Revision, Txn};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use crate::call::ApiRequest;
use crate::call::requests::ObserveRequest;
use crate::context::{Answered, Context};
pub(crate) use crate::recipes::queue::contenders_for;
use crate::recipes::queue::{Contender, KeyWatch, QueueEntry, single};

/// The services `v3lockpb.Lock` and `v3electionpb.Election`.
#[derive(Debug)]
pub struct RecipeService {
    context: Arc<Context>,
}

impl RecipeService {
    /// The services over a keyspace.
    pub fn new(context: Arc<Context>) -> RecipeService {
        RecipeService { context }
    }

    /// Begins a call, and runs its recipe until the client's deadline.
    async fn answer<R, T, F>(&self, request: Request<R>, recipe: impl FnOnce(Contender, R) -> F) -> Answered<T>
    where
        R: ApiRequest<Converted = R>,
        F: Future<Output = Result<T, Status>>,
    {
        let time_limit = client_timeout(&request).unwrap_or(Duration::MAX);
        let (call, request) = self.context.begin(request).await.map_err(status::of_recipe)?;

        // A client that is frozen or cut off cannot cancel its call, and must not get the lock after it has given up.
        let outcome = timeout(time_limit, recipe(Contender { call }, request)).await;
        outcome.map_err(|_| status::past_deadline())?.map(Response::new).map_err(status::of_recipe)
    }
}

#[tonic::async_trait]
impl Lock for RecipeService {
    async fn lock(&self, request: Request<LockRequest>) -> Answered<LockResponse> {
        self.answer(request, |contender, asked| async move {
            let (entry, _, leading) = contender.lead(asked.name, asked.lease, None).await?;
            Ok(LockResponse { header: self.context.header(leading), key: entry.key.bytes().clone() })
        })
        .await
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Answered<UnlockResponse> {
        self.answer(request, |contender, asked| async move {
            let delete = Op::DeleteRange(DeleteRange { range: single(asked.key)?, prev_kv: false });
            let reply = contender.run(Txn { success: vec![delete], ..Txn::default() }).await?;
            Ok(UnlockResponse { header: self.context.header(reply.revision) })
        })
        .await
    }
}

#[tonic::async_trait]
impl Election for RecipeService {
    type ObserveStream = BoxStream<'static, Result<pb::LeaderResponse, Status>>;

    async fn campaign(&self, request: Request<pb::CampaignRequest>) -> Answered<pb::CampaignResponse> {
        self.answer(request, |contender, pb::CampaignRequest { name, lease, value }| async move {
            let (entry, joined, _) = contender.lead(name.clone(), lease, Some(value)).await?;
            let leader =
                pb::LeaderKey { name, key: entry.key.bytes().clone(), rev: entry.created, lease: entry.lease.0 };
            Ok(pb::CampaignResponse { header: self.context.header(joined), leader: Some(leader) })
        })
        .await
    }

    async fn proclaim(&self, request: Request<pb::ProclaimRequest>) -> Answered<pb::ProclaimResponse> {
        self.answer(request, |contender, asked| async move {
            let mut entry = entry(asked.leader)?;
            entry.lease = contender.lease(entry.lease.0).await?;
            Ok(pb::ProclaimResponse { header: self.context.header(contender.proclaim(&entry, asked.value).await?) })
        })
        .await
    }

    async fn leader(&self, request: Request<pb::LeaderRequest>) -> Answered<pb::LeaderResponse> {
        self.answer(request, |contender, asked| async move {
            let (revision, leader) = contender.leader(&contenders_for(&asked.name)).await?;
            let kv = convert::key_value(leader.ok_or_else(status::no_leader)?);
            Ok(pb::LeaderResponse { header: self.context.header(revision), kv: Some(kv) })
        })
        .await
    }

    async fn observe(&self, request: Request<pb::LeaderRequest>) -> Answered<Self::ObserveStream> {
        let leaders = self.answer(request.map(ObserveRequest), |contender, ObserveRequest(asked)| async move {
            let queue = contenders_for(&asked.name);
            contender.call.check(|rights| rights.check_read(&queue))?;
            let contender = Contender { call: contender.call.admitted() };
            let observer = LeaderObserver { contender, queue, watch: None, is_vacant: false, changes: VecDeque::new() };
            let answers = stream::try_unfold(observer, |mut observer| async move {
                let (revision, kv) = observer.next().await?;
                let header = observer.contender.call.context().header(revision);
                Ok(Some((pb::LeaderResponse { header, kv: Some(kv) }, observer)))
            });
            Ok(answers.map_err(status::of_recipe).boxed())
        });
        Ok(message_stream::reply(leaders.await?.into_inner()))
    }

    async fn resign(&self, request: Request<pb::ResignRequest>) -> Answered<pb::ResignResponse> {
        self.answer(request, |contender, asked| async move {
            let reply = contender.run(entry(asked.leader)?.leave()).await?;
            Ok(pb::ResignResponse { header: self.context.header(reply.revision) })
        })
        .await
    }
}

/// The time in the call's `grpc-timeout`.
fn client_timeout<M>(request: &Request<M>) -> Option<Duration> {
    let mut text = request.metadata().get("grpc-timeout")?.to_str().ok()?.chars();
    let unit = match text.next_back()? {
        'H' => Duration::from_secs(3600),
        'M' => Duration::from_secs(60),
        'S' => Duration::from_secs(1),
        'm' => Duration::from_millis(1),
        'u' => Duration::from_micros(1),
        'n' => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(text.as_str().parse().ok()?)
}

fn entry(leader: Option<pb::LeaderKey>) -> Result<QueueEntry, Status> {
    let leader = leader.ok_or_else(status::leader_not_given)?;
    Ok(QueueEntry { key: single(leader.key)?.start, created: leader.rev, lease: LeaseId(leader.lease) })
}

/// Follows the leaders of one election and their values.
struct LeaderObserver {
    contender: Contender,
    queue: KeyRange,
    /// On the leader's key, or on the whole queue while it is vacant.
    watch: Option<KeyWatch>,
    is_vacant: bool,
    changes: VecDeque<Arc<Change>>,
}

impl LeaderObserver {
    async fn next(&mut self) -> Result<(Revision, KeyValue), Status> {
        loop {
            match (self.changes.pop_front(), &self.watch) {
                (_, None) => match self.contender.leader(&self.queue).await? {
                    (revision, Some(leader)) => return self.follow(revision, convert::key_value(leader)),
                    (revision, None) => self.watch(self.queue.clone(), revision)?,
                },
                (Some(change), _) if change.is_tombstone() => self.watch = None,
                (Some(change), _) if self.is_vacant => return self.follow(change.at.main, convert::record(&change)),
                (Some(change), _) => return Ok((change.at.main, convert::record(&change))),
                (None, Some(watch)) => match self.contender.changes(watch).await? {
                    Some(changes) => self.changes = changes.into(),
                    None => self.watch = None,
                },
            }
        }
    }

    fn follow(&mut self, revision: Revision, leader: KeyValue) -> Result<(Revision, KeyValue), Status> {
        self.watch(single(leader.key.clone())?, revision)?;
        Ok((revision, leader))
    }

    fn watch(&mut self, range: KeyRange, after: Revision) -> Result<(), Status> {
        self.is_vacant = range == self.queue;
        self.changes.clear();
        self.watch = Some(self.contender.watch(range, after)?);
        Ok(())
    }
}
