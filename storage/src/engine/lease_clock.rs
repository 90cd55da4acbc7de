//! The lease clock tracks deadlines and proposes expiries. Apply decides whether an expiry takes effect.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::engine::lease_checkpoints::{CheckpointCount, Checkpoints};
use crate::engine::pauses::Pauses;
use crate::locks::lock;
use crate::memtable::rows::{Lease, LeaseRow};
use crate::model::error::Error;
use crate::model::types::{LeaseId, Position};
use crate::mvcc::apply::LeaseEvent;

/// The most expiries per frame, so that a mass expiry does not delay clients. With 500, the p99 latency of puts is 42
/// ms instead of 11 ms.
pub(crate) const EXPIRIES_PER_FRAME: usize = 50;

/// The pause before an expiry that has met a corrupt row is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The result of a keep-alive.
#[derive(Debug)]
pub(crate) enum KeepAlive {
    /// No such lease.
    Unknown,
    /// Renewed in memory; the TTL in seconds.
    Renewed(i64),
    /// The renewal must be logged first; the TTL in seconds.
    MustLog(i64),
    /// The deadline has passed. Receives the expiry's outcome; the sender is dropped if the keyspace ends first.
    Expiring(oneshot::Receiver<ExpiryOutcome>),
    /// The keyspace has ended: nothing expires any more, and nothing is renewed.
    Ended,
}

/// The outcome of an expiry: `true` if the lease survives, an error if the expiry could not be proposed.
pub(crate) type ExpiryOutcome = Result<bool, Error>;

/// A lease past its deadline, with the position of its grant or last logged renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Due {
    pub(crate) id: LeaseId,
    pub(crate) renewed_at: Position,
}

/// Deadlines of all leases. Its methods take and give monotonic times, but the deadlines leave out the pauses.
#[derive(Debug)]
pub(crate) struct LeaseClock {
    pauses: Arc<Pauses>,
    inner: Mutex<LeaseClockInner>,
}

/// The most ended leases whose TTLs are remembered for the backup.
const GONE_MAX: usize = 4096;

#[derive(Debug, Default)]
struct LeaseClockInner {
    leases: HashMap<LeaseId, Timer>,
    by_deadline: BTreeSet<(Duration, LeaseId)>,
    /// Overdue leases that return to `by_deadline` at these times.
    set_aside: BTreeSet<(Duration, LeaseId)>,
    /// The latest leases that are gone, with their TTLs.
    gone: std::collections::VecDeque<(LeaseId, i64)>,
    ended: bool,
    /// The log is shared: no renewal is logged, and only the leader knows the deadlines.
    shared: bool,
    /// The leases are those of a replica's source, which alone renews and expires them.
    is_replica: bool,
    /// Every renewal is logged after all, for the sake of checkpoints.
    logs_renewals: bool,
    checkpoints: Checkpoints,
}

#[derive(Debug)]
struct Timer {
    ttl: i64,
    deadline: Duration,
    /// The latest deadline that the last leader may have promised. A renewal here sets no earlier one.
    promised: Duration,
    renewed_at: Position,
    renewed: CheckpointCount,
    /// A renewal since the grant or the start is in the WAL, so that a start gives the full TTL.
    logged: bool,
    /// The WAL says that its expiry has begun, so only a new term moves the deadline.
    is_final: bool,
    /// Set while an expiry is pending. Contains the keep-alives that wait for its outcome.
    expiring: Option<Vec<oneshot::Sender<ExpiryOutcome>>>,
}

impl LeaseClock {
    pub(crate) fn new(pauses: Arc<Pauses>) -> LeaseClock {
        LeaseClock { pauses, inner: Mutex::default() }
    }

    /// Starts the clocks of the leases that the database file and the WAL contain, `last_ms` being the time of the last
    /// frame.
    pub(crate) fn start(&self, leases: &BTreeMap<LeaseId, LeaseRow>, last_ms: u64, now: Duration) {
        let mut inner = self.lock();
        for (id, row) in leases {
            let left = Duration::from_millis(u64::try_from(row.left_ms(last_ms)).unwrap_or(0));
            // This process's first frame restarts all leases in the state, so no renewal counts as logged.
            inner.insert(*id, row.ttl, now + left, row.renewed_at);
            if row.is_expiring {
                inner.make_final(*id);
            }
        }
    }

    /// Switches to the rules of a shared log.
    pub(crate) fn share(&self) {
        self.lock().shared = true;
    }

    /// Lets no lease become due.
    pub(crate) fn leave_to_source(&self) {
        self.lock().is_replica = true;
    }

    pub(crate) fn has_leases(&self) -> bool {
        !self.lock().leases.is_empty()
    }

    /// Logs every later renewal.
    pub(crate) fn log_renewals(&self) {
        self.lock().logs_renewals = true;
    }

    /// The condition for a checkpoint: renewals are logged, and there is a lease.
    pub(crate) fn wants_checkpoint(&self) -> bool {
        let inner = self.lock();
        inner.logs_renewals && !inner.leases.is_empty()
    }

    /// Gives a lease that has not run out its whole TTL, and promises nothing. False for any other lease.
    pub(crate) fn extend(&self, id: LeaseId, now: Duration) -> bool {
        self.lock().extend(id, self.pauses.running(now))
    }

    /// The same for every lease.
    pub(crate) fn extend_all(&self, now: Duration) {
        let now = self.pauses.running(now);
        let mut inner = self.lock();
        let ids: Vec<LeaseId> = inner.leases.keys().copied().collect();
        for id in ids {
            inner.extend(id, now);
        }
    }

    /// Logs the next renewal of each lease, as after a start.
    pub(crate) fn forget_logged_renewals(&self) {
        self.lock().leases.values_mut().for_each(|timer| timer.logged = false);
    }

    /// Updates the timers from a frame's lease events. A new term adds `grace` to every TTL.
    pub(crate) fn learn(&self, news: &[LeaseEvent], now: Duration, grace: Duration) {
        if news.is_empty() {
            return;
        }
        let now = self.pauses.running(now);
        let mut inner = self.lock();
        for news in news {
            match *news {
                LeaseEvent::Granted(id, ttl, renewed_at) => inner.insert(id, ttl, now + seconds(ttl), renewed_at),
                LeaseEvent::Renewed(id, renewed_at) => inner.renewed(id, renewed_at, now),
                LeaseEvent::Restarted(id, renewed_at) => inner.restarted(id, renewed_at, now, grace),
                LeaseEvent::TermBegun => inner.checkpoints.begin_term(),
                LeaseEvent::Checkpoint => inner.checkpoints.add_one(),
                LeaseEvent::Expiring(id) => inner.make_final(id),
                LeaseEvent::Gone(id) => inner.gone(id),
                LeaseEvent::ExpiryIgnored(id) => inner.settle(id, now),
            }
        }
    }

    /// Renews a lease in memory, if that needs no write to the WAL.
    pub(crate) fn keep_alive(&self, id: LeaseId, now: Duration) -> KeepAlive {
        let now = self.pauses.running(now);
        let mut inner = self.lock();
        if inner.ended || inner.is_replica {
            return KeepAlive::Ended;
        }
        let Some(timer) = inner.leases.get_mut(&id) else { return KeepAlive::Unknown };
        if timer.is_final && timer.deadline > now {
            return KeepAlive::Unknown;
        }
        if timer.expiring.is_none() && timer.deadline <= now {
            // The deadline has passed. The next frame proposes the expiry, and its outcome decides.
            timer.expiring = Some(Vec::new());
            inner.overdue(id);
        }
        let Some(timer) = inner.leases.get_mut(&id) else { return KeepAlive::Unknown };
        if let Some(waiting) = &mut timer.expiring {
            let (sender, receiver) = oneshot::channel();
            waiting.push(sender);
            return KeepAlive::Expiring(receiver);
        }
        let ttl = timer.ttl;
        let logged = timer.logged;
        if (logged || inner.shared) && !inner.logs_renewals {
            inner.set_deadline(id, now + seconds(ttl));
            KeepAlive::Renewed(ttl)
        } else {
            KeepAlive::MustLog(ttl)
        }
    }

    /// Renews a lease that has not run out, and answers its TTL. Changes nothing for any other lease.
    pub(crate) fn renew_living(&self, id: LeaseId, now: Duration) -> Option<i64> {
        let mut inner = self.lock();
        assert!(inner.shared && !inner.logs_renewals, "this renewal would have to be logged");
        if inner.ended {
            return None;
        }

        let ttl = inner.leases.get(&id).filter(|timer| !timer.is_final)?.ttl;
        inner.extend(id, self.pauses.running(now)).then_some(ttl)
    }

    /// The leases that have run out, at most `limit`; they are expiring from now on.
    pub(crate) fn due(&self, now: Duration, limit: usize) -> Vec<Due> {
        let now = self.pauses.running(now);
        let mut inner = self.lock();
        while let Some((at, id)) = inner.set_aside.first().copied()
            && at <= now
        {
            inner.set_aside.pop_first();
            inner.overdue(id);
        }

        let ids: Vec<_> = inner.by_deadline.iter().take_while(|(at, _)| *at <= now).take(limit).copied().collect();
        let mut due = Vec::with_capacity(ids.len());
        for (deadline, id) in ids {
            inner.by_deadline.remove(&(deadline, id));
            if let Some(timer) = inner.leases.get_mut(&id) {
                timer.expiring.get_or_insert_default();
                due.push(Due { id, renewed_at: timer.renewed_at });
            }
        }
        due
    }

    /// Makes leases due again after their expiries could not be proposed. Waiting keep-alives get `error` and may
    /// retry.
    pub(crate) fn put_back(&self, due: &[Due], error: &Error) {
        let mut inner = self.lock();
        for due in due {
            inner.overdue(due.id);
            if let Some(waiting) = inner.leases.get_mut(&due.id).and_then(|timer| timer.expiring.as_mut()) {
                tell(waiting, &Err(error.clone()));
            }
        }
    }

    /// Makes a lease due again after a pause, so that an expiry which fails each time delays no other. Waiting
    /// keep-alives get `error`.
    pub(crate) fn set_aside(&self, due: Due, error: &Error, now: Duration) {
        let retry = self.pauses.running(now) + RETRY_INTERVAL;
        let inner = &mut *self.lock();
        let Some(timer) = inner.leases.get_mut(&due.id) else { return };
        tell(timer.expiring.get_or_insert_default(), &Err(error.clone()));
        inner.by_deadline.remove(&(timer.deadline, due.id));
        inner.set_aside.insert((retry, due.id));
    }

    /// Makes a lease due again whose expiry has to wait for a later frame. Its keep-alives go on waiting.
    pub(crate) fn postpone(&self, due: Due) {
        self.lock().overdue(due.id);
    }

    /// Gives every lease its whole TTL again. No expiry may be on its way.
    pub(crate) fn renew_all(&self, now: Duration) {
        let now = self.pauses.running(now);
        let mut inner = self.lock();
        let renewals: Vec<_> = inner.leases.iter().map(|(id, timer)| (*id, timer.renewed_at)).collect();
        renewals.into_iter().for_each(|(id, renewed_at)| inner.renewed(id, renewed_at, now));
    }

    /// Stops the clock and releases all waiting keep-alives.
    pub(crate) fn end(&self) {
        let mut inner = self.lock();
        inner.ended = true;
        inner.leases.values_mut().for_each(|timer| drop(timer.expiring.take()));
    }

    /// When the next lease runs out.
    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        let inner = self.lock();
        if inner.is_replica {
            return None;
        }
        let next = inner.by_deadline.first().into_iter().chain(inner.set_aside.first()).min();
        next.map(|(at, _)| self.pauses.monotonic(*at))
    }

    /// TTL granted and milliseconds left, which are never more; 0 or less for a lease that is being expired.
    pub(crate) fn time_to_live(&self, id: LeaseId, now: Duration) -> Option<(i64, i64)> {
        let inner = self.lock();
        let timer = inner.leases.get(&id)?;
        let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        let left_ms = if timer.is_final { 0 } else { ms(timer.deadline) - ms(self.pauses.running(now)) };
        Some((timer.ttl, left_ms.min(ms(seconds(timer.ttl)))))
    }

    /// Every lease as a snapshot stores it, in the order of ids.
    pub(crate) fn all(&self, now: Duration) -> Vec<Lease> {
        let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        let now = self.pauses.running(now);
        let inner = self.lock();
        let lease = |(id, timer): (&LeaseId, &Timer)| {
            let is_timed_elsewhere = inner.shared || inner.is_replica;
            let left_ms = ms(if is_timed_elsewhere { seconds(timer.ttl) } else { timer.deadline.saturating_sub(now) });
            Lease { id: *id, ttl: timer.ttl, left_ms: if timer.is_final { 0 } else { left_ms } }
        };
        let mut leases: Vec<Lease> = inner.leases.iter().map(lease).collect();
        leases.sort_unstable_by_key(|lease| lease.id);
        leases
    }

    /// The leases that are gone since the last call, newest first; `GONE_MAX` at most.
    pub(crate) fn take_gone(&self) -> Vec<(LeaseId, i64)> {
        self.lock().gone.drain(..).collect()
    }

    /// The ids of all leases, earliest deadline first.
    pub(crate) fn ids(&self) -> Vec<LeaseId> {
        let inner = self.lock();
        let mut ids: Vec<_> = inner.leases.iter().map(|(id, timer)| (timer.deadline, *id)).collect();
        ids.sort_unstable();
        ids.into_iter().map(|(_, id)| id).collect()
    }

    fn lock(&self) -> MutexGuard<'_, LeaseClockInner> {
        lock(&self.inner)
    }
}

impl LeaseClockInner {
    fn insert(&mut self, id: LeaseId, ttl: i64, deadline: Duration, renewed_at: Position) {
        let renewed = self.checkpoints.count();
        let timer = Timer {
            ttl,
            deadline,
            promised: Duration::ZERO,
            renewed_at,
            renewed,
            logged: false,
            is_final: false,
            expiring: None,
        };
        self.by_deadline.insert((timer.deadline, id));
        self.leases.insert(id, timer);
    }

    fn set_deadline(&mut self, id: LeaseId, deadline: Duration) {
        if let Some(timer) = self.leases.get_mut(&id) {
            self.by_deadline.remove(&(timer.deadline, id));
            timer.deadline = if timer.is_final { timer.deadline.min(deadline) } else { deadline.max(timer.promised) };
            self.by_deadline.insert((timer.deadline, id));
        }
    }

    fn make_final(&mut self, id: LeaseId) {
        if let Some(timer) = self.leases.get_mut(&id) {
            timer.is_final = true;
            self.set_deadline(id, Duration::ZERO);
        }
    }

    fn extend(&mut self, id: LeaseId, now: Duration) -> bool {
        let running = self.leases.get(&id).filter(|timer| timer.expiring.is_none() && timer.deadline > now);
        let Some(ttl) = running.map(|timer| timer.ttl) else { return false };
        self.set_deadline(id, now + seconds(ttl));
        true
    }

    /// Makes sure that the lease is among those that `due` finds.
    fn overdue(&mut self, id: LeaseId) {
        if let Some(timer) = self.leases.get(&id) {
            self.by_deadline.insert((timer.deadline, id));
        }
    }

    /// Handles a logged renewal. Keep-alives that found the lease overdue meanwhile may retry: apply ignores a pending
    /// expiry, and no new one is proposed.
    fn renewed(&mut self, id: LeaseId, renewed_at: Position, now: Duration) {
        if let Some(timer) = self.leases.get_mut(&id) {
            timer.logged = true;
            timer.renewed_at = renewed_at;
            timer.renewed = self.checkpoints.count();
            let ttl = timer.ttl;
            self.set_deadline(id, now + seconds(ttl));
            self.settle(id, now);
        }
    }

    /// Handles the start of a term: the lease goes on from the checkpoints, or else with its whole TTL and the grace.
    ///
    /// A final lease keeps its keys for that time too, because the last leader may have renewed it.
    fn restarted(&mut self, id: LeaseId, renewed_at: Position, now: Duration, grace: Duration) {
        let Some(timer) = self.leases.get_mut(&id) else { return };
        if timer.is_final {
            self.by_deadline.remove(&(timer.deadline, id));
            timer.deadline = Duration::MAX;
        }

        let Some(remaining) = self.checkpoints.remaining(seconds(timer.ttl), timer.renewed) else {
            timer.promised = now + grace + seconds(timer.ttl);
            return self.renewed(id, renewed_at, now);
        };

        timer.promised = Duration::ZERO;
        timer.renewed_at = renewed_at;
        self.set_deadline(id, now + remaining);
        self.settle(id, now);
    }

    fn gone(&mut self, id: LeaseId) {
        if let Some(timer) = self.leases.remove(&id) {
            self.by_deadline.remove(&(timer.deadline, id));
            self.gone.truncate(GONE_MAX - 1);
            self.gone.push_front((id, timer.ttl));
            tell(&mut timer.expiring.unwrap_or_default(), &Ok(false));
        }
    }

    /// Cancels an expiry that a renewal overtook. The renewal has set the deadline; waiting keep-alives may retry.
    fn settle(&mut self, id: LeaseId, now: Duration) {
        let Some(timer) = self.leases.get_mut(&id) else { return };
        tell(&mut timer.expiring.take().unwrap_or_default(), &Ok(true));
        let deadline = timer.deadline.max(now);
        self.set_deadline(id, deadline);
    }
}

fn tell(waiting: &mut Vec<oneshot::Sender<ExpiryOutcome>>, outcome: &ExpiryOutcome) {
    for sender in waiting.drain(..) {
        // The caller may have gone.
        drop(sender.send(outcome.clone()));
    }
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(u64::try_from(ttl).unwrap_or(0))
}
