//! One life of an embedded server or a test server, from its start to its end. A thread with a runtime of its own stands in for the process.

use std::fmt::Display;
use std::mem::ManuallyDrop;
use std::sync::{Arc, Once};
use std::thread::{self, JoinHandle};

use rpc_members::StartError as OpeningError;
use rpc_members::StartProgress;
use rpc_net::edge::{self, Listener, LoadedCertificates, TlsSettings};
use rpc_net::memory::Memory;
use rpc_state::state::ServerState;
use storage::fs::{FileSystem, SimFs};
use storage::{Environment, Keyspace, MemberDirectory};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use super::StartError;
use super::cancelled::{self, StartingThread};
use super::panic_watch::PanicWatch;
use crate::flags::Settings;
use crate::process::client_tls::ClientTls;
use crate::process::last_copy::{KeyspaceEnd, end_of_keyspace};
use crate::process::serving::{ServingNode, WiredNode};
use crate::process::startup_server::ClientSockets;
use crate::process::{READERS_MAX, announce, opening};

/// Without optimisation, deeply nested transactions need more than the default stack.
const STACK_BYTES: usize = 16 << 20;

/// How a server is to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    InOrder,
    Crash,
}

/// What a server runs on.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) fs: Arc<dyn FileSystem>,
    /// `fs`, if a crash is to cut its power.
    pub(crate) simulated_disk: Option<SimFs>,
    /// How the server ends when it is dropped.
    pub(crate) at_drop: Ending,
}

/// A server that accepts calls.
#[derive(Debug)]
pub(crate) struct Started {
    pub(super) endpoint: String,
    pub(crate) keyspace: Keyspace,
}

/// A server that was started. Dropping it ends it, and waits for its threads.
#[derive(Debug)]
pub(crate) struct ServerProcess {
    order: Option<oneshot::Sender<Ending>>,
    /// Resolves when the server has let go of port and directory.
    ended: oneshot::Receiver<Result<(), storage::Error>>,
    thread: Option<JoinHandle<()>>,
}

/// The server's side.
struct ServerThread {
    settings: Settings,
    host: Host,
    started: oneshot::Sender<Result<Started, StartError>>,
    order: oneshot::Receiver<Ending>,
}

impl ServerProcess {
    /// Resolves when the server accepts calls.
    pub(crate) async fn start(settings: Settings, host: Host) -> Result<(ServerProcess, Started), StartError> {
        let (started, start_outcome) = oneshot::channel();
        let (order, ordered) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let data_dir = settings.data_dir.clone();
        let earlier = cancelled::ends_of(&data_dir);
        let server = ServerThread { settings, host, started, order: ordered };
        let (own_end, is_running) = cancelled::ThreadEnd::new();
        let thread = thread::Builder::new().name("sternpost".to_owned()).stack_size(STACK_BYTES).spawn(move || {
            let _is_running = is_running;
            earlier.iter().for_each(cancelled::ThreadEnd::wait);
            drop(end.send(server.run()));
        });
        let thread = thread.map_err(|error| StartError::Thread(format!("cannot start a thread: {error}")))?;

        let starting = StartingThread::new(data_dir, own_end);
        let outcome = start_outcome.await;
        starting.has_answered();

        let process = ServerProcess { order: Some(order), ended, thread: Some(thread) };
        outcome.map_err(|_| StartError::Thread("its thread panicked".to_owned()))?.map(|started| (process, started))
    }

    /// Resolves when port and directory are free. The server may have ended by itself before.
    pub(crate) async fn end(mut self, ending: Ending) -> Result<(), storage::Error> {
        if let Some(order) = self.order.take() {
            // A server whose disk has failed is gone already.
            let _ = order.send(ending);
        }
        (&mut self.ended).await.unwrap_or(Err(storage::Error::Stopped))
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        drop(self.order.take());
        if let Some(thread) = self.thread.take() {
            // A panic of the server was printed when it happened.
            drop(thread.join());
        }
    }
}

impl ServerThread {
    /// Returns the error that has ended the keyspace, if any.
    fn run(self) -> Result<(), storage::Error> {
        let ServerThread { settings, host, mut started, order } = self;
        let panics = PanicWatch::default();
        let runtime = host.runtime(&panics);
        let unless_cancelled = async {
            tokio::select! {
                biased;
                () = started.closed() => Err(StartError::Thread("the start was cancelled".to_owned())),
                begun = start(settings, &host) => begun,
            }
        };
        let begun = runtime.and_then(|runtime| Ok((runtime.block_on(unless_cancelled)?, runtime)));
        let ((mut serving, endpoint), runtime) = match begun {
            Ok(begun) => begun,
            Err(error) => {
                drop(started.send(Err(error)));
                return Ok(());
            }
        };
        drop(started.send(Ok(Started { endpoint, keyspace: serving.node.keyspace().clone() })));

        let ending = runtime.block_on(serve(&mut serving, order, host.at_drop, &panics));
        if let Some(disk) = host.simulated_disk.filter(|_| ending == Ending::Crash) {
            disk.freeze();
        }
        drop(runtime);
        // Ends the keyspace's threads and frees the directory.
        ManuallyDrop::into_inner(serving.node).keyspace().close()
    }
}

impl Host {
    fn runtime(&self, panics: &PanicWatch) -> Result<Runtime, StartError> {
        let mut builder = match self.at_drop {
            // All tasks run within `block_on`. So no client hears anything between a crash and the end of the disk.
            Ending::Crash => Builder::new_current_thread(),
            Ending::InOrder => {
                let mut builder = Builder::new_multi_thread();
                let panics = panics.clone();
                builder.on_thread_start(move || panics.cover_this_thread());
                builder
            }
        };
        builder.enable_all().thread_name("sternpost").max_blocking_threads(READERS_MAX).thread_stack_size(STACK_BYTES);
        builder.build().map_err(|error| StartError::Thread(format!("cannot start a runtime: {error}")))
    }
}

/// The start of the program, without signals, supervisor and startup server. Also returns the first URL that it listens
/// on.
async fn start(mut settings: Settings, host: &Host) -> Result<(ServingNode, String), StartError> {
    settings.tls.as_ref().map(TlsSettings::check).transpose().map_err(StartError::Settings)?;
    let listeners = edge::bind(&settings.listen).await.map_err(StartError::Listen)?;
    let endpoint = listeners.first().expect("the flags require a client URL").endpoint().to_string();
    settings.advertise_client_urls = announce::client_urls(&settings, listeners.iter().map(Listener::endpoint));

    let cannot_open =
        |why: &dyn Display| StartError::DataDir(format!("cannot open {}: {why}", settings.data_dir.display()));
    let environment = Environment { fs: Arc::clone(&host.fs), ..Environment::system() };
    // The settings say `--replicated=false`, which would convert the directory unasked.
    if MemberDirectory::exists(&settings.data_dir, &environment).map_err(|error| cannot_open(&error))? {
        return Err(cannot_open(&"it belongs to a member of a cluster, and an embedded server is a single node"));
    }

    let announced = Once::new();
    announce::before_upgrade(&settings, &announced).await;
    let state = Arc::new(ServerState::new(Memory::beside(&settings.storage), settings.timing));
    state.metrics.calls.audit.open(settings.audit.as_ref()).map_err(StartError::Settings)?;
    let opened = opening::open(&settings, environment, &state, &StartProgress::default(), None).await;
    let node = opened.map_err(|error| match error {
        OpeningError::Storage(storage::Error::Locked { .. }) => StartError::Locked(cannot_open(&error).to_string()),
        _ => cannot_open(&error),
    })?;
    let arrival = node.arrive(settings.advertise_client_urls.clone());
    opening::check_backup_around(arrival, &node, &settings, &state).await.map_err(|error| cannot_open(&error))?;

    tokio::spawn(LoadedCertificates::log_expiries(Arc::downgrade(&state.metrics.certificates)));
    let tls = ClientTls::new(settings.tls.clone(), &state.metrics.certificates);
    let tls = tls.load().map_err(StartError::Settings)?;
    announced.call_once(|| announce::starting(&settings));
    announce::opened(&settings, node.keyspace());
    listeners.iter().map(Listener::endpoint).for_each(announce::listening);
    announce::ready();

    let sockets = ClientSockets::new(listeners, &settings, &state);
    Ok((WiredNode::new(node, &settings, &state).serve(&settings, &state, sockets, tls, None), endpoint))
}

/// Serves until it is told to end, or until the keyspace fails. A panic fails the keyspace.
async fn serve(
    serving: &mut ServingNode,
    order: oneshot::Receiver<Ending>,
    at_drop: Ending,
    panics: &PanicWatch,
) -> Ending {
    let keyspace = serving.node.keyspace().clone();
    let node = rpc_members::Node::clone(&serving.node);
    let state = Arc::clone(&serving.state);
    let until_the_end = async {
        tokio::select! {
            biased;
            order = order => {
                let ending = order.unwrap_or(at_drop);
                if ending == Ending::InOrder {
                    // In place of an exit code, the caller gets the error of `close`.
                    let _ = serving.drain_and_close().await;
                }
                Ok(ending)
            }
            end = end_of_keyspace(&node, &state.errors) => {
                let (KeyspaceEnd::Failed(error) | KeyspaceEnd::DirectoryBack(error)) = end;
                Err(error)
            }
        }
    };

    let outcome = tokio::select! {
        biased;
        () = panics.panicked() => Err(keyspace.maintenance().fail_after_panic()),
        outcome = until_the_end => outcome,
    };
    if let Err(error) = &outcome {
        let _ = serving.end_after_failure(error).await;
    }
    outcome.unwrap_or(Ending::InOrder)
}
