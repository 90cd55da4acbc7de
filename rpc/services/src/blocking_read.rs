//! Runs reads on blocking threads. A read stops when its caller is gone or its memory is refused.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use rpc_net::memory::{MemoryAccount, MemoryBudget};
use rpc_state::errors::RequestErrors;
use rpc_state::state::ServerState;
use rpc_wire::status;
use storage::{Error, ReadPermit};
use tokio::sync::oneshot;
use tonic::Status;

/// Why a read has no result.
#[derive(Debug)]
pub(super) enum ReadError {
    Keyspace(Error),
    NoMemory,
    /// The service refuses the read, with this answer.
    Refused(Status),
}

impl ReadError {
    fn report(self, errors: &RequestErrors) -> Status {
        match self {
            ReadError::NoMemory => status::no_memory(),
            ReadError::Keyspace(Error::ReadRefused { .. }) => status::no_memory(),
            ReadError::Keyspace(error) => errors.report(&error),
            ReadError::Refused(refusal) => refusal,
        }
    }
}

impl From<Error> for ReadError {
    fn from(error: Error) -> ReadError {
        ReadError::Keyspace(error)
    }
}

impl From<Status> for ReadError {
    fn from(refusal: Status) -> ReadError {
        ReadError::Refused(refusal)
    }
}

/// The future of a running read. Dropping it stops the read at its next step.
pub(super) struct BlockingRead<T> {
    outcome: oneshot::Receiver<Result<T, Status>>,
    _awaited: Arc<()>,
}

/// Lets a read go on while its `BlockingRead` exists and its account may take more memory.
pub(super) struct BlockingReadPermit {
    awaited: Weak<()>,
    memory: Arc<MemoryAccount>,
    /// True if all of the read's memory was reserved in advance.
    is_reserved: bool,
}

impl<T: Send + 'static> BlockingRead<T> {
    /// Starts a read on the next free blocking thread, unless the read is cancelled by then.
    pub(super) fn begin(
        budget: &Arc<MemoryBudget>,
        state: Arc<ServerState>,
        read: impl FnOnce(&BlockingReadPermit) -> Result<T, ReadError> + Send + 'static,
    ) -> BlockingRead<T> {
        BlockingRead::start(Arc::new(budget.open()), false, state, read)
    }

    /// Like `begin`, with all memory already reserved in `memory`.
    pub(super) fn within(
        memory: Arc<MemoryAccount>,
        state: Arc<ServerState>,
        read: impl FnOnce(&BlockingReadPermit) -> Result<T, ReadError> + Send + 'static,
    ) -> BlockingRead<T> {
        BlockingRead::start(memory, true, state, read)
    }

    fn start(
        memory: Arc<MemoryAccount>,
        is_reserved: bool,
        state: Arc<ServerState>,
        read: impl FnOnce(&BlockingReadPermit) -> Result<T, ReadError> + Send + 'static,
    ) -> BlockingRead<T> {
        let awaited = Arc::new(());
        let permit = BlockingReadPermit { awaited: Arc::downgrade(&awaited), memory, is_reserved };

        let (sender, outcome) = oneshot::channel();
        // With the box, tokio's task is compiled once, and not for each kind of read.
        let job: Box<dyn FnOnce() + Send> = Box::new(move || {
            let outcome = permit.go_on(0).map_err(ReadError::from).and_then(|()| read(&permit));
            let outcome = outcome.map_err(|error| error.report(&state.errors));
            // The read's memory is free before its caller goes on.
            drop(permit);
            drop(sender.send(outcome));
        });
        drop(tokio::task::spawn_blocking(job));
        BlockingRead { outcome, _awaited: awaited }
    }
}

impl<T> Future for BlockingRead<T> {
    type Output = Result<T, Status>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        // No outcome arrives only if the read panicked or the runtime is shutting down.
        Pin::new(&mut self.outcome).poll(context).map(|outcome| outcome.unwrap_or_else(|_| Err(status::stopped())))
    }
}

impl BlockingReadPermit {
    /// The read's account, for results that outlive the read.
    pub(super) fn memory(&self) -> &Arc<MemoryAccount> {
        &self.memory
    }
}

impl ReadPermit for BlockingReadPermit {
    /// A read may take no more once its caller is gone, or its memory is refused.
    fn go_on(&self, bytes: usize) -> Result<(), Error> {
        let has_memory = || {
            if bytes == 0 || self.is_reserved { !self.memory.must_release() } else { self.memory.take(bytes).is_ok() }
        };
        if self.awaited.strong_count() > 0 && has_memory() {
            return Ok(());
        }

        Err(Error::ReadRefused { bytes })
    }
}
