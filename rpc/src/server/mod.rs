//! The life of the server: settings, runtime, bind, open, serve, wait, drain with a deadline.

use std::mem::ManuallyDrop;
use std::process::ExitCode;
use std::sync::{Arc, Once};
use std::time::Duration;

use cluster::Departure;
use compaction::Progress;
use storage::MemberDirectory;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{error, info, warn};

use crate::commands;
use crate::edge::{self, Doors, Grpc, Listener, Tls, TlsSettings};
use crate::flags::{self, Settings};
use crate::members::{Node, StartError};
use crate::memory::Memory;
use crate::metrics::Metrics;
use crate::pages;
use crate::server::signals::{Signal, Signals};
use crate::server::wiring::Api;
use crate::threads::on_own_thread;
use crate::upkeep::{report, retention, rewrite, scrub};

mod announce;
mod json_lines;
mod line_queue;
pub(crate) mod logging;
mod logins;
mod opening;
mod ready;
mod signals;
mod wiring;

/// How long a start may take before the log says that it is under way.
const QUIET_START: Duration = Duration::from_secs(1);
/// How long requests may take to finish after a stop signal.
const DRAIN: Duration = Duration::from_secs(3);
/// The deadline of an orderly stop. Changes not flushed by then are safe in the log.
const STOP: Duration = Duration::from_millis(4_500);
/// How long clients may take to hear that the keyspace failed.
const DRAIN_AFTER_FAILURE: Duration = Duration::from_millis(500);

/// Concurrent reads; further ones wait. Each may hold a page of a list, and each thread retains some memory: with tokio's default, 64
/// clients that list 500 keys now and then made 310 MiB resident.
const READERS_MAX: usize = 16;

/// The permit for the thread that closes the keyspace.
static CLOSING: Semaphore = Semaphore::const_new(1);

/// Runs a command or the server and gives the exit code of the process.
pub(crate) fn run() -> ExitCode {
    end_at_a_panic();
    let settings = match flags::arguments().map(commands::help_as_flag) {
        Ok(arguments) => match commands::run(&arguments) {
            Some(code) => return code,
            None => flags::from_process(&arguments),
        },
        Err(stop) => Err(stop),
    };
    let code = match settings {
        Ok(settings) => serve_until_the_end(settings),
        Err(stop) => stop.report_to(logging::say),
    };
    logging::finish();
    code
}

fn serve_until_the_end(settings: Settings) -> ExitCode {
    if let Err(why) = logging::start(&settings.logging) {
        return refuse(why);
    }
    let threads = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("rpc")
        .max_blocking_threads(READERS_MAX)
        .build();
    let runtime = match threads {
        Ok(runtime) => runtime,
        Err(error) => return refuse(format_args!("cannot start threads: {error}")),
    };
    let code = runtime.block_on(start(settings));
    // Not dropped: that would wait for calls that a broken disk never answers.
    runtime.shutdown_background();
    code
}

/// Ends the process with one line at any panic. A panic means a bug or a damaged database file, and kills a thread that the server needs.
/// Acknowledged changes are safe in the log.
fn end_at_a_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let what = panic.to_string().replace('\n', " ");
        logging::say(&format!("sternpost: ended by a fault, or by damage to the database file: {what}"));
        logging::finish();
        std::process::exit(1);
    }));
}

/// Says in one line on stderr why the server does not start.
fn refuse(why: impl std::fmt::Display) -> ExitCode {
    logging::say_and_log(&format!("sternpost: {}", why.to_string().replace('\n', " ")));
    ExitCode::FAILURE
}

/// Everything before the first request. Addresses come first, so that a second server started by mistake touches no
/// data; the log stays silent until the start has succeeded or turns out slow, so that a refusal is one line.
async fn start(mut settings: Settings) -> ExitCode {
    let mut signals = match Signals::install() {
        Ok(signals) => signals,
        Err(error) => return refuse(format_args!("cannot handle signals: {error}")),
    };
    if let Some(Err(why)) = settings.tls.as_ref().map(TlsSettings::check) {
        return refuse(why);
    }
    let listeners = match edge::bind(&settings.listen).await {
        Ok(listeners) => listeners,
        Err(why) => return refuse(why),
    };
    settings.advertise_client_urls = announce::client_urls(&settings, listeners.iter().map(Listener::endpoint));
    // The open reports a directory that cannot be read.
    settings.learn_directory(MemberDirectory::exists(&settings.data_dir, &commands::environment()).unwrap_or_default());
    let announced = Once::new();
    let announce_if_slow = async {
        tokio::time::sleep(QUIET_START).await;
        announced.call_once(|| announce::starting(&settings));
        info!(path = %settings.data_dir.display(), "opening the data directory; clients wait");
        std::future::pending().await
    };
    let metrics = Arc::new(Metrics::with_timing(Memory::beside(&settings.storage), settings.timing));
    let opened = tokio::select! {
        never = announce_if_slow => never,
        opened = async {
            announce::older_formats(&settings, &announced).await;
            opening::open(&settings, &metrics).await
        } => opened,
        // Interrupting the open is as safe as a crash, so the exit does not wait for it.
        signal = signals.next() => return signal.exit_code(),
    };
    let node = match opened {
        Ok(node) => node,
        Err(StartError::Departed(Departure::Behind)) => return refuse(opening::start_again_behind()),
        Err(why) => return refuse(format_args!("cannot open {}: {why}", settings.data_dir.display())),
    };
    // A self-signed certificate is kept in the data directory, which is locked from here on.
    let tls = match settings.tls.clone().map(Tls::load).transpose() {
        Ok(tls) => tls.map(Arc::new),
        Err(why) => return refuse(why),
    };
    announced.call_once(|| announce::starting(&settings));
    announce::opened(&settings.data_dir, node.keyspace());
    serve(settings, listeners, tls, node, metrics, signals).await
}

/// Serves until a signal or a final error, then ends.
async fn serve(
    settings: Settings,
    listeners: Vec<Listener>,
    tls: Option<Arc<Tls>>,
    node: Node,
    metrics: Arc<Metrics>,
    mut signals: Signals,
) -> ExitCode {
    let (stop, stopped) = watch::channel(false);
    let keyspace = node.keyspace().clone();
    metrics.state_log.look(&keyspace, wiring::quota_bytes(&settings));
    tokio::spawn(report::run(keyspace.clone(), wiring::quota_bytes(&settings), Arc::clone(&metrics), stopped.clone()));
    let api = wiring::api(&node, &settings, &metrics, stopped.clone());
    let (progress, retained) = watch::channel(Progress::default());
    let subject = wiring::subject(&node, &settings, &metrics, retained);
    let grpc = Grpc {
        routes: api.grpc.clone(),
        gate: api.gate.clone(),
        logins: api.logins.clone(),
        methods: api.methods,
        message_bytes_max: settings.limits.message_bytes_max,
        calls: Arc::clone(&metrics.calls),
        memory: Arc::clone(&metrics.memory.requests),
    };
    let ui = crate::ui::routes(grpc.clone(), settings.ui.clone());
    let doors =
        Doors::new(grpc, pages::routes(Arc::clone(&subject)), pages::probes(subject), settings.web.clone()).with_ui(ui);
    tokio::spawn(retention::run(keyspace.clone(), settings.retention, progress, stopped.clone()));
    if let Some(interval) = settings.shrink_interval {
        let segment_bytes = settings.storage.segment_bytes;
        let metrics = Arc::clone(&metrics);
        tokio::spawn(rewrite::run(keyspace.clone(), interval, segment_bytes, metrics, stopped.clone()));
    }
    if let Some(interval) = settings.scrub_interval {
        tokio::spawn(scrub::run(keyspace.clone(), interval, metrics, stopped.clone()));
    }
    let endpoints: Vec<_> = listeners.iter().map(Listener::endpoint).cloned().collect();
    let server = tokio::spawn(edge::serve(listeners, doors, tls, settings.limits, stopped));
    endpoints.iter().for_each(announce::listening);
    if let Err(error) = ready::tell("READY=1") {
        warn!(%error, "cannot tell the supervisor that the server is ready");
    }
    let mut ending = Ending { node: ManuallyDrop::new(node.clone()), api, stop, server };
    tokio::select! {
        // A departure fails the keyspace too, and has the better words.
        biased;
        departure = node.departed() => ending.after_departure(departure).await,
        signal = signals.next() => ending.in_order(signal, &mut signals).await,
        error = keyspace.failed() => ending.after_failure(&error).await,
    }
}

/// The shutdown, in this order: requests, the keyspace, the process.
struct Ending {
    /// Never dropped: a destructor that waits for the disk must not delay the exit.
    node: ManuallyDrop<Node>,
    api: Api,
    stop: watch::Sender<bool>,
    server: tokio::task::JoinHandle<()>,
}

impl Ending {
    /// Finishes open requests, flushes, and returns 0; a second signal returns at once.
    async fn in_order(&mut self, signal: Signal, signals: &mut Signals) -> ExitCode {
        info!(%signal, "stopping");
        // A supervisor that misses this message still waits for the exit.
        let _ = ready::tell("STOPPING=1");
        let keyspace = self.node.keyspace().clone();
        tokio::select! {
            code = self.drain_and_close() => code,
            signal = signals.next() => {
                warn!(%signal, "stopping at once");
                signal.exit_code()
            }
            error = keyspace.failed() => self.after_failure(&error).await,
        }
    }

    async fn drain_and_close(&mut self) -> ExitCode {
        let end = Instant::now() + STOP;
        self.node.step_down().await;
        self.refuse_new_work().await;
        if timeout(DRAIN, &mut self.server).await.is_err() {
            warn!(after = ?DRAIN, "requests cut off");
            self.server.abort();
        }
        let keyspace = self.node.keyspace().clone();
        // Abandoned reads may still hold all blocking threads of the runtime.
        match timeout_at(end, on_own_thread(&CLOSING, move || keyspace.close())).await {
            Ok(Ok(Ok(()))) => info!("stopped"),
            Ok(Ok(Err(error))) => {
                error!(%error, "the keyspace could not be closed in order");
                return ExitCode::FAILURE;
            }
            Ok(Err(error)) => {
                error!(%error, "the keyspace could not be closed in order");
                return ExitCode::FAILURE;
            }
            Err(_) => warn!("stopped without a complete flush; the next start replays the log"),
        }
        ExitCode::SUCCESS
    }

    /// Tells clients and ends with 1. The keyspace is left as it is: nothing more must be written to a disk that failed.
    async fn after_failure(&mut self, error: &storage::Error) -> ExitCode {
        error!(%error, "the keyspace failed; the server ends");
        self.hang_up().await;
        ExitCode::FAILURE
    }

    /// A removed member ends with 0, so that its supervisor does not start it again.
    async fn after_departure(&mut self, departure: Departure) -> ExitCode {
        self.hang_up().await;
        match departure {
            Departure::Behind => refuse(opening::start_again_behind()),
            Departure::Removed => {
                warn!("{departure}");
                ExitCode::SUCCESS
            }
            _ => refuse(departure),
        }
    }

    async fn hang_up(&mut self) {
        self.refuse_new_work().await;
        if !self.server.is_finished() && timeout(DRAIN_AFTER_FAILURE, &mut self.server).await.is_err() {
            self.server.abort();
        }
    }

    /// Health checks fail first, so that no client is sent here while connections end.
    async fn refuse_new_work(&mut self) {
        self.api.health.set_serving(false);
        self.stop.send_replace(true);
    }
}
