//! The API through a client that was written elsewhere.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test that panics has failed")]

mod audit;
mod batches;
mod connecting;
mod dashboards;
mod deletions;
mod gateway;
mod history;
mod kv;
mod large_history;
mod last_change;
mod leases;
mod lived_in;
mod locks;
mod metric_labels;
mod metrics;
mod operators;
mod pages;
mod reversal;
mod running_deletions;
mod top;
mod undo_early_end;
mod undo_judge;
mod undo_lived_in;
mod undo_safety;
mod undo_size;
mod undo_snapshot;
mod undo_withholding;
mod users;
mod watches;

use etcd_client::{Client, Error};
use kit::support::server::Server;

/// A server and a client of it.
async fn connected() -> (Server, Client) {
    let server = Server::start(&[]).await;
    let client = Client::connect([server.url()], None).await.expect("a connection");
    (server, client)
}

/// The code and the text of a refusal.
fn refused<T: std::fmt::Debug>(outcome: Result<T, Error>) -> (tonic::Code, String) {
    match outcome {
        Err(Error::GRpcStatus(status)) => (status.code(), status.message().to_string()),
        other => panic!("not refused: {other:?}"),
    }
}

fn as_refused(code: tonic::Code, text: &str) -> (tonic::Code, String) {
    (code, format!("etcdserver: {text}"))
}
