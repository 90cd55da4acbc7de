//! The edge: sockets, connections, and the checks before a request reaches a service.

mod call_budget;
mod connection;
mod connection_memory;
mod connection_slots;
mod descriptors;
mod endpoint;
mod gateway;
mod gzip;
mod handlers;
mod http2;
mod limits;
mod listen;
mod message_size;
mod meter;
mod origins;
pub mod peer_urls;
mod poll_cycle;
mod reply_budget;
mod resolver;
mod router;
mod sender;
mod serve;
#[cfg(test)]
mod tests;
mod tls;
mod unauthenticated;
mod unix;
mod unknown;
mod when_woken;
mod write_buffer;

pub use descriptors::{connections_max, connections_max_embedded};
pub use endpoint::{Address, Endpoint, Serves};
pub use handlers::SameTask;
pub use http2::Http2Ban;
pub use limits::Limits;
pub use listen::{Listener, bind};
pub use origins::{WebSettings, authority, host_name};
pub use poll_cycle::Turn;
pub use resolver::connect;
pub use router::{Admission, Grpc};
pub use router::{ConnectionBudgets, Doors};
pub use sender::{ClientAddress, ReachedAddress, origin_of};
pub use serve::{ServingEnds, SharedListener, serve, serve_shared};
pub use tls::{
    Allowed, CertificateExpiry, CertificateRole, ClientCertificates, ClientName, DialledStream, ExpiryStage, HostCheck,
    LoadedCertificates, Named, PeerTrust, SelfSigned, Tls, TlsSettings, Versions, suites, with_public_point,
};
pub use unauthenticated::{LoginCheck, Logins};
pub use unknown::Methods;
pub use when_woken::WhenWoken;
