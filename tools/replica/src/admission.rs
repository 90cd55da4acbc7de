//! Refuses the calls that a replica must not serve, before they reach a service.
//!
//! The store refuses every other write itself.

use std::sync::Arc;

use axum::body::Body;
use http::Request;
use rpc_net::edge::Admission;
use rpc_state::replica::Replica;
use rpc_wire::status;
use tonic::Status;

/// The writes that do not pass the store's log, and a compaction, which may erase kept history even if it fails.
const REFUSED: [&str; 6] = [
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Cluster/MemberAdd",
    "/etcdserverpb.Cluster/MemberRemove",
    "/etcdserverpb.Cluster/MemberUpdate",
    "/etcdserverpb.Cluster/MemberPromote",
];

#[derive(Debug)]
struct ReplicaAdmission {
    logins: Arc<dyn Admission>,
    replica: Arc<dyn Replica>,
}

/// Adds the refusals of a replica to a server's admission, if the server is one.
pub fn admission(logins: Arc<dyn Admission>, replica: Option<&Arc<dyn Replica>>) -> Arc<dyn Admission> {
    match replica {
        Some(replica) => Arc::new(ReplicaAdmission { logins, replica: Arc::clone(replica) }),
        None => logins,
    }
}

impl Admission for ReplicaAdmission {
    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status> {
        if self.replica.lacks_users() {
            // The store would refuse each caller too, but without the cause.
            return Err(status::replica_lacks_users(&self.replica.status().reason));
        }
        self.logins.admit(request)?;
        if REFUSED.contains(&request.uri().path()) {
            return Err(status::read_only_replica(&self.replica.status().urls));
        }
        Ok(())
    }
}
