//! One connection to a member of the source, and every call that the replica makes there. None of them writes.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::{self, BoxStream};
use prost::Message;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::watch_request::RequestUnion;
use rpc_wire::status;
use storage::dir::Entry;
use storage::fs::{FileSystem, OpenMode, RealFs};
use storage::{Error, LeaseId, Revision, SnapshotFile};
use tempfile::TempPath;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tonic::Status;
use tools_undo::ApiClient;
use tracing::info;

use crate::interruption::Interruption;
use crate::settings::ReplicaSettings;
use crate::{at_low_priority, blocking};

/// How long a member may take for a connection, and for a call that reads little.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a hash of all data, and for each piece of a snapshot.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);
/// The oldest etcd that tells when its users change.
const VERSION_MIN: [u64; 2] = [3, 5];
/// etcd sends up to 1,000 revisions in one message. The store takes a revision of 192 MiB.
const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// What a download leaves free, in bytes. etcd may be on the same volume.
pub(crate) const VOLUME_RESERVE: u64 = 256 << 20;
/// A download writes this many bytes at a time.
const WRITE_BYTES: usize = 4 << 20;
/// The lowest key, and as the end of a range no end.
const ZERO: Bytes = Bytes::from_static(&[0]);

/// A connection to one member.
pub(crate) struct Source {
    client: ApiClient,
    pub(crate) url: String,
    pub(crate) cluster_id: u64,
    /// The last answer of `revision`, and when it was asked for.
    confirmed: Mutex<Option<(Instant, Revision)>>,
}

/// A checked snapshot in the data directory. Its file is deleted when `path` is dropped, because it has every Secret.
pub(crate) struct Download {
    pub(crate) snapshot: SnapshotFile,
    pub(crate) path: TempPath,
}

/// What the replica takes from a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Keys,
    Users,
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.url)
    }
}

impl Source {
    pub(crate) async fn connect(settings: &ReplicaSettings, url: &str) -> Result<Source, Interruption> {
        let mut target = settings.target(url).map_err(Interruption::Passing)?;
        target.never_reconnect();
        let answer = target.probe(CALL_TIMEOUT).await.map_err(Interruption::Passing)?;
        let mut client = ApiClient::new(answer.channel);
        client.limit_replies(MESSAGE_BYTES_MAX);
        if let Some(login) = settings.login().map_err(Interruption::Passing)? {
            within(CALL_TIMEOUT, client.log_in(login)).await?;
        }

        let mut source = Source { client, url: target.name, cluster_id: 0, confirmed: Mutex::default() };
        let status = source.status().await?;
        let version = Vec::from_iter(status.version.split('.').map_while(|number| number.parse::<u64>().ok()));
        if version.as_slice() < VERSION_MIN.as_slice() {
            let version = status.version.escape_debug();
            return Err(Interruption::Passing(format!("it is etcd {version}, and a replica needs 3.5 or later")));
        }
        source.cluster_id = status.header.unwrap_or_default().cluster_id;
        Ok(source)
    }

    pub(crate) async fn connect_to_cluster(
        settings: &ReplicaSettings,
        url: &str,
        own: u64,
    ) -> Result<Arc<Source>, Interruption> {
        let source = Source::connect(settings, url).await?;
        if source.cluster_id != own {
            return Err(Interruption::OtherCluster { found: source.cluster_id, own });
        }
        Ok(Arc::new(source))
    }

    async fn call<Q, R>(&self, path: &'static str, request: Q) -> Result<R, Status>
    where
        Q: Message + Clone + 'static,
        R: Message + Default + 'static,
    {
        within(CALL_TIMEOUT, self.client.call(path, request)).await
    }

    async fn status(&self) -> Result<pb::StatusResponse, Status> {
        self.call("/etcdserverpb.Maintenance/Status", pb::StatusRequest {}).await
    }

    async fn count_one_key(&self, revision: i64) -> Result<pb::RangeResponse, Status> {
        let request = pb::RangeRequest { key: ZERO, revision, count_only: true, ..Default::default() };
        self.call("/etcdserverpb.KV/Range", request).await
    }

    /// The source's revision, by a linearizable read that began after this call. Waiting callers share the next read.
    pub(crate) async fn revision(&self) -> Result<Revision, Status> {
        let arrived = Instant::now();
        let mut confirmed = self.confirmed.lock().await;
        if let Some((asked, revision)) = *confirmed
            && asked > arrived
        {
            return Ok(revision);
        }

        let asked = Instant::now();
        let header = self.count_one_key(0).await?.header.unwrap_or_default();
        *confirmed = Some((asked, Revision(header.revision)));
        Ok(Revision(header.revision))
    }

    /// The source's revision minus its Raft index, or more.
    pub(crate) async fn revision_lead(&self) -> Result<i64, Status> {
        let index = self.status().await?.raft_applied_index;
        Ok(self.revision().await?.0.saturating_sub_unsigned(index))
    }

    /// Fails if the source was restored from a snapshot since it had this `revision_lead`.
    ///
    /// etcd makes at most one revision of each entry of its Raft log, so the lead never rises. A restore keeps the
    /// revision or raises it, and begins a new log.
    pub(crate) async fn check_same_life(&self, earlier_lead: i64) -> Result<(), Interruption> {
        let revision = self.revision().await?;
        if revision.0.saturating_sub_unsigned(self.status().await?.raft_index) > earlier_lead {
            return Err(Interruption::diverged(format!("it has begun a new Raft log, and is at revision {revision}")));
        }
        Ok(())
    }

    /// The source's compacted revision, if that is above `known`. The source must have reached `known`.
    pub(crate) async fn compacted_above(&self, known: Revision) -> Result<Option<Revision>, Status> {
        let known = known.max(Revision::FIRST);
        match self.count_one_key(known.0).await {
            Err(refusal) if status::is_compacted(&refusal) => {}
            outcome => return outcome.map(|_| None),
        }

        // Only the cancellation of a watch names the compacted revision.
        let mut responses = self.watch(Bytes::new(), &[known]).await?;
        while let Some(response) = within(CALL_TIMEOUT, responses.try_next()).await? {
            if response.compact_revision > 0 {
                return Ok(Some(Revision(response.compact_revision)));
            }
        }
        Err(status::stopped())
    }

    /// Watches all keys from each of these revisions, on one stream. The member ends it if it loses its leader.
    pub(crate) async fn watch_all(&self, starts: &[Revision]) -> Result<WatchResponses, Status> {
        self.watch(ZERO, starts).await
    }

    async fn watch(&self, range_end: Bytes, starts: &[Revision]) -> Result<WatchResponses, Status> {
        let requests = Vec::from_iter(starts.iter().map(|from| {
            // With `fragment`, etcd would take quadratic time for a large revision.
            let create = pb::WatchCreateRequest {
                key: ZERO,
                range_end: range_end.clone(),
                start_revision: from.0,
                ..Default::default()
            };
            pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
        }));
        // etcd goes on after the last request. While the requests stay open, dropping the responses cancels no watch.
        within(CALL_TIMEOUT, self.client.watch(|| stream::iter(requests.clone()))).await
    }

    pub(crate) async fn leases(&self) -> Result<pb::LeaseLeasesResponse, Status> {
        self.call("/etcdserverpb.Lease/LeaseLeases", pb::LeaseLeasesRequest {}).await
    }

    pub(crate) async fn time_to_live(&self, id: LeaseId) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        self.call("/etcdserverpb.Lease/LeaseTimeToLive", pb::LeaseTimeToLiveRequest { id: id.0, keys: false }).await
    }

    pub(crate) async fn auth_status(&self) -> Result<pb::AuthStatusResponse, Status> {
        self.call("/etcdserverpb.Auth/AuthStatus", pb::AuthStatusRequest {}).await
    }

    /// The hash at the member's current revision. For a given revision, etcd may answer with the hash of a past compaction.
    pub(crate) async fn hash(&self) -> Result<pb::HashKvResponse, Status> {
        within(LONG_TIMEOUT, self.client.call("/etcdserverpb.Maintenance/HashKV", pb::HashKvRequest::default())).await
    }

    /// The hash that the member has kept from its compaction at this revision. A later compaction must have followed.
    pub(crate) async fn hash_of_compaction(&self, revision: Revision) -> Result<pb::HashKvResponse, Status> {
        self.call("/etcdserverpb.Maintenance/HashKV", pb::HashKvRequest { revision: revision.0 }).await
    }

    pub(crate) async fn bytes_in_use(&self) -> Result<u64, Status> {
        Ok(self.status().await?.db_size_in_use.unsigned_abs())
    }

    /// Fails unless the volume has space for a snapshot, and for what the replica takes from it.
    pub(crate) async fn check_space(&self, dir: &Path, purpose: Purpose) -> Result<(), Interruption> {
        let status = self.status().await?;
        let copied = if purpose == Purpose::Keys { status.db_size_in_use } else { 0 };
        let needed = status.db_size.unsigned_abs() + copied.unsigned_abs() + VOLUME_RESERVE;
        let volume = RealFs.volume(dir).map_err(|error| Error::io(format!("look at {}", dir.display()), &error))?;
        if volume.free >= needed {
            return Ok(());
        }

        let [needed, free] = [needed, volume.free].map(text::size::text);
        Err(Interruption::Stuck(format!("a snapshot needs {needed} in {}, and {free} are free", dir.display())))
    }

    /// Fetches a snapshot into the data directory, and checks its hash.
    pub(crate) async fn download(&self, dir: &Path, purpose: Purpose) -> Result<Download, Interruption> {
        let path = Entry::SourceSnapshotDraft.path(dir);
        let failed = |error| Error::io(format!("write {}", path.display()), &error);
        info!(from = self.url, "fetching a snapshot of etcd");
        let file = RealFs.open(&path, OpenMode::CreateNew).map_err(failed)?;
        let draft = TempPath::try_from_path(&path).map_err(failed)?;
        let call = self.client.etcd_stream("/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest {});
        let mut pieces = within(LONG_TIMEOUT, call).await?;
        let mut written = 0;
        loop {
            let mut buffer = Vec::with_capacity(2 * WRITE_BYTES);
            while buffer.len() < WRITE_BYTES
                && let Some(pb::SnapshotResponse { blob, .. }) = within(LONG_TIMEOUT, pieces.try_next()).await?
            {
                buffer.extend_from_slice(&blob);
            }

            let is_last = buffer.len() < WRITE_BYTES;
            let offset = written;
            written += buffer.len() as u64;
            // Each piece is synced, because one large sync at the end would delay an etcd on the same disk.
            let file = Arc::clone(&file);
            blocking(move || file.write_at(offset, &buffer).and_then(|()| file.sync())).await.map_err(failed)?;
            if is_last {
                break;
            }
        }

        let check = move || SnapshotFile::of_file(file);
        let snapshot = match purpose {
            Purpose::Keys => at_low_priority(check).await?,
            // A revoked right must end soon.
            Purpose::Users => blocking(check).await?,
        };
        Ok(Download { snapshot, path: draft })
    }
}

pub(crate) type WatchResponses = BoxStream<'static, Result<pb::WatchResponse, Status>>;

async fn within<R>(limit: Duration, call: impl Future<Output = Result<R, Status>>) -> Result<R, Status> {
    timeout(limit, call).await.unwrap_or_else(|_| Err(status::no_answer(limit)))
}

/// Deletes what a crash during a download has left.
pub(crate) fn remove_draft(dir: &Path) -> Result<(), Error> {
    remove_if_present(&Entry::SourceSnapshotDraft.path(dir))
}

pub(crate) fn remove_if_present(path: &Path) -> Result<(), Error> {
    match RealFs.remove(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::io(format!("remove {}", path.display()), &error))
        }
        _ => Ok(()),
    }
}
