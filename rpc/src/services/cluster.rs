//! The members of the cluster: this one.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use storage::Revision;
use tonic::{Request, Response, Status};

use super::context::Context;
use super::unsupported::service;
use crate::edge::ReachedAddress;
use crate::wire::pb::etcdserverpb as pb;
use crate::wire::pb::etcdserverpb::cluster_server::Cluster;

/// The service `etcdserverpb.Cluster`.
#[derive(Debug)]
pub(crate) struct ClusterService {
    context: Arc<Context>,
}

impl ClusterService {
    /// The service over a keyspace.
    pub(crate) fn new(context: Arc<Context>) -> ClusterService {
        ClusterService { context }
    }

    /// `reached` is the address that the client came to.
    fn this_member(&self, reached: Option<SocketAddr>) -> pb::Member {
        let config = &self.context.config;
        pb::Member {
            id: self.context.member.0,
            name: config.name.clone(),
            peer_ur_ls: config.advertise_peer_urls.iter().map(|url| reachable(url, reached)).collect(),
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

service! {
    impl Cluster for ClusterService {
        async fn member_list(&self, request: Request<pb::MemberListRequest>) -> Result<Response<pb::MemberListResponse>, Status> {
            let reached = request.extensions().get::<ReachedAddress>().map(|reached| reached.0);
            if request.into_inner().linearizable {
                self.context.blocking(|context| context.keyspace.barrier()).await?;
            }
            // Membership is not part of the keyspace: its answers carry no revision.
            let header = self.context.header(Revision(0));
            Ok(Response::new(pb::MemberListResponse { header, members: vec![self.this_member(reached)] }))
        }
    }
    unsupported {
        "MemberAdd" member_add(MemberAddRequest) -> pb::MemberAddResponse;
        "MemberRemove" member_remove(MemberRemoveRequest) -> pb::MemberRemoveResponse;
        "MemberUpdate" member_update(MemberUpdateRequest) -> pb::MemberUpdateResponse;
        "MemberPromote" member_promote(MemberPromoteRequest) -> pb::MemberPromoteResponse;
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
