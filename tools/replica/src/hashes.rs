//! Compares `HashKV` with the source's. Equal hashes prove equal keys, values, revisions and leases of keys.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rpc_services::hash_kv::{self, Hashed};
use rpc_wire::pb::sternpost::v1 as pb;
use storage::{Error, Revision, ToTheEnd};
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use crate::blocking;
use crate::interruption::Interruption;
use crate::polls::STALL_TIMEOUT;
use crate::replica::EtcdReplica;
use crate::source::Source;

pub(crate) const COMPARISON_INTERVAL: Duration = Duration::from_secs(3600);
/// A member applies no write while it hashes, which takes minutes for gigabytes that are not in its page cache. So a
/// larger database is hashed only on request, and otherwise left to `compaction_hashes.rs`.
const UNASKED_BYTES_MAX: u64 = 128 << 20;
/// The pause while the replica does not follow.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The first comparison waits so long, so that a replica which keeps restarting does not keep etcd hashing.
const FIRST_DELAY: Duration = Duration::from_secs(10);
/// The most hashes that one comparison asks for, and the pause between them. etcd's hash is in flux while it compacts.
const ATTEMPTS_MAX: usize = 5;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);

/// The result of a comparison.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison {
    pub(crate) is_equal: bool,
    pub(crate) at: Instant,
    /// The revision of the hashes, and the time.
    pub(crate) moment: pb::Moment,
}

impl EtcdReplica {
    /// Runs apart from the connection, and repeats no failed attempt early.
    pub(crate) async fn compare_regularly(self: Arc<Self>) {
        self.serving.wait().await;
        sleep(FIRST_DELAY).await;
        loop {
            let Ok(source) = self.source().await else {
                sleep(RETRY_INTERVAL).await;
                continue;
            };
            if let Err(interruption) = self.compare_if_small(&source).await {
                warn!("cannot compare hashes with etcd: {}", interruption.at(&source.url));
            }
            drop(source);
            sleep(COMPARISON_INTERVAL).await;
        }
    }

    async fn compare_if_small(&self, source: &Source) -> Result<(), Interruption> {
        let bytes = source.bytes_in_use().await?;
        if bytes <= UNASKED_BYTES_MAX {
            return self.compare(source).await;
        }
        info!(bytes, "a hash would pause etcd's writes, so only the hashes of its compactions are compared");
        Ok(())
    }

    /// Records the result. A difference counts once it was found twice.
    pub(crate) async fn compare(&self, source: &Source) -> Result<(), Interruption> {
        let _turn = self.comparing.lock().await;
        let mut has_differed = false;
        for _ in 0..ATTEMPTS_MAX {
            match self.compare_once(source).await? {
                Some((revision, is_equal)) if is_equal || has_differed => {
                    self.record_comparison(source, revision, is_equal);
                    return Ok(());
                }
                Some(_) => has_differed = true,
                None => {}
            }
            sleep(ATTEMPT_PAUSE).await;
        }
        Err(Interruption::Passing("a compaction has overtaken each hash".to_owned()))
    }

    pub(crate) fn record_comparison(&self, source: &Source, revision: Revision, is_equal: bool) {
        // The result of a compaction arrives late, and says nothing about the revisions behind it.
        if is_equal && self.comparison.lock().is_some_and(|last| last.moment.revision > revision.0) {
            return;
        }
        if is_equal {
            info!(with = source.url, %revision, "the hashes of etcd and the replica are equal");
        } else {
            error!(with = source.url, %revision, "the hashes of etcd and the replica differ");
        }
        let moment = pb::Moment { revision: revision.0, time_ms: self.keyspace.server().wall_ms() };
        *self.comparison.lock() = Some(Comparison { is_equal, at: Instant::now(), moment });
    }

    /// The revision of the hashes, and whether they are equal. `None` if they have different compacted revisions.
    async fn compare_once(&self, source: &Source) -> Result<Option<(Revision, bool)>, Interruption> {
        let theirs = source.hash().await?;
        // etcd 3.5 has the revision of the hash only in the header.
        let revision = Revision(match theirs.hash_revision {
            0 => theirs.header.unwrap_or_default().revision,
            revision => revision,
        });
        let behind = |_| Interruption::Passing(format!("the replica has not reached revision {revision}"));
        timeout(STALL_TIMEOUT, self.keyspace.server().reach(revision)).await.map_err(behind)?;

        let compacted = Revision(theirs.compact_revision);
        if compacted > self.keyspace.status().compacted {
            self.compact(compacted).await?;
        }
        let own = self.own_hash(revision).await?;
        Ok(own.filter(|own| own.compacted == compacted).map(|own| (revision, own.hash == theirs.hash)))
    }

    /// `None` if a compaction has overtaken it.
    pub(crate) async fn own_hash(&self, revision: Revision) -> Result<Option<Hashed>, Error> {
        let keyspace = self.keyspace.clone();
        let bump_row = self.file.lock().bump_row.map(Revision);
        match blocking(move || hash_kv::hash_as_etcd(&keyspace, revision.0, bump_row, &ToTheEnd)).await {
            Err(Error::Compacted { .. }) => Ok(None),
            own => own,
        }
    }
}
