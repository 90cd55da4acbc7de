//! gRPC, the gateway and websockets with clients that are odd, silent or never read.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test that panics has failed")]

mod authority;
mod open_calls;
mod reset_streams;
mod sockets;
mod strangers;
mod tiny_messages;
mod unread;
mod websockets;

use kit::support::client::unary;
use kit::support::server::Server;
use kit::wire::{PutRequest, PutResponse};
use tonic::transport::Channel;

/// A server that may use 1 GiB of memory.
async fn capped() -> Server {
    let mut server = Server::prepare(&[]);
    server.limit(Some("ulimit -d 1048576".to_owned()));
    server.start_again().await;
    server
}

/// Puts the key `other`.
async fn others_are_served(channel: &Channel) {
    let put = PutRequest { key: "other".into(), ..Default::default() };
    let _: PutResponse = unary(channel, "/etcdserverpb.KV/Put", put).await.expect("others are served");
}
