//! The members of the cluster: this one.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use storage::Revision;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::context::{Answered, Context};
use crate::edge::ReachedAddress;
use crate::wire::pb::etcdserverpb as pb;
use crate::wire::pb::etcdserverpb::cluster_server::Cluster;
use crate::wire::status;

/// The service `etcdserverpb.Cluster`.
#[derive(Debug)]
pub(crate) struct ClusterService {
    context: Arc<Context>,
    /// Those of the flag, until `MemberUpdate` replaces them.
    peer_urls: watch::Sender<Vec<String>>,
}

impl ClusterService {
    /// The service over a keyspace.
    pub(crate) fn new(context: Arc<Context>) -> ClusterService {
        ClusterService { peer_urls: watch::Sender::new(context.config.advertise_peer_urls.clone()), context }
    }

    fn check_member(&self, id: u64) -> Result<(), Status> {
        if id == self.context.member.0 { Ok(()) } else { Err(status::member_not_found()) }
    }

    /// `reached` is the address that the client came to.
    fn this_member(&self, reached: Option<SocketAddr>) -> pb::Member {
        let config = &self.context.config;
        pb::Member {
            id: self.context.member.0,
            name: config.name.clone(),
            peer_ur_ls: self.peer_urls.borrow().iter().map(|url| reachable(url, reached)).collect(),
            client_ur_ls: config.advertise_client_urls.iter().map(|url| reachable(url, reached)).collect(),
            is_learner: false,
        }
    }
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

fn is_peer_url(url: &str) -> bool {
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
            self.context.blocking(|context| context.keyspace.barrier()).await?;
        }
        // Membership is not part of the keyspace: its answers carry no revision.
        let header = self.context.header(Revision(0));
        Ok(Response::new(pb::MemberListResponse { header, members: vec![self.this_member(reached)] }))
    }

    async fn member_add(&self, request: Request<pb::MemberAddRequest>) -> Answered<pb::MemberAddResponse> {
        let urls = request.into_inner().peer_ur_ls;
        if urls.is_empty() || !urls.iter().all(|url| is_peer_url(url)) {
            return Err(status::bad_peer_urls());
        }
        let is_taken = self.peer_urls.borrow().iter().any(|own| urls.contains(own));
        Err(if is_taken { status::peer_urls_taken() } else { status::second_member() })
    }

    async fn member_remove(&self, request: Request<pb::MemberRemoveRequest>) -> Answered<pb::MemberRemoveResponse> {
        self.check_member(request.get_ref().id)?;
        Err(status::last_member())
    }

    async fn member_update(&self, request: Request<pb::MemberUpdateRequest>) -> Answered<pb::MemberUpdateResponse> {
        self.check_member(request.get_ref().id)?;
        self.peer_urls.send_replace(request.into_inner().peer_ur_ls);
        Ok(Response::new(pb::MemberUpdateResponse {
            header: self.context.header(Revision(0)),
            members: vec![self.this_member(None)],
        }))
    }

    async fn member_promote(&self, request: Request<pb::MemberPromoteRequest>) -> Answered<pb::MemberPromoteResponse> {
        self.check_member(request.get_ref().id)?;
        Err(status::no_learner())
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
