//! One life of a test server, from its start to its end. A thread with a runtime of its own stands in for the process.

use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use rpc_net::edge::{self, TlsSettings};
use rpc_net::memory::Memory;
use rpc_node::members::StartProgress;
use rpc_node::state::ServerState;
use storage::Environment;
use storage::fs::{FileSystem, SimFs};
use tokio::sync::oneshot;

use super::ServerError;
use super::unsynced_fs::UnsyncedFs;
use crate::flags::Settings;
use crate::server::client_tls::ClientTls;
use crate::server::lobby::Entrance;
use crate::server::serving::{ServingNode, WiredNode};
use crate::server::{READERS_MAX, opening};

/// Tests are built without optimisation, where deeply nested transactions need more than the default stack.
const STACK_BYTES: usize = 16 << 20;

/// How a server is to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    InOrder,
    Crash,
}

/// A server that was started. Dropping it is a crash, and waits for its threads.
#[derive(Debug)]
pub(super) struct ServerProcess {
    order: Option<oneshot::Sender<Ending>>,
    /// Closed when the server has let go of port and directory.
    ended: oneshot::Receiver<()>,
    thread: Option<JoinHandle<()>>,
}

/// The server's side.
struct ServerThread {
    settings: Settings,
    disk: Option<SimFs>,
    started: oneshot::Sender<Result<(), String>>,
    order: oneshot::Receiver<Ending>,
}

impl ServerProcess {
    /// Resolves when the server accepts calls.
    pub(super) async fn start(settings: Settings, disk: Option<SimFs>) -> Result<ServerProcess, ServerError> {
        let (started, start_outcome) = oneshot::channel();
        let (order, ordered) = oneshot::channel();
        let (alive, ended) = oneshot::channel();
        let server = ServerThread { settings, disk, started, order: ordered };
        let thread = thread::Builder::new().name("sternpost".to_owned()).stack_size(STACK_BYTES).spawn(move || {
            server.run();
            drop(alive);
        });
        let thread = thread.map_err(|error| ServerError::new(format_args!("cannot start a thread: {error}")))?;
        let process = ServerProcess { order: Some(order), ended, thread: Some(thread) };
        let outcome = start_outcome.await.map_err(|_| ServerError::new("its thread panicked"))?;
        outcome.map(|()| process).map_err(ServerError::new)
    }

    /// Resolves when port and directory are free. The server may have ended by itself before.
    pub(super) async fn end(mut self, ending: Ending) {
        self.give_order(ending);
        let _closed = (&mut self.ended).await;
    }

    fn give_order(&mut self, ending: Ending) {
        if let Some(order) = self.order.take() {
            // A server whose disk has failed is gone already.
            let _ = order.send(ending);
        }
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        self.give_order(Ending::Crash);
        if let Some(thread) = self.thread.take() {
            // A panic of the server was printed when it happened.
            drop(thread.join());
        }
    }
}

impl ServerThread {
    fn run(self) {
        let ServerThread { settings, disk, started, order } = self;
        // All tasks run within `block_on`. So no client hears anything between a crash and the end of the disk.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(READERS_MAX)
            .thread_stack_size(STACK_BYTES)
            .build();
        let runtime = match runtime {
            Ok(runtime) => runtime,
            Err(error) => return drop(started.send(Err(format!("cannot start a runtime: {error}")))),
        };
        let mut serving = match runtime.block_on(start(&settings, disk.clone())) {
            Ok(serving) => serving,
            Err(why) => return drop(started.send(Err(why))),
        };
        drop(started.send(Ok(())));

        let ending = runtime.block_on(serve(&mut serving, order));
        if let Some(disk) = disk.filter(|_| ending == Ending::Crash) {
            disk.freeze();
        }
        drop(runtime);
        // Ends the keyspace's threads and frees the directory. After a crash or a failed disk, an error is expected.
        drop(ManuallyDrop::into_inner(serving.node).keyspace().close());
    }
}

/// The start of the program, without signals, supervisor and lobby. The error is one line.
async fn start(settings: &Settings, disk: Option<SimFs>) -> Result<ServingNode, String> {
    let fs: Arc<dyn FileSystem> = match disk {
        Some(disk) => Arc::new(disk),
        None => Arc::new(UnsyncedFs),
    };
    let environment = Environment { fs, ..Environment::system() };
    settings.tls.as_ref().map(TlsSettings::check).transpose()?;
    let listeners = edge::bind(&settings.listen).await?;
    let state = Arc::new(ServerState::new(Memory::beside(&settings.storage), settings.timing));
    let opened = opening::open(settings, environment, &state, &StartProgress::default(), None).await;
    let node = opened.map_err(|error| format!("cannot open {}: {error}", settings.data_dir.display()))?;
    let tls = ClientTls::new(settings.tls.clone()).load()?;
    let entrance = Entrance::new(listeners, settings, &state);
    Ok(WiredNode::new(node, settings, &state).serve(settings, &state, entrance, tls, None))
}

/// Serves until it is told to end, or until the keyspace fails.
async fn serve(serving: &mut ServingNode, order: oneshot::Receiver<Ending>) -> Ending {
    let keyspace = serving.node.keyspace().clone();
    tokio::select! {
        biased;
        order = order => {
            let ending = order.unwrap_or(Ending::Crash);
            if ending == Ending::InOrder {
                serving.drain_and_close().await;
            }
            ending
        }
        error = keyspace.failed() => {
            serving.end_after_failure(&error).await;
            Ending::InOrder
        }
    }
}
