//! Locking and waiting where a panic elsewhere must not spread.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, LockResult, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Locks a mutex, also after a thread panicked with it. A keyspace whose thread panicked refuses writes, so half-done work is never used.
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A condition variable that is cheap to notify while nobody waits. `Condvar` makes a system call each time.
#[derive(Debug, Default)]
pub(crate) struct CountedCondvar {
    condvar: Condvar,
    /// A waiter counts itself before it releases the mutex, so whoever changes the guarded state afterwards sees it.
    waiters: AtomicUsize,
}

impl CountedCondvar {
    /// The threads that wait.
    pub(crate) fn waiters(&self) -> usize {
        self.waiters.load(Ordering::SeqCst)
    }

    /// Wakes all waiters. On a busy path release the mutex first: a waiter that runs at once would block again.
    pub(crate) fn notify_all(&self) {
        if self.waiters() > 0 {
            self.condvar.notify_all();
        }
    }

    /// Waits for a notification, or until `timeout` is over. It may return earlier.
    pub(crate) fn wait<'a, T>(&self, guard: MutexGuard<'a, T>, timeout: Option<Duration>) -> MutexGuard<'a, T> {
        match timeout {
            Some(timeout) => self.counted(|| self.condvar.wait_timeout(guard, timeout)).0,
            None => self.counted(|| self.condvar.wait(guard)),
        }
    }

    /// Waits until `waits` is false, or `timeout` is over.
    pub(crate) fn wait_while<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        timeout: Option<Duration>,
        waits: impl FnMut(&mut T) -> bool,
    ) -> MutexGuard<'a, T> {
        match timeout {
            Some(timeout) => self.counted(|| self.condvar.wait_timeout_while(guard, timeout, waits)).0,
            None => self.counted(|| self.condvar.wait_while(guard, waits)),
        }
    }

    fn counted<G>(&self, wait: impl FnOnce() -> LockResult<G>) -> G {
        self.waiters.fetch_add(1, Ordering::SeqCst);
        let woken = wait().unwrap_or_else(PoisonError::into_inner);
        self.waiters.fetch_sub(1, Ordering::SeqCst);
        woken
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;

    #[test]
    fn threads_that_take_turns_miss_no_notification() {
        const THREADS: usize = 3;
        const TURNS: usize = 30_000;
        let shared = Arc::new((Mutex::new(0), CountedCondvar::default()));
        let (done, ended) = mpsc::channel();
        for first in 0..THREADS {
            let shared = Arc::clone(&shared);
            let done = done.clone();
            std::thread::spawn(move || {
                let (turn, changed) = &*shared;
                for own in (first..TURNS).step_by(THREADS) {
                    *changed.wait_while(lock(turn), None, |turn| *turn != own) += 1;
                    changed.notify_all();
                }
                done.send(())
            });
        }
        (0..THREADS).for_each(|_| ended.recv_timeout(Duration::from_secs(120)).expect("each thread is woken"));
        assert_eq!((*lock(&shared.0), shared.1.waiters()), (TURNS, 0));
    }
}
