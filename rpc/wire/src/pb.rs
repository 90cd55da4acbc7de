//! The messages and server traits of the API, as the build script generates them from `proto/`.

#![allow(
    missing_docs,
    unreachable_pub,
    dead_code,
    unused_qualifications,
    clippy::all,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "generated code follows the style of its generator, and includes messages that no service uses yet"
)]

/// Keys and events.
pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

/// Permissions.
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// The calls.
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}

/// Locks.
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

/// Elections.
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}

/// The health service of gRPC.
pub mod health {
    tonic::include_proto!("grpc.health.v1");
}

/// Sternpost's own calls.
pub mod sternpost {
    pub mod v1 {
        tonic::include_proto!("sternpost.v1");
    }
}

impl std::ops::AddAssign for sternpost::v1::GroupSizes {
    fn add_assign(&mut self, more: Self) {
        self.keys += more.keys;
        self.bytes += more.bytes;
        self.old_bytes += more.old_bytes;
    }
}
