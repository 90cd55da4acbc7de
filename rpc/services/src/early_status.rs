//! The answer to `Status` while the keyspace is not open yet.

use axum::body::Body;
use axum::response::Response;
use http::Request;
use rpc_node::members::StartReport;
use rpc_wire::codec::EtcdCodec;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::{API_VERSION, STORAGE_VERSION, status};
use tonic::server::Grpc;

/// Answers with the ids that are known, no leader, and the stage of the start among the errors.
pub async fn answer(request: Request<Body>, report: StartReport) -> Response {
    let header = pb::ResponseHeader { cluster_id: report.cluster, member_id: report.member.0, ..Default::default() };
    let answer = pb::StatusResponse {
        header: Some(header),
        version: API_VERSION.to_owned(),
        storage_version: STORAGE_VERSION.to_owned(),
        errors: vec![status::not_ready(&report.stage).message().to_owned()],
        // Never 0: clients divide by the size, and JSON leaves a zero out.
        db_size: 1,
        raft_index: 1,
        raft_applied_index: 1,
        ..Default::default()
    };
    let service = tower::service_fn(move |_: tonic::Request<pb::StatusRequest>| {
        std::future::ready(Ok(tonic::Response::new(answer.clone())))
    });
    Grpc::new(EtcdCodec::default()).unary(service, request).await.map(Body::new)
}
