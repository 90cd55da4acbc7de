//! The service Cluster: lists and changes members.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use cluster::{MemberChange, MemberRow, MemberTable, Publication};
use rpc_members::Node;
use rpc_net::edge::ReachedAddress;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::cluster_server::Cluster;
use rpc_wire::status;
use storage::{Entropy, MemberId, Revision, SystemEntropy};
use tonic::{Request, Response, Status};

use super::context::{Answered, Context};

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

    /// Membership is not part of the keyspace: its answers carry no revision.
    fn header(&self) -> Option<pb::ResponseHeader> {
        self.context.header(Revision(0))
    }

    /// `reached` is the address that the client came to.
    fn listed(&self, table: MemberTable, reached: Option<SocketAddr>) -> Vec<pb::Member> {
        let listed = |(id, row): (MemberId, MemberRow)| {
            // Another member has the same address for clients as for members, if it names none.
            let peer = row.peer_urls.iter().find_map(|url| url.split_once("://")?.1.parse().ok());
            let reached = if id == self.context.member { reached } else { peer };
            let Publication { name, client_urls, .. } = row.published.unwrap_or_default();
            let [peer_ur_ls, client_ur_ls] =
                [row.peer_urls, client_urls].map(|urls| urls.iter().map(|url| reachable(url, reached)).collect());
            pb::Member { id: id.0, name, peer_ur_ls, client_ur_ls, is_learner: row.is_learner }
        };
        table.members.into_iter().map(listed).collect()
    }

    /// Answers the members after the change.
    async fn change(&self, id: u64, change: MemberChange) -> Result<Vec<pb::Member>, Status> {
        Ok(self.listed(self.context.config.node.change(MemberId(id), change).await?, None))
    }
}

fn checked_urls(urls: &[String]) -> Result<Vec<String>, Status> {
    if urls.is_empty() || !urls.iter().all(|url| is_peer_url(url)) {
        return Err(status::bad_peer_urls());
    }
    let mut urls: Vec<_> = urls.iter().map(|url| url.trim().to_owned()).collect();
    urls.sort();
    Ok(urls)
}

/// Replaces an unspecified address with the one that the client connected to, or with loopback for a client on a unix socket.
fn reachable(url: &str, reached: Option<SocketAddr>) -> String {
    let parts = url.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.parse::<SocketAddr>().ok()?)));
    match parts {
        Some((scheme, mut address)) if address.ip().is_unspecified() => {
            address.set_ip(reached.map_or(Ipv4Addr::LOCALHOST.into(), |reached| reached.ip().to_canonical()));
            format!("{scheme}://{address}")
        }
        _ => url.to_owned(),
    }
}

pub fn is_peer_url(url: &str) -> bool {
    match url.trim().split_once("://") {
        Some(("unix" | "unixs", _)) => true,
        Some(("http" | "https", rest)) => rest.parse::<http::uri::Authority>().is_ok_and(|rest| rest.port().is_some()),
        _ => false,
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let reached = request.extensions().get::<ReachedAddress>().map(|reached| reached.0);
        if request.into_inner().linearizable {
            self.context.barrier().await?;
        }
        let members = self.listed(self.context.config.node.listed_table().await, reached);
        Ok(Response::new(pb::MemberListResponse { header: self.header(), members }))
    }

    async fn member_add(&self, request: Request<pb::MemberAddRequest>) -> Answered<pb::MemberAddResponse> {
        let request = request.into_inner();
        let id = SystemEntropy.next_u64().max(1);
        let row = MemberRow {
            peer_urls: checked_urls(&request.peer_ur_ls)?,
            is_learner: request.is_learner,
            published: None,
        };
        let members = self.change(id, MemberChange::Add(row)).await?;
        let member = members.iter().find(|member| member.id == id).cloned();
        Ok(Response::new(pb::MemberAddResponse { header: self.header(), member, members }))
    }

    async fn member_remove(&self, request: Request<pb::MemberRemoveRequest>) -> Answered<pb::MemberRemoveResponse> {
        let members = self.change(request.get_ref().id, MemberChange::Remove).await?;
        Ok(Response::new(pb::MemberRemoveResponse { header: self.header(), members }))
    }

    async fn member_update(&self, request: Request<pb::MemberUpdateRequest>) -> Answered<pb::MemberUpdateResponse> {
        let pb::MemberUpdateRequest { id, peer_ur_ls: urls } = request.into_inner();
        // Nobody dials the URLs of a single node, and etcd accepts any.
        let urls = match self.context.config.node {
            Node::Single(_) => urls,
            Node::Member(_) => checked_urls(&urls)?,
        };
        let members = self.change(id, MemberChange::Move(urls)).await?;
        Ok(Response::new(pb::MemberUpdateResponse { header: self.header(), members }))
    }

    async fn member_promote(&self, request: Request<pb::MemberPromoteRequest>) -> Answered<pb::MemberPromoteResponse> {
        let members = self.change(request.get_ref().id, MemberChange::Promote).await?;
        Ok(Response::new(pb::MemberPromoteResponse { header: self.header(), members }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_sent_to_an_address_that_is_none() {
        let reached = Some("[::ffff:10.0.0.1]:2379".parse().expect("an address"));
        let urls = ["http://0.0.0.0:2379", "https://[::]:2379", "http://0.0.0.0:7", "http://a.example:1", "unix://a"];
        let expected =
            ["http://10.0.0.1:2379", "https://10.0.0.1:2379", "http://10.0.0.1:7", "http://a.example:1", "unix://a"];
        assert_eq!(urls.map(|url| reachable(url, reached)), expected);
        assert_eq!(reachable("http://0.0.0.0:1", None), "http://127.0.0.1:1");
    }
}
