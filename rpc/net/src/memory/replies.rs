//! The memory budget of replies, from the read that builds a reply until it is written to the socket.
//!
//! The size of a reply is known only after its read. So a read first reserves the size of a large chunk, and the real
//! chunks are counted once they exist.
//!
//! Nothing is refused. While the budget is exceeded, a connection must send its backlog before its next read, and that
//! read needs one of a few overdrafts. So each connection builds one reply at a time, and only a few connections do so
//! at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::MemoryBudget;

/// A reply up to this size needs no reservation, because about as much is already charged for its open call.
pub const SMALL_REPLY_BYTES: usize = 16 << 10;
/// The memory reserved for a read: the largest value, or the largest chunk of a long reply.
const READ_BYTES: usize = 1536 << 10;
/// A connection has a backlog when its unsent chunks and reservations exceed this size.
const FREE_BYTES: usize = 64 << 10;
/// The lower bound of the budget. Open calls count against it too.
const BUDGET_BYTES_MIN: usize = 96 << 20;

tokio::task_local! {
    /// The account of the connection whose calls are being polled.
    static CURRENT: Option<Arc<ReplyAccount>>;
}

/// The budget for the replies of all connections. It is shared with open calls, and replies get what those leave.
#[derive(Debug)]
pub(crate) struct ReplyBudget {
    bytes_max: usize,
    call_bytes: Arc<AtomicUsize>,
    unsent: AtomicUsize,
    reserved: AtomicUsize,
    /// One permit for each connection that may build a reply while the budget is exceeded.
    overdrafts: Arc<Semaphore>,
}

impl ReplyBudget {
    /// Creates a budget as large as the budget of `requests`. The overdrafts add another 17 % (1/6). `call_bytes` is
    /// the current memory of open calls.
    pub(crate) fn beside(requests: &MemoryBudget, call_bytes: Arc<AtomicUsize>) -> Arc<ReplyBudget> {
        let bytes_max = requests.bytes().0.max(BUDGET_BYTES_MIN);
        Arc::new(ReplyBudget {
            bytes_max,
            call_bytes,
            unsent: AtomicUsize::new(0),
            reserved: AtomicUsize::new(0),
            overdrafts: Arc::new(Semaphore::new(bytes_max / 6 / READ_BYTES)),
        })
    }

    /// Opens the account of a connection.
    pub(crate) fn open(self: &Arc<Self>) -> Arc<ReplyAccount> {
        Arc::new(ReplyAccount {
            budget: Arc::clone(self),
            unsent: AtomicUsize::new(0),
            reserved: AtomicUsize::new(0),
            backlog: Notify::new(),
            read_queue: tokio::sync::Mutex::default(),
            may_read: Notify::new(),
            overdraft: Mutex::default(),
            is_overdrawn: AtomicBool::new(false),
        })
    }

    fn is_exceeded(&self) -> bool {
        self.is_exceeded_with(self.reserved.load(Ordering::Relaxed))
    }

    fn is_exceeded_with(&self, reserved: usize) -> bool {
        self.call_bytes.load(Ordering::Relaxed) + self.unsent.load(Ordering::Relaxed) + reserved > self.bytes_max
    }
}

/// The replies of one connection.
#[derive(Debug)]
pub(crate) struct ReplyAccount {
    budget: Arc<ReplyBudget>,
    unsent: AtomicUsize,
    reserved: AtomicUsize,
    /// Signals that a backlog has begun.
    backlog: Notify,
    /// The queue of reads that wait for a reservation. The first one holds this lock, and waits for `may_read`.
    read_queue: tokio::sync::Mutex<()>,
    may_read: Notify,
    /// The connection's overdraft. It is returned when the backlog is sent, or the budget is no longer exceeded.
    overdraft: Mutex<Option<OwnedSemaphorePermit>>,
    /// True if `overdraft` has a permit. It saves each poll cycle from taking that lock.
    is_overdrawn: AtomicBool,
}

impl ReplyAccount {
    /// Runs `poll`, one poll cycle of the connection. Reads that call `reserve` within it draw on this account.
    pub(crate) fn in_scope<T>(self: &Arc<Self>, poll: impl FnOnce() -> T) -> T {
        let polled = CURRENT.sync_scope(Some(Arc::clone(self)), poll);
        // Check only after the cycle. Within it, a reservation ends just before its reply is counted, so the backlog
        // briefly looks smaller than it is.
        if !self.reads_must_wait() {
            if self.is_overdrawn.load(Ordering::Relaxed) {
                self.set_overdraft(None);
            }
            self.may_read.notify_one();
        }
        polled
    }

    /// Counts a chunk that waits to be written to the socket.
    pub(crate) fn add_unsent(&self, bytes: usize) {
        self.budget.unsent.fetch_add(bytes, Ordering::Relaxed);
        let before = self.unsent.fetch_add(bytes, Ordering::Relaxed);
        if before <= FREE_BYTES && before + bytes > FREE_BYTES {
            self.backlog.notify_one();
        }
    }

    /// Reverses `add_unsent`. Returns true if the unsent chunks have just fallen to `FREE_BYTES`, so that waiting
    /// replies may continue.
    pub(crate) fn remove_unsent(&self, bytes: usize) -> bool {
        self.budget.unsent.fetch_sub(bytes, Ordering::Relaxed);
        let before = self.unsent.fetch_sub(bytes, Ordering::Relaxed);
        before > FREE_BYTES && before - bytes <= FREE_BYTES
    }

    /// True if every chunk has been written to the socket.
    pub(crate) fn is_sent(&self) -> bool {
        self.unsent.load(Ordering::Relaxed) == 0
    }

    /// True if the unsent chunks and the reservations together exceed `FREE_BYTES`.
    pub(crate) fn has_backlog(&self) -> bool {
        self.unsent.load(Ordering::Relaxed) + self.reserved.load(Ordering::Relaxed) > FREE_BYTES
    }

    /// Resolves after a backlog has begun.
    pub(crate) async fn backlog_begun(&self) {
        self.backlog.notified().await;
    }

    /// True if the connection must not produce another chunk yet. Its reservations do not count as a backlog here: a
    /// reservation ends only after its chunks are produced, so they would wait for each other forever.
    pub(crate) fn chunks_must_wait(&self) -> bool {
        self.unsent.load(Ordering::Relaxed) > FREE_BYTES && self.budget.is_exceeded()
    }

    /// True if other connections need the memory of this backlog. That is so if the budget is exceeded, or if this
    /// connection has an overdraft and none is left. The reservations of other connections are not counted, because
    /// most replies are far smaller than their reservation.
    pub(crate) fn is_needed(&self) -> bool {
        let blocks_reads = self.is_overdrawn.load(Ordering::Relaxed) && self.budget.overdrafts.available_permits() == 0;
        self.has_backlog() && (blocks_reads || self.budget.is_exceeded_with(self.reserved.load(Ordering::Relaxed)))
    }

    fn reads_must_wait(&self) -> bool {
        self.has_backlog() && self.budget.is_exceeded()
    }

    fn set_overdraft(&self, permit: Option<OwnedSemaphorePermit>) {
        let mut overdraft = self.overdraft.lock();
        self.is_overdrawn.store(permit.is_some(), Ordering::Relaxed);
        *overdraft = permit;
    }

    async fn reserve(self: Arc<Self>) -> Reservation {
        let _first = self.read_queue.lock().await;
        while self.reads_must_wait() {
            self.may_read.notified().await;
        }
        let overdraft = if self.budget.is_exceeded() {
            Arc::clone(&self.budget.overdrafts).acquire_owned().await.ok()
        } else {
            None
        };
        self.budget.reserved.fetch_add(READ_BYTES, Ordering::Relaxed);
        self.reserved.fetch_add(READ_BYTES, Ordering::Relaxed);
        self.set_overdraft(overdraft);
        self.backlog.notify_one();
        Reservation(Some(Arc::clone(&self)))
    }
}

/// Reserved memory for one chunk of a reply at a time. Keep it until the last chunk is produced.
#[derive(Debug, Default)]
pub struct Reservation(Option<Arc<ReplyAccount>>);

impl Reservation {
    /// Keeps the reservation until the stream `chunks` is dropped.
    pub fn until_end_of<S: Stream>(self, chunks: S) -> impl Stream<Item = S::Item> {
        chunks.map(move |chunk| {
            let _kept = &self;
            chunk
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(account) = &self.0 {
            account.budget.reserved.fetch_sub(READ_BYTES, Ordering::Relaxed);
            account.reserved.fetch_sub(READ_BYTES, Ordering::Relaxed);
        }
    }
}

/// Reserves memory for a reply of the current connection, and waits if there is none. Outside a connection's poll
/// cycle, it returns an empty reservation at once.
///
/// The connection's other reads queue behind this future, so it must keep being polled. Await it before the reply
/// begins, or in a task of its own. Never await it in a reply's body, which is not polled while the client does not
/// read. The caller must have no other reservation.
pub fn reserve() -> impl Future<Output = Reservation> + Send + use<> {
    let account = CURRENT.try_with(Option::clone).ok().flatten();
    async move {
        match account {
            // Boxed, so that the futures of small requests stay small.
            Some(account) => Box::pin(account.reserve()).await,
            None => Reservation::default(),
        }
    }
}

/// True while the budget is exceeded. A large reply must then call `reserve`, even if it is built without waiting.
pub fn is_scarce() -> bool {
    CURRENT.try_with(|account| account.as_ref().is_some_and(|account| account.budget.is_exceeded())).unwrap_or(false)
}

/// Runs `work` without reservations. It is for calls whose replies the server reads itself.
pub(crate) async fn unreserved<F: Future>(work: F) -> F::Output {
    CURRENT.scope(None, work).await
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn smallest() -> Arc<ReplyBudget> {
        ReplyBudget::beside(&MemoryBudget::new(0), Arc::default())
    }

    fn try_reserve(account: &Arc<ReplyAccount>) -> Option<Reservation> {
        account.in_scope(reserve).now_or_never()
    }

    #[test]
    fn beyond_the_budget_a_few_connections_build_one_reply_each() {
        let budget = smallest();
        let greedy = budget.open();
        let all: Vec<_> = std::iter::from_fn(|| try_reserve(&greedy)).collect();
        assert_eq!(all.len(), BUDGET_BYTES_MIN / READ_BYTES + 1);
        let others = [(); 20].map(|()| budget.open());
        let mut granted: Vec<_> = others.iter().filter_map(try_reserve).collect();
        assert_eq!(granted.len(), 10);
        let [first, .., last] = &others;
        assert!(try_reserve(first).is_none());

        // The overdraft lasts until the reply is sent.
        let mut waiting = Box::pin(last.in_scope(reserve));
        first.in_scope(|| {
            granted.remove(0);
            first.add_unsent(1 << 20);
        });
        assert!(waiting.as_mut().now_or_never().is_none() && first.is_needed());
        first.in_scope(|| first.remove_unsent(1 << 20));
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn the_reservations_of_others_close_no_slow_reader() {
        let budget = smallest();
        let [slow, busy] = [(); 2].map(|()| budget.open());
        slow.add_unsent(1 << 20);
        let _all: Vec<_> = std::iter::from_fn(|| try_reserve(&busy)).collect();
        assert!(slow.chunks_must_wait() && !slow.is_needed());
        budget.call_bytes.store(BUDGET_BYTES_MIN, Ordering::Relaxed);
        assert!(slow.is_needed());
    }
}
