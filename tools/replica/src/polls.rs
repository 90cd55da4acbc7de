//! Asks the source for what no watch tells: its revision, its compactions, its leases, and its users and roles.
//!
//! Each loop runs beside the feed, and ends the connection when it fails.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use storage::access::Access;
use storage::{Error, LeaseId, Revision, SourceRecord, ToTheEnd};
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use crate::blocking;
use crate::downloads::DownloadTurns;
use crate::interruption::Interruption;
use crate::replica::{EtcdReplica, Lag};
use crate::source::{Purpose, Source};
use crate::spool::Spool;

/// How often the source is asked for its revision and its compacted revision.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same for its leases, and for its users. etcd answers the second question through its Raft log.
const LEASE_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const USER_INTERVAL: Duration = Duration::from_secs(5);
/// A watch that lacks revisions, and delivers none for so long, is given up. One of 500,000 deletions takes seconds.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The questions for TTLs that are under way at the same time.
const LEASES_AT_ONCE: usize = 32;
/// A busy etcd refuses that question after a second. A new connection would make it read the backlog again.
const LEASE_TRIES: usize = 10;

/// Whether authentication is on, and the revision of users and roles.
pub(crate) type AuthState = (bool, u64);

pub(crate) async fn auth_state(source: &Source) -> Result<AuthState, Interruption> {
    let answer = source.auth_status().await?;
    Ok((answer.enabled, answer.auth_revision.max(1)))
}

impl EtcdReplica {
    pub(crate) async fn measure_lag(&self, source: &Source) -> Result<Infallible, Interruption> {
        let mut has_caught_up = false;
        loop {
            let asked = Instant::now();
            let own = self.keyspace.revision();
            let revision = source.revision().await?;
            if revision < own {
                // The next connection looks again, and stops the replica.
                return Err(Interruption::Passing(format!("it answers with revision {revision}, below {own}")));
            }

            while let own = self.keyspace.revision()
                && own < revision
            {
                let silent = |_| Interruption::Stuck(format!("its watch does not deliver revision {}", own.next()));
                timeout(STALL_TIMEOUT, self.keyspace.server().reach(own.next())).await.map_err(silent)?;
            }
            *self.lag.lock() = Lag { asked, took: asked.elapsed() };
            if !std::mem::replace(&mut has_caught_up, true) {
                // A spool that the start could not apply has become needless.
                Spool::remove(&self.dir).await?;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) async fn follow_compactions(&self, source: &Source) -> Result<Infallible, Interruption> {
        // The backup holds its changes once the server serves. An earlier compaction could give it a hole.
        self.serving.wait().await;
        loop {
            sleep(POLL_INTERVAL).await;
            self.repeat_compaction(source).await?;
        }
    }

    /// Repeats the source's last compaction, if the replica has reached its revision.
    pub(crate) async fn repeat_compaction(&self, source: &Source) -> Result<(), Interruption> {
        if let Some(compacted) = source.compacted_above(self.keyspace.status().compacted).await?
            && compacted <= self.keyspace.revision()
        {
            if let Err(interruption) = self.compare_at_compaction(source, compacted).await {
                warn!("cannot compare hashes with etcd: {}", interruption.at(&source.url));
            }
            self.compact(compacted).await?;
        }
        Ok(())
    }

    /// Compacts as the source has. That keeps history: whoever compacts etcd does not speak to the replica.
    pub(crate) async fn compact(&self, upto: Revision) -> Result<(), Error> {
        let keyspace = self.keyspace.clone();
        let prelude = blocking(move || keyspace.server().prepare_compaction(upto, &ToTheEnd)).await?;
        match self.keyspace.server().replicate_compaction(upto, prelude).await {
            Err(Error::Compacted { .. }) => Ok(()),
            outcome => outcome,
        }
    }

    pub(crate) async fn follow_leases(&self, source: &Source) -> Result<Infallible, Interruption> {
        loop {
            // A lease that the feed adds meanwhile may be newer than the source's list.
            let own = BTreeSet::from_iter(self.keyspace.leases());
            let living = BTreeSet::from_iter(source.leases().await?.leases.iter().map(|lease| LeaseId(lease.id)));
            let ended = Vec::from_iter(&own - &living);

            // A spool has no TTLs, and an id may have been granted again while the replica was away.
            let has_ttls = self.has_lease_ttls.load(Ordering::Relaxed);
            self.copy_leases(source, if has_ttls { &living - &own } else { living }).await?;
            self.has_lease_ttls.store(true, Ordering::Relaxed);
            if !ended.is_empty() {
                self.keyspace.server().replicate(SourceRecord::Leases(Vec::new(), ended)).await?;
            }
            sleep(LEASE_INTERVAL).await;
        }
    }

    /// Copies those of these leases that the source still has, with their TTLs.
    pub(crate) async fn copy_leases(&self, source: &Source, ids: BTreeSet<LeaseId>) -> Result<(), Interruption> {
        let ask = async |id| {
            for _ in 1..LEASE_TRIES {
                if let Ok(answer) = source.time_to_live(id).await {
                    return Ok(answer);
                }
            }
            source.time_to_live(id).await
        };
        let answers = stream::iter(ids).map(ask).buffer_unordered(LEASES_AT_ONCE);
        let answers: Vec<_> = answers.try_collect().await?;

        let living = answers.iter().filter(|lease| lease.granted_ttl > 0);
        let living = Vec::from_iter(living.map(|lease| (LeaseId(lease.id), lease.granted_ttl)));
        if !living.is_empty() {
            self.keyspace.server().replicate(SourceRecord::Leases(living, Vec::new())).await?;
        }
        Ok(())
    }

    pub(crate) async fn follow_users(
        &self,
        source: &Source,
        downloads: &mut DownloadTurns,
        mut known: AuthState,
    ) -> Result<Infallible, Interruption> {
        loop {
            sleep(USER_INTERVAL).await;
            known = self.copy_users(source, downloads, Some(known)).await?;
        }
    }

    /// Turns authentication on, if it is off. Until the users arrive, nobody can log in, and open watches end.
    pub(crate) async fn require_logins(&self) {
        if self.keyspace.server().access().is_enabled() {
            return;
        }

        let nobody = Access::new(true, 0, [], []);
        match self.keyspace.server().replicate(SourceRecord::Access((&nobody).into())).await {
            Ok(_) => warn!("etcd needs a login, so the replica serves nobody until it has etcd's users"),
            Err(error) => error!(%error, "etcd needs a login, but the replica cannot turn its authentication on"),
        }
    }

    /// Copies users and roles if they have changed. Only a snapshot has the hashes of their passwords.
    ///
    /// `known` is the last result at this member. With it, a member whose snapshot contradicts its answer is asked for
    /// only one.
    pub(crate) async fn copy_users(
        &self,
        source: &Source,
        downloads: &mut DownloadTurns,
        known: Option<AuthState>,
    ) -> Result<AuthState, Interruption> {
        let state @ (is_enabled, _) = auth_state(source).await?;
        if is_enabled {
            self.require_logins().await;
        }
        let own = self.keyspace.server().access();
        if state == (own.is_enabled(), own.revision()) || Some(state) == known {
            return Ok(state);
        }

        let download = downloads.download(source, &self.dir, Purpose::Users).await?;
        let access = download.snapshot.access();
        self.keyspace.server().replicate(SourceRecord::Access(access.into())).await?;
        downloads.succeed();
        info!(authentication = access.is_enabled(), users = access.users().count(), "copied etcd's users and roles");
        Ok(state)
    }
}
