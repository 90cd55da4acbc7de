//! `load`: puts a server that speaks the etcd v3 API under load and prints what it did and what that cost.

mod bench;
mod beside;
mod calls;
mod chunks;
mod cluster;
mod connection;
mod drive;
mod floor;
mod gaps;
mod keys;
mod listed;
mod pb;
mod process;
mod report;
mod samples;
mod watch;
mod worker;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Takes a tenth off the CPU time of a request.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Anything that ends a run early.
type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, Parser)]
#[command(name = "load", about = "Load for servers that speak the etcd v3 API")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// What the clients of a row need to know.
#[derive(Clone, Debug)]
struct Common {
    /// Where the server listens.
    endpoint: String,
    /// Requests in flight.
    clients: usize,
    /// Connections that the clients share.
    connections: usize,
    /// Keys there are to choose from.
    keys: u64,
    /// Bytes of a value.
    value_bytes: usize,
    /// Values are real pods of 10 kB instead of random bytes.
    pods: bool,
    /// Requests to make; for pages and streams, whole scans.
    count: u64,
    /// The first request's number: it decides which key it is about.
    first: u64,
    /// Requests a second, begun on time whatever the others take; 0 for as many as the clients make.
    rate: u64,
    /// Seconds between compactions, each to the revision seen at the one before; 0 for none.
    compact_every: u64,
    /// The client's side of mutual TLS.
    tls: Option<std::sync::Arc<rustls::ClientConfig>>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Serves what a bare tonic server answers to the same requests, without a store.
    Floor {
        /// Address and port.
        #[arg(long, default_value = "127.0.0.1:2379")]
        listen: std::net::SocketAddr,
    },
    /// The load of a large Kubernetes cluster for 30 minutes, on a schedule, with a verdict.
    Cluster(Box<cluster::Arguments>),
    /// Runs the same work against Sternpost and etcd in turn, and appends what was measured to a file.
    Bench(Box<bench::Arguments>),
    /// Times each call and command beside etcd, and writes the page of the results.
    Calls(Box<calls::Arguments>),
    /// Renders what was measured as a table.
    Table(bench::table::Arguments),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let runtime = match arguments.command {
        Command::Floor { .. } => tokio::runtime::Runtime::new(),
        // With one thread, requests that are due at the same time go out together, and no thread has to wake another.
        _ => tokio::runtime::Builder::new_current_thread().enable_all().build(),
    };
    let result = runtime.map_err(Failure::from).and_then(|runtime| runtime.block_on(run(arguments)));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("load: {failure}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.command {
        Command::Floor { listen } => floor::serve(listen).await,
        Command::Cluster(arguments) => cluster::run(&arguments).await,
        Command::Bench(arguments) => bench::run(&arguments).await,
        Command::Calls(arguments) => calls::run(&arguments).await,
        Command::Table(arguments) => bench::table::run(&arguments),
    }
}
