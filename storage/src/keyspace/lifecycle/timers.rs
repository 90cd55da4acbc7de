//! Timeouts and small background tasks without a runtime, on one thread that never waits for the disk.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use crate::locks::{CountedCondvar, lock};
use crate::model::env::Clock;
use crate::model::error::Error;

/// The timers of one keyspace, on its clock.
pub(crate) struct Timers {
    clock: Arc<dyn Clock>,
    inner: Mutex<TimersInner>,
    changed: CountedCondvar,
    serials: AtomicU64,
}

#[derive(Default)]
struct TimersInner {
    /// No job or task may run or be dropped under the lock: it may own a `Sleep`.
    jobs: BTreeMap<TimerSlot, TimerJob>,
    /// Wakers do not own their tasks, so `end` drops every task.
    tasks: BTreeMap<TimerSlot, Arc<Task>>,
    has_thread: bool,
    has_ended: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TimerSlot {
    deadline: Duration,
    serial: u64,
}

enum TimerJob {
    Wake(Waker),
    /// Polls the task that was spawned in this slot.
    Poll(TimerSlot),
}

/// Resolves at a deadline. Once the keyspace is closed, it wakes nobody. Errors: `Io` if the thread cannot start.
pub(crate) struct Sleep {
    timers: Arc<Timers>,
    slot: TimerSlot,
}

type Task = Mutex<Pin<Box<dyn Future<Output = ()> + Send>>>;

struct TaskWaker {
    timers: Weak<Timers>,
    task: TimerSlot,
}

impl Timers {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Arc<Timers> {
        Arc::new(Timers {
            clock,
            inner: Mutex::default(),
            changed: CountedCondvar::default(),
            serials: AtomicU64::new(0),
        })
    }

    /// The time counts from this call.
    pub(crate) fn sleep(self: &Arc<Self>, time: Duration) -> Sleep {
        Sleep { timers: self.clone(), slot: self.slot_in(time) }
    }

    /// Runs a future that never blocks, until it is done or the keyspace is closed. Errors: `Io` if the thread cannot
    /// start.
    pub(crate) fn spawn(self: &Arc<Self>, future: impl Future<Output = ()> + Send + 'static) -> Result<(), Error> {
        let slot = self.slot_in(Duration::ZERO);
        let mut inner = lock(&self.inner);
        if !inner.has_ended {
            inner.tasks.insert(slot, Arc::new(Mutex::new(Box::pin(future))));
        }
        drop(inner);

        self.schedule(slot, TimerJob::Poll(slot)).inspect_err(|_| self.remove_task(slot))
    }

    /// Makes the thread look at the clock.
    pub(crate) fn poke(&self) {
        // Taking the lock orders this after the thread's last look.
        drop(lock(&self.inner));
        self.changed.notify_all();
    }

    /// Drops all jobs and tasks, and ends the thread. The thread touches no file, so nobody waits for it.
    pub(crate) fn end(&self) {
        let ended = TimersInner { has_ended: true, ..TimersInner::default() };
        let _outlives_the_lock = std::mem::replace(&mut *lock(&self.inner), ended);
        self.changed.notify_all();
    }

    fn slot_in(&self, time: Duration) -> TimerSlot {
        let serial = self.serials.fetch_add(1, Ordering::Relaxed);
        TimerSlot { deadline: self.clock.monotonic().saturating_add(time), serial }
    }

    fn schedule(self: &Arc<Self>, slot: TimerSlot, job: TimerJob) -> Result<(), Error> {
        let mut inner = lock(&self.inner);
        if inner.has_ended {
            return Ok(());
        }
        if !inner.has_thread {
            let timers = self.clone();
            let thread = std::thread::Builder::new().name("timers".to_owned());
            thread.spawn(move || timers.run()).map_err(|error| Error::io("start the timers thread", &error))?;
            inner.has_thread = true;
        }

        let is_first = inner.jobs.first_key_value().is_none_or(|(first, _)| slot < *first);
        let _replaced = inner.jobs.insert(slot, job);
        drop(inner);
        if is_first {
            self.changed.notify_all();
        }
        Ok(())
    }

    fn run(self: &Arc<Self>) {
        while let Some(job) = self.next_due() {
            match job {
                TimerJob::Wake(waker) => waker.wake(),
                TimerJob::Poll(task) => self.poll_task(task),
            }
        }
    }

    fn poll_task(self: &Arc<Self>, slot: TimerSlot) {
        let Some(task) = lock(&self.inner).tasks.get(&slot).cloned() else { return };

        let waker = Waker::from(Arc::new(TaskWaker { timers: Arc::downgrade(self), task: slot }));
        if lock(&task).as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            self.remove_task(slot);
        }
    }

    fn remove_task(&self, slot: TimerSlot) {
        let _outlives_the_lock = lock(&self.inner).tasks.remove(&slot);
    }

    fn next_due(&self) -> Option<TimerJob> {
        let mut inner = lock(&self.inner);
        while !inner.has_ended {
            let left = inner.jobs.keys().next().map(|first| first.deadline.saturating_sub(self.clock.monotonic()));
            if left == Some(Duration::ZERO) {
                return inner.jobs.pop_first().map(|(_, job)| job);
            }
            inner = self.changed.wait(inner, left);
        }
        None
    }
}

impl Sleep {
    /// The outcome of `work`, or `None` at the deadline. An outcome that is ready wins.
    pub(crate) async fn limit<T>(mut self, work: impl Future<Output = Result<T, Error>>) -> Result<Option<T>, Error> {
        let mut work = pin!(work);
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Ready(outcome) => Poll::Ready(outcome.map(Some)),
            Poll::Pending => Pin::new(&mut self).poll(context).map_ok(|()| None),
        })
        .await
    }
}

impl Future for Sleep {
    type Output = Result<(), Error>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.timers.clock.monotonic() >= self.slot.deadline {
            return Poll::Ready(Ok(()));
        }

        self.timers.schedule(self.slot, TimerJob::Wake(context.waker().clone()))?;
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let _outlives_the_lock = lock(&self.timers.inner).jobs.remove(&self.slot);
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        let Some(timers) = self.timers.upgrade() else { return };
        timers.schedule(self.task, TimerJob::Poll(self.task)).expect("the thread runs: it has made this waker");
    }
}
