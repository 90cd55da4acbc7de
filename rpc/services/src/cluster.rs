//! The service Cluster: lists and changes members.

use std::sync::Arc;

use cluster::{MemberChange, MemberRow, MemberTable, Publication};
use rpc_members::Node;
use rpc_net::edge::ReachedAddress;
use rpc_net::edge::member_url::MemberUrl;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::cluster_server::Cluster;
use rpc_wire::status;
use storage::{Entropy, MemberId, Revision, SystemEntropy};
use tonic::{Request, Response, Status};

use super::listed_urls::ClientRoute;
use crate::call::Call;
use crate::context::{Answered, Context};

/// The service `etcdserverpb.Cluster`.
#[derive(Debug)]
pub struct ClusterService {
    context: Arc<Context>,
}

impl ClusterService {
    /// The service over a keyspace.
    pub fn new(context: Arc<Context>) -> ClusterService {
        ClusterService { context }
    }

    /// Membership is not part of the keyspace: its replies contain no revision.
    fn header(&self) -> Option<pb::ResponseHeader> {
        self.context.header(Revision(0))
    }

    fn listed(&self, table: MemberTable, reached: Option<&ReachedAddress>) -> Vec<pb::Member> {
        let others = table.members.iter().filter(|(id, _)| **id != self.context.member);
        let own = table.members.get(&self.context.member).map(|row| row.peer_urls.as_slice()).unwrap_or_default();
        let route = ClientRoute::of(reached, own, others.flat_map(|(_, row)| &row.peer_urls));

        let listed = |(id, row): (MemberId, MemberRow)| {
            let reachable = |url: &String| {
                if id == self.context.member { route.own_url(url) } else { route.url_of_other(url, &row.peer_urls) }
            };
            let Publication { name, client_urls, .. } = row.published.unwrap_or_default();
            let [peer_ur_ls, client_ur_ls] =
                [&row.peer_urls, &client_urls].map(|urls| urls.iter().map(reachable).collect());
            pb::Member { id: id.0, name, peer_ur_ls, client_ur_ls, is_learner: row.is_learner }
        };
        table.members.into_iter().map(listed).collect()
    }

    /// Answers the members after the change.
    async fn change(&self, call: &Call, id: u64, change: MemberChange) -> Result<Vec<pb::Member>, Status> {
        call.audit(|facts| {
            facts.member(id);
            if let MemberChange::Add(MemberRow { peer_urls, .. }) | MemberChange::Move(peer_urls) = &change {
                facts.detail("peer_urls", peer_urls.join(","));
            }
        });

        let table = self.context.config.node.change(MemberId(id), change, self.context.errors()).await?;
        Ok(self.listed(table, None))
    }
}

fn checked_urls(urls: &[String]) -> Result<Vec<String>, Status> {
    if urls.is_empty() || !urls.iter().all(|url| MemberUrl::is_for_peers(url)) {
        return Err(status::bad_peer_urls());
    }
    let mut urls: Vec<_> = urls.iter().map(|url| url.trim().to_owned()).collect();
    urls.sort();
    Ok(urls)
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let reached = request.extensions().get::<ReachedAddress>().cloned();
        self.context.begin(request).await?;
        let members = self.listed(self.context.config.node.listed_table().await, reached.as_ref());
        Ok(Response::new(pb::MemberListResponse { header: self.header(), members }))
    }

    async fn member_add(&self, request: Request<pb::MemberAddRequest>) -> Answered<pb::MemberAddResponse> {
        let (call, request) = self.context.begin(request).await?;
        let id = SystemEntropy.next_u64().max(1);
        let row = MemberRow {
            peer_urls: checked_urls(&request.peer_ur_ls)?,
            is_learner: request.is_learner,
            published: None,
        };
        let members = self.change(&call, id, MemberChange::Add(row)).await?;
        let member = members.iter().find(|member| member.id == id).cloned();
        Ok(Response::new(pb::MemberAddResponse { header: self.header(), member, members }))
    }

    async fn member_remove(&self, request: Request<pb::MemberRemoveRequest>) -> Answered<pb::MemberRemoveResponse> {
        let (call, request) = self.context.begin(request).await?;
        let members = self.change(&call, request.id, MemberChange::Remove).await?;
        Ok(Response::new(pb::MemberRemoveResponse { header: self.header(), members }))
    }

    async fn member_update(&self, request: Request<pb::MemberUpdateRequest>) -> Answered<pb::MemberUpdateResponse> {
        let (call, pb::MemberUpdateRequest { id, peer_ur_ls: urls }) = self.context.begin(request).await?;
        // Nobody dials the URLs of a single node, and etcd accepts any.
        let urls = match self.context.config.node {
            Node::Single(_) => urls,
            Node::Member(_) => checked_urls(&urls)?,
        };
        let members = self.change(&call, id, MemberChange::Move(urls)).await?;
        Ok(Response::new(pb::MemberUpdateResponse { header: self.header(), members }))
    }

    async fn member_promote(&self, request: Request<pb::MemberPromoteRequest>) -> Answered<pb::MemberPromoteResponse> {
        let (call, request) = self.context.begin(request).await?;
        let members = self.change(&call, request.id, MemberChange::Promote).await?;
        Ok(Response::new(pb::MemberPromoteResponse { header: self.header(), members }))
    }
}
