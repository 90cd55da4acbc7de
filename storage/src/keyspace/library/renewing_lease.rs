//! A lease that is renewed in the background for as long as its handle lives.

use std::time::Duration;

use tokio::sync::{oneshot, watch};

use crate::keyspace::Keyspace;
use crate::keyspace::pending::Pending;
use crate::model::error::Error;
use crate::model::reply::LeaseGrantReply;
use crate::model::types::{LeaseId, Revision};

const RENEWALS_PER_TTL: u32 = 3;
/// The pause after a renewal that a full queue or disk has refused. The retries end with the lease.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A lease that renews itself; see [`Keyspace::renewing_lease`].
///
/// Dropping it stops the renewals, so the lease expires within its TTL. It does not keep the keyspace open.
#[derive(Debug)]
#[must_use = "dropping it stops the renewals"]
pub struct RenewingLease {
    keyspace: Keyspace,
    id: LeaseId,
    /// The outcome of the renewals, once they have ended.
    outcome: watch::Receiver<Option<Result<(), Error>>>,
    _stop_on_drop: oneshot::Sender<()>,
}

impl Keyspace {
    /// Grants a lease, and renews it three times per TTL. All leases of a keyspace share one background thread.
    ///
    /// ```
    /// # use storage::{Keyspace, Put};
    /// # let keyspace = Keyspace::builder("/data").file_system(storage::fs::SimFs::new()).open()?;
    /// let lease = keyspace.renewing_lease(60).wait()?; // or .await?
    /// keyspace.put(Put::new("workers/ada", "busy")?.with_lease(lease.id())).wait()?;
    ///
    /// lease.revoke().wait()?;
    /// assert_eq!(keyspace.get("workers/ada")?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Errors: those of [`lease_grant`](Keyspace::lease_grant); `Io` if the thread cannot start.
    pub fn renewing_lease(&self, ttl_seconds: i64) -> Pending<RenewingLease> {
        let granted = self.lease_grant(None, ttl_seconds);
        let keyspace = self.unowned();
        Pending::new(async move { RenewingLease::start(keyspace, granted.await?) })
    }
}

impl RenewingLease {
    fn start(keyspace: Keyspace, lease: LeaseGrantReply) -> Result<RenewingLease, Error> {
        let (stop, stopped) = oneshot::channel();
        let (report, outcome) = watch::channel(None);

        let renewals = renew(keyspace.unowned(), lease, stopped);
        keyspace.inner.timers.spawn(async move { drop(report.send_replace(Some(renewals.await))) })?;
        Ok(RenewingLease { keyspace, id: lease.id, outcome, _stop_on_drop: stop })
    }

    /// The id, for [`Put::with_lease`](crate::Put::with_lease).
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Ends the lease now and deletes its keys. Replies with the store's revision. Errors: `LeaseNotFound`.
    pub fn revoke(self) -> Pending<Revision> {
        self.keyspace.lease_revoke(self.id)
    }

    /// Resolves when the renewals end: this handle is gone, or a renewal finds the lease revoked or expired. That
    /// may be noticed late, so guard writes that depend on the lease with a transaction.
    ///
    /// Errors: `Stopped` if the keyspace is closed; the error that ended the keyspace or the renewals.
    pub fn lost(&self) -> Pending<()> {
        let mut outcome = self.outcome.clone();
        Pending::new(async move {
            let reported = outcome.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
            reported.unwrap_or(Err(Error::Stopped))
        })
    }
}

/// Begins with a renewal at once: the first one needs the queue and the WAL, and so gets the most time.
async fn renew(keyspace: Keyspace, lease: LeaseGrantReply, mut stopped: oneshot::Receiver<()>) -> Result<(), Error> {
    let shared = &keyspace.inner.shared;
    let timers = &keyspace.inner.timers;
    let interval = Duration::from_secs(lease.ttl.unsigned_abs()) / RENEWALS_PER_TTL;
    loop {
        let regular = timers.sleep(interval);
        let pause = match keyspace.lease_keep_alive(lease.id).await {
            Ok(Some(_)) => regular,
            Ok(None) => return Ok(()),
            Err(Error::TooManyRequests { .. } | Error::NoSpace) => timers.sleep(RETRY_PAUSE),
            // The disk is stalled. If the keyspace has failed instead, the next try says so.
            Err(Error::OutcomeUnknown) if !shared.sequencer.is_shared() && shared.over().is_none() => {
                timers.sleep(RETRY_PAUSE)
            }
            Err(error) => return Err(error),
        };

        if pause.limit(async { Ok((&mut stopped).await) }).await?.is_some() {
            return Ok(());
        }
    }
}
