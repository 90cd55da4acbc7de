//! Queues logins fairly, so that one client's failing logins delay nobody else's.
//!
//! A login passes three queues before its password is checked: that of its name at its host, that of its name, and that of
//! its host. Each lets only a few logins pass at once. The name is the claimed one, so a wait does not tell if a user exists.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use rpc_wire::status;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tonic::Status;

/// The logins that may wait with one name at one host; one more is refused. The wider limits below are higher, so that
/// others can still log in.
const QUEUED_MAX: usize = 2048;
/// The same for one name, and for one host.
const SHARED_MAX: usize = 3072;
/// The same for all logins.
const WAITING_MAX: usize = 4096;

/// The queues of one server, or of several in a process.
pub(super) struct LoginQueues {
    /// The logins that pass one queue at once.
    width: usize,
    waiting: Semaphore,
    queues: Mutex<HashMap<QueueKey, Queue>>,
    names: RandomState,
}

/// A name is kept as its hash, because it may have any length.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum QueueKey {
    NameAtHost(u64, Option<IpAddr>),
    Name(u64),
    Host(Option<IpAddr>),
}

struct Queue {
    permits: Arc<Semaphore>,
    logins: usize,
}

/// A login's slots in its queues, until it is dropped.
pub(super) struct LoginPermit<'a> {
    login_queues: &'a LoginQueues,
    joined: Vec<QueueKey>,
    passed: Vec<OwnedSemaphorePermit>,
    _waiting: SemaphorePermit<'a>,
}

impl LoginQueues {
    pub(super) fn new(width: usize) -> LoginQueues {
        LoginQueues { width, waiting: Semaphore::new(WAITING_MAX), queues: Mutex::default(), names: RandomState::new() }
    }

    /// Errors: too many logins wait.
    pub(super) fn wait<'a>(
        &'a self,
        name: &str,
        host: Option<IpAddr>,
    ) -> impl Future<Output = Result<LoginPermit<'a>, Status>> + use<'a> {
        let name = self.names.hash_one(name);
        async move {
            let waiting = self.waiting.try_acquire().map_err(|_| too_many())?;
            let mut permit =
                LoginPermit { login_queues: self, joined: Vec::new(), passed: Vec::new(), _waiting: waiting };

            let mut queues = Vec::new();
            for key in [QueueKey::NameAtHost(name, host), QueueKey::Name(name), QueueKey::Host(host)] {
                queues.push(self.join(key)?);
                permit.joined.push(key);
            }
            for permits in queues {
                permit.passed.push(permits.acquire_owned().await.expect("no queue is closed"));
            }
            Ok(permit)
        }
    }

    fn join(&self, key: QueueKey) -> Result<Arc<Semaphore>, Status> {
        let mut queues = self.queues.lock();
        let queue =
            queues.entry(key).or_insert_with(|| Queue { permits: Arc::new(Semaphore::new(self.width)), logins: 0 });
        let limit = if matches!(key, QueueKey::NameAtHost(..)) { QUEUED_MAX } else { SHARED_MAX };
        if queue.logins >= limit {
            return Err(too_many());
        }

        queue.logins += 1;
        Ok(Arc::clone(&queue.permits))
    }
}

impl Drop for LoginPermit<'_> {
    fn drop(&mut self) {
        let mut queues = self.login_queues.queues.lock();
        for key in &self.joined {
            let queue = queues.get_mut(key).expect("a queue lasts as long as its logins");
            queue.logins -= 1;
            if queue.logins == 0 {
                queues.remove(key);
            }
        }
    }
}

fn too_many() -> Status {
    status::of(&storage::Error::TooManyRequests { queued: QUEUED_MAX })
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// The passwords that are checked before that of "app" at host 0, if each check takes a round.
    fn checks_before_app(flood: impl Fn(u32) -> (String, u32)) -> usize {
        let login_queues = LoginQueues::new(1);
        let logins = (1..5000).map(flood).chain([("app".to_owned(), 0)]);
        let mut waiting: Vec<_> =
            logins.map(|(name, host)| Box::pin(login_queues.wait(&name, Some(host.to_be_bytes().into())))).collect();
        let mut app = waiting.pop().expect("a turn");
        let task = &mut Context::from_waker(Waker::noop());

        let mut checks = 0;
        loop {
            let mut passed = Vec::new();
            waiting.retain_mut(|login| login.as_mut().poll(task).map(|permit| passed.extend(permit)).is_pending());
            checks += passed.len();
            if let Poll::Ready(permit) = app.as_mut().poll(task) {
                drop((permit.expect("a turn"), passed, waiting));
                assert!(login_queues.queues.lock().is_empty());
                return checks;
            }
        }
    }

    #[test]
    fn a_flood_delays_another_client_by_one_check() {
        assert_eq!(checks_before_app(|_| ("gone".to_owned(), 0)), 1, "one name at the same host");
        assert_eq!(checks_before_app(|host| ("gone".to_owned(), host)), 1, "one name at many hosts");
        assert_eq!(checks_before_app(|name| (name.to_string(), 1)), 1, "many names at one host");
        assert_eq!(checks_before_app(|name| ((name % 2).to_string(), 1)), 1, "two names at one host");
        assert_eq!(checks_before_app(|_| ("app".to_owned(), 1)), 1, "the same name at another host");
    }
}
