//! A pool that keeps the thread of a finished call for the next call.
//!
//! If no thread is idle, it starts a new one, so a call never waits for a busy thread.

use std::collections::VecDeque;
use std::io;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// A thread ends after this long without a call. It is longer than the interval at which members compare their states,
/// so those calls reuse one thread.
const IDLE_MAX: Duration = Duration::from_secs(10);

type Job = Box<dyn FnOnce() + Send>;

pub(super) struct SpareThreads {
    waiting: Mutex<Waiting>,
    arrived: Condvar,
}

struct Waiting {
    threads: usize,
    /// The calls that an idle thread is about to take. There are never more calls than `threads`.
    calls: VecDeque<Job>,
}

impl SpareThreads {
    pub(super) const fn new() -> SpareThreads {
        SpareThreads { waiting: Mutex::new(Waiting { threads: 0, calls: VecDeque::new() }), arrived: Condvar::new() }
    }

    /// Runs `call` on an idle thread, or on a new one. Errors: no thread is idle, and none could be started.
    pub(super) fn run(&'static self, call: Job) -> io::Result<()> {
        let mut waiting = self.waiting.lock();
        if waiting.calls.len() < waiting.threads {
            waiting.calls.push_back(call);
            self.arrived.notify_one();
            return Ok(());
        }
        drop(waiting);

        let work = move || {
            call();
            while let Some(next) = self.await_call() {
                next();
            }
        };
        thread::Builder::new().name("short".to_owned()).spawn(work).map(drop)
    }

    fn await_call(&self) -> Option<Job> {
        let mut waiting = self.waiting.lock();
        waiting.threads += 1;
        self.arrived.wait_while_for(&mut waiting, |waiting| waiting.calls.is_empty(), IDLE_MAX);
        waiting.threads -= 1;
        waiting.calls.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier, mpsc};

    use super::*;

    #[test]
    fn an_idle_thread_takes_one_call_and_a_busy_one_delays_none() {
        static THREADS: SpareThreads = SpareThreads::new();
        let run_together = |count| {
            let all_run = Arc::new(Barrier::new(count));
            let (done, ids) = mpsc::channel();
            for (all_run, done) in std::iter::repeat_n((all_run, done), count) {
                let call = move || {
                    all_run.wait();
                    done.send(thread::current().id()).expect("the test listens");
                };
                THREADS.run(Box::new(call)).expect("a thread starts");
            }
            ids.iter().collect::<Vec<_>>()
        };

        let first = run_together(1);
        while THREADS.waiting.lock().threads == 0 {
            thread::yield_now();
        }
        assert_eq!(run_together(3).iter().filter(|id| first.contains(id)).count(), 1);
    }
}
