//! What the services ask of a replica. The crate `tools/replica` implements it.

use std::fmt::Debug;
use std::time::Duration;

use rpc_wire::pb::etcdserverpb::{LeaseLeasesResponse, LeaseTimeToLiveResponse};
use rpc_wire::pb::sternpost::v1 as pb;
use storage::LeaseId;
use tonic::Status;

/// A replica vouches for a time only if it had all of the source's changes at most so long before.
pub const DATING_ERROR_MAX: Duration = Duration::from_secs(5);

/// The link of a server to the etcd that it follows, its *source*.
#[tonic::async_trait]
pub trait Replica: Debug + Send + Sync {
    /// How it follows now.
    fn status(&self) -> pb::Replica;

    /// How long ago it certainly had all changes of the source.
    fn unconfirmed_for(&self) -> Duration;

    /// True while the source needs logins, and the replica has no users yet to check them with.
    fn lacks_users(&self) -> bool;

    /// Waits until the keyspace has every write that the source has acknowledged.
    async fn barrier(&self) -> Result<(), Status>;

    /// Resolves once it has not followed for a few seconds.
    async fn interrupted(&self);

    /// Compares `HashKV` with the source. `status` then has the result.
    async fn compare_hashes(&self) -> Result<(), Status>;

    /// The source's answer, without keys. Only the source knows of renewals.
    async fn time_to_live(&self, id: LeaseId) -> Result<LeaseTimeToLiveResponse, Status>;

    /// The source's answer. No watch tells of a lease without keys, so the replica's own list is some seconds old.
    async fn leases(&self) -> Result<LeaseLeasesResponse, Status>;
}
