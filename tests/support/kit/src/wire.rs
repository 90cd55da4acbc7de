//! The messages of the etcd API, generated from `rpc/proto`; enum fields are numbers, so invalid ones can be sent too.

#![allow(missing_docs, clippy::enum_variant_names, reason = "the .proto files name and document them")]

pub use etcdserverpb::compare::TargetUnion;
pub use etcdserverpb::request_op::Request as TxnOp;
pub use etcdserverpb::response_op::Response as TxnReply;
pub use etcdserverpb::watch_request::RequestUnion as WatchUnion;
pub use etcdserverpb::*;
pub use health::{HealthCheckRequest, HealthCheckResponse};
pub use mvccpb::{Event, KeyValue};

/// Bytes, as on the wire.
pub type Blob = Vec<u8>;

pub mod authpb {
    include!(concat!(env!("OUT_DIR"), "/authpb.rs"));
}

pub mod etcdserverpb {
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
}

pub mod health {
    include!(concat!(env!("OUT_DIR"), "/grpc.health.v1.rs"));
}

pub mod mvccpb {
    include!(concat!(env!("OUT_DIR"), "/mvccpb.rs"));
}
