//! Bounds the web UI's work: few calls at once, each charged to the memory budget, and answers that can be reclaimed.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use objects::{length_and_hash, memory_needed};
use rpc_net::memory::{MemoryAccount, MemoryBudget};
use rpc_wire::status;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};
use tokio::time::timeout;
use tonic::Status;

/// Limits the calls that read keys and values at the same time. Further calls wait.
static READ_PERMITS: Semaphore = Semaphore::const_new(2);
/// The same for scans, which may pass every name in the store. They have their own permits, so that no read of a value
/// waits for a scan.
static SCAN_PERMITS: Semaphore = Semaphore::const_new(2);

/// A larger value is shown as length and hash.
const VALUE_BYTES_MAX: usize = 4 << 20;
/// An answer is sent in chunks of this size.
const CHUNK_BYTES: usize = 8 << 10;
/// An answer breaks off if the client reads nothing of it for this long.
const READER_TIMEOUT: Duration = Duration::from_secs(30);

/// The permit of one call to work. The work keeps the permit until it ends, even if the client has left.
#[derive(Clone)]
pub(super) struct WorkPermit {
    budget: Arc<MemoryBudget>,
    permit: Arc<SemaphorePermit<'static>>,
}

impl WorkPermit {
    /// Waits for a permit. Errors: the budget reclaimed the call's account meanwhile.
    pub(super) async fn wait(budget: &Arc<MemoryBudget>, call: &MemoryAccount) -> Result<WorkPermit, Status> {
        WorkPermit::among(&READ_PERMITS, budget, call).await
    }

    /// Like `wait`, for a scan.
    pub(super) async fn wait_for_scan(budget: &Arc<MemoryBudget>, call: &MemoryAccount) -> Result<WorkPermit, Status> {
        WorkPermit::among(&SCAN_PERMITS, budget, call).await
    }

    async fn among(
        semaphore: &'static Semaphore,
        budget: &Arc<MemoryBudget>,
        call: &MemoryAccount,
    ) -> Result<WorkPermit, Status> {
        let permit = unless_reclaimed(call, semaphore.acquire()).await?.map_err(|_| status::stopped())?;
        Ok(WorkPermit { budget: Arc::clone(budget), permit: Arc::new(permit) })
    }

    /// The memory for work on a value; `None` if the value is too long, or the budget is too small for two such values.
    pub(super) fn memory_for(&self, value: &[u8]) -> Option<usize> {
        let (budget_bytes, _) = self.budget.bytes();
        (value.len() <= VALUE_BYTES_MAX).then(|| memory_needed(value)).filter(|bytes| *bytes <= budget_bytes / 5 * 2)
    }

    /// True if the work of one call may take so much memory.
    pub(super) fn can_afford(&self, bytes: usize) -> bool {
        bytes <= self.budget.bytes().0 / 5 * 4
    }

    /// Like `memory_for`, but replaces a value that is too large by its length and hash.
    pub(super) fn memory_for_or_abridge(&self, value: &mut Bytes) -> usize {
        self.memory_for(value).unwrap_or_else(|| {
            *value = length_and_hash(&value).into();
            memory_needed(value)
        })
    }

    /// Memory that stays reserved until the result is dropped.
    pub(super) fn reserve(&self, bytes: usize) -> Result<MemoryAccount, Status> {
        let account = self.budget.open();
        account.pin(true).and_then(|()| account.take(bytes)).map_err(|_| status::no_memory())?;
        Ok(account)
    }

    /// Runs work that needs `bytes` of memory, and too much time for a thread that serves clients.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let guards = (self.reserve(bytes)?, Arc::clone(&self.permit));
        let task = tokio::task::spawn_blocking(move || {
            let _guards = guards;
            work()
        });
        task.await.map_err(|_| status::stopped())
    }

    /// Like `run`, for work that also waits. It ends when the caller leaves, and its memory is the caller's to reserve.
    pub(super) async fn run_waiting<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Status> {
        let (_caller, left) = oneshot::channel::<()>();
        let runtime = Handle::current();
        let unless_left = async move {
            tokio::select! {
                biased;
                _ = left => None,
                done = work => Some(done),
            }
        };
        self.run(0, move || runtime.block_on(unless_left)).await?.ok_or_else(status::stopped)
    }
}

pub(super) async fn unless_reclaimed<T>(memory: &MemoryAccount, wait: impl Future<Output = T>) -> Result<T, Status> {
    tokio::select! {
        () = poll_fn(|task| memory.poll_reclaimed(task)) => Err(status::no_memory()),
        done = wait => Ok(done),
    }
}

/// A body that is charged until it is sent, and that breaks off if the budget needs its memory. A task owns the text,
/// because nobody polls the body of a client that does not read.
pub(super) fn charged_body(text: String, memory: MemoryAccount) -> Result<Body, Status> {
    if text.len() <= CHUNK_BYTES {
        return Ok(text.into());
    }
    memory.take(text.capacity()).map_err(|_| status::no_memory())?;
    let (sender, mut chunks) = mpsc::channel(1);
    tokio::spawn(async move {
        for chunk in text.as_bytes().chunks(CHUNK_BYTES) {
            let Ok(Ok(Ok(slot))) = unless_reclaimed(&memory, timeout(READER_TIMEOUT, sender.reserve())).await else {
                return;
            };
            slot.send(Ok::<_, Infallible>(Bytes::copy_from_slice(chunk)));
        }
    });
    Ok(Body::from_stream(stream::poll_fn(move |task| chunks.poll_recv(task))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rpc_net::memory::Memory;

    #[tokio::test]
    async fn an_unread_answer_gives_its_memory_to_a_smaller_request() {
        let budget = Memory::of(400_000).requests;
        let body = charged_body("a".repeat(250_000), budget.open()).expect("there is room");
        let smaller = budget.open();
        smaller.take(100_000).expect("the answer is reclaimed");
        tokio::task::yield_now().await;
        assert_eq!(budget.bytes(), (300_000, 100_000));
        assert!(axum::body::to_bytes(body, usize::MAX).await.expect("an end").len() <= CHUNK_BYTES);
    }
}
