//! The edge: sockets, connections, and the checks before a request reaches a service.

mod authority;
mod call_budget;
mod connection;
mod connection_memory;
mod connection_slots;
mod descriptors;
mod endpoint;
mod front;
mod gateway;
mod gzip;
mod handlers;
mod hpack;
mod limits;
mod listen;
mod message_size;
mod meter;
mod origins;
mod reply_budget;
mod serve;
mod strangers;
#[cfg(test)]
mod tests;
mod tls;
mod turn;
mod unix;
mod unknown;
mod write_buffer;

pub(crate) use descriptors::connections_max;
pub(crate) use endpoint::{Address, Endpoint, Serves};
pub(crate) use front::{Admission, ClientAddress, Grpc};
pub(crate) use front::{ConnectionBudgets, Doors};
pub(crate) use limits::Limits;
pub(crate) use listen::{Listener, ReachedAddress, bind};
pub(crate) use origins::{WebSettings, authority, host_name};
pub(crate) use serve::{PlacedListener, ServingEnds, serve, serve_placed};
pub(crate) use strangers::{LoginCheck, Logins};
pub(crate) use tls::{
    Allowed, ClientCertificates, ClientName, DialledStream, Named, SelfSigned, Tls, TlsSettings, Versions, suites,
};
pub(crate) use turn::Turn;
pub(crate) use unknown::Methods;
