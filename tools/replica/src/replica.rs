//! A running replica: what its tasks share, and its answers to the services.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rpc_state::replica::Replica;
use rpc_wire::pb::etcdserverpb::{LeaseLeasesResponse, LeaseTimeToLiveResponse};
use rpc_wire::pb::sternpost::v1 as pb;
use rpc_wire::pb::sternpost::v1::replica::{Hashes, State};
use rpc_wire::status;
use storage::{Error, Keyspace, LARGE_COMMAND_BYTES_MAX, LeaseId, Revision};
use tokio::sync::{SetOnce, watch};
use tokio::time::{timeout, timeout_at};
use tonic::Status;
use tracing::{info, warn};

use crate::blocking;
use crate::compaction_hashes::CompactionHashes;
use crate::feed::Feed;
use crate::first_copy::NO_REPLICA;
use crate::hashes::Comparison;
use crate::polls::POLL_INTERVAL;
use crate::replica_file::ReplicaFile;
use crate::settings::ReplicaSettings;
use crate::source::{CALL_TIMEOUT, Source, remove_draft};
use crate::spool::Spool;

/// For so long after an interruption, calls wait for the next member.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// The replica of a server.
#[derive(Debug)]
pub struct EtcdReplica {
    pub(crate) settings: ReplicaSettings,
    pub(crate) dir: PathBuf,
    pub(crate) keyspace: Keyspace,
    /// What the file `replica` has, or is about to get.
    pub(crate) file: Mutex<ReplicaFile>,
    pub(crate) link: watch::Sender<Link>,
    pub(crate) lag: Mutex<Lag>,
    /// The source's revision when this start first followed it. The times of the revisions up to there are unknown.
    pub(crate) missed_upto: OnceLock<Revision>,
    /// This start has asked the source for the TTL of every lease.
    pub(crate) has_lease_ttls: AtomicBool,
    pub(crate) serving: SetOnce<()>,
    pub(crate) comparison: Mutex<Option<Comparison>>,
    pub(crate) compaction_hashes: Mutex<CompactionHashes>,
    /// Held during a comparison, so that the source computes one hash at a time.
    pub(crate) comparing: tokio::sync::Mutex<()>,
}

/// The state of the connection to the source.
#[derive(Clone, Debug)]
pub(crate) enum Link {
    Following(Arc<Source>),
    Interrupted {
        since: Instant,
        reason: String,
    },
    Stopped(String),
    /// A snapshot awaits the next start.
    HasSnapshot,
}

/// The last measurement of the lag.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lag {
    /// When the source was asked for a revision that the replica has reached, and how long reaching it took from then.
    pub(crate) asked: Instant,
    pub(crate) took: Duration,
}

impl EtcdReplica {
    /// Applies a snapshot and a spool that await this start, and begins to follow. It gives the source a moment to
    /// answer. The error is one line.
    pub async fn start(
        settings: &ReplicaSettings,
        dir: &Path,
        keyspace: &Keyspace,
    ) -> Result<Arc<EtcdReplica>, String> {
        if !keyspace.server().is_replica() {
            return Err(NO_REPLICA.to_owned());
        }
        keyspace.server().allow_commands_up_to(LARGE_COMMAND_BYTES_MAX);
        remove_draft(dir).map_err(|error| error.to_string())?;

        let file = ReplicaFile::read(dir)?;
        let now = Instant::now();
        let last_change = now.checked_sub(age_of_last_change(keyspace)).unwrap_or(now);
        let link = match &file.stopped {
            Some(reason) => Link::Stopped(reason.clone()),
            None => Link::Interrupted { since: now, reason: "it is connecting".to_owned() },
        };
        let replica = Arc::new(EtcdReplica {
            settings: settings.clone(),
            dir: dir.to_owned(),
            keyspace: keyspace.clone(),
            file: Mutex::new(file),
            link: watch::Sender::new(link),
            lag: Mutex::new(Lag { asked: last_change, took: Duration::ZERO }),
            missed_upto: OnceLock::new(),
            has_lease_ttls: AtomicBool::new(false),
            serving: SetOnce::new(),
            comparison: Mutex::default(),
            compaction_hashes: Mutex::default(),
            comparing: tokio::sync::Mutex::default(),
        });

        let spool = Spool::resume(&replica).await.map_err(|error| error.to_string())?;
        let own = Arc::clone(&replica);
        let has_copied = blocking(move || own.apply_snapshot()).await?;
        replica.apply_spool(spool).await.map_err(|error| error.to_string())?;

        if replica.file.lock().stopped.is_none() {
            let mut link = replica.link.subscribe();
            tokio::spawn(Arc::clone(&replica).follow(has_copied));
            tokio::spawn(Arc::clone(&replica).compare_regularly());
            // Otherwise the first `status` after a sound start would find a problem.
            drop(timeout(FAILOVER_TIMEOUT, link.changed()).await);
        }
        Ok(replica)
    }

    /// Deletes the file, unless it may have changes that neither the replica nor etcd has.
    async fn apply_spool(&self, spool: Option<Spool>) -> Result<(), Error> {
        if let Some(spool) = spool {
            let before = self.keyspace.revision();
            if let Err(reason) = Feed::drain(self, &spool).await {
                warn!(%reason, "cannot apply all changes that etcd has made during the copy, and keeps their file");
                return Ok(());
            }
            let revisions = self.keyspace.revision().0 - before.0;
            info!(revisions, "applied the changes that etcd has made during the copy");
        }
        Spool::remove(&self.dir).await
    }

    /// Tells the replica that the server's start has ended.
    pub fn begin_serving(&self) {
        self.serving.set(()).expect("a replica does not grow, so its process has one start");
    }

    /// Resolves when the replica has fetched a snapshot, which only a start can apply.
    pub async fn has_snapshot(&self) {
        drop(self.link.subscribe().wait_for(|link| matches!(link, Link::HasSnapshot)).await);
    }

    /// Changes the file `replica`. The change takes effect even if the disk refuses it. Blocks.
    pub(crate) fn change_file(&self, change: impl FnOnce(&mut ReplicaFile)) -> Result<(), Error> {
        let mut file = self.file.lock();
        let before = file.clone();
        change(&mut file);
        let after = file.clone();
        drop(file);
        if after == before { Ok(()) } else { after.write(&self.dir) }
    }

    /// The member that the replica follows. Shortly after an interruption, it waits for the next one.
    pub(crate) async fn source(&self) -> Result<Arc<Source>, Status> {
        let mut link = self.link.subscribe();
        loop {
            let now = link.borrow_and_update().clone();
            match now {
                Link::Following(source) => return Ok(source),
                Link::Interrupted { since, reason } => {
                    if timeout_at((since + FAILOVER_TIMEOUT).into(), link.changed()).await.is_err() {
                        return Err(status::without_source(reason));
                    }
                }
                Link::Stopped(reason) => return Err(status::without_source(reason)),
                Link::HasSnapshot => return Err(status::stopped()),
            }
        }
    }

    fn lag(&self) -> Duration {
        let Lag { asked, took } = *self.lag.lock();
        if matches!(*self.link.borrow(), Link::Following(_)) {
            // The next measurement begins an interval after the last has ended. One that is overdue counts with its age.
            took.max(asked.elapsed().saturating_sub(took + POLL_INTERVAL))
        } else {
            took + asked.elapsed()
        }
    }
}

#[tonic::async_trait]
impl Replica for EtcdReplica {
    fn status(&self) -> pb::Replica {
        let (state, reason) = match self.link.borrow().clone() {
            Link::Following(_) => (State::Following, String::new()),
            Link::Interrupted { reason, .. } => (State::Interrupted, reason),
            Link::HasSnapshot => (State::Interrupted, "it starts again to apply a snapshot".to_owned()),
            Link::Stopped(reason) => (State::Stopped, reason),
        };
        let file = self.file.lock().clone();
        let revision = self.keyspace.revision();
        let lag = self.lag();
        let comparison = *self.comparison.lock();

        let position = if state == State::Stopped { "stopped".to_owned() } else { format!("{} behind", span(lag)) };
        let (hashes, verdict) = match comparison {
            None => (Hashes::NotCompared, "not compared yet".to_owned()),
            Some(last) if last.is_equal => (Hashes::Equal, format!("equal {} ago", span(last.at.elapsed()))),
            Some(last) => (Hashes::Different, format!("different {} ago", span(last.at.elapsed()))),
        };
        pb::Replica {
            cluster_id: file.cluster_id,
            urls: self.settings.urls.clone(),
            state: state.into(),
            reason,
            revision: revision.0,
            lag_ms: lag.as_millis().try_into().unwrap_or(u64::MAX),
            hashes: hashes.into(),
            compared: comparison.map(|last| last.moment),
            holes: file.holes.into_iter().map(|(first, last)| pb::Hole { first, last }).collect(),
            summary: format!(
                "replica of etcd {:x} at revision {revision}, {position}; hashes {verdict}",
                file.cluster_id
            ),
        }
    }

    fn unconfirmed_for(&self) -> Duration {
        self.lag.lock().asked.elapsed()
    }

    fn lacks_users(&self) -> bool {
        let access = self.keyspace.server().access();
        access.is_enabled() && access.users().next().is_none()
    }

    async fn barrier(&self) -> Result<(), Status> {
        let source = self.source().await?;
        let confirmed = async {
            let own = self.keyspace.revision();
            let revision = source.revision().await.map_err(|refusal| failure_of(&source, refusal))?;
            if revision < own {
                return Err(status::without_source(format!("it has gone back to revision {revision}")));
            }
            self.keyspace.server().reach(revision).await;
            Ok(())
        };
        let late = |_| status::without_source(format!("it has not caught up within {} s", CALL_TIMEOUT.as_secs()));
        timeout(CALL_TIMEOUT, confirmed).await.map_err(late)?
    }

    async fn interrupted(&self) {
        let mut link = self.link.subscribe();
        while self.source().await.is_ok() {
            drop(link.changed().await);
        }
    }

    async fn compare_hashes(&self) -> Result<(), Status> {
        let source = self.source().await?;
        self.compare(&source).await.map_err(|interruption| status::without_source(interruption.at(&source.url)))
    }

    async fn time_to_live(&self, id: LeaseId) -> Result<LeaseTimeToLiveResponse, Status> {
        let source = self.source().await?;
        source.time_to_live(id).await.map_err(|refusal| failure_of(&source, refusal))
    }

    async fn leases(&self) -> Result<LeaseLeasesResponse, Status> {
        let source = self.source().await?;
        source.leases().await.map_err(|refusal| failure_of(&source, refusal))
    }
}

/// The source's own status would be taken for the replica's, such as a refusal of the client's login.
fn failure_of(source: &Source, refusal: Status) -> Status {
    status::without_source(crate::interruption::Interruption::from(refusal).at(&source.url))
}

/// All that a start knows about its lag.
fn age_of_last_change(keyspace: &Keyspace) -> Duration {
    let changed_ms = keyspace.history().time_since(keyspace.revision()).ok().flatten();
    Duration::from_millis(changed_ms.map_or(0, |time_ms| keyspace.server().wall_ms().saturating_sub(time_ms)))
}

fn span(span: Duration) -> String {
    match span.as_secs() {
        0 => format!("{} ms", span.as_millis()),
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}
