//! The edge: sockets, connections, and the checks before a request reaches a service.
//!
//! A gRPC call passes these files:
//!
//! 1. `listen.rs` binds the sockets. `serve.rs` accepts a connection, waits for a slot (`connection_slots.rs`), and
//!    runs the TLS handshake (`tls/`).
//! 2. `connection.rs` serves the connection with hyper. Before the library `h2` reads the input, `http2/` repairs an
//!    invalid `:authority` and merges tiny frames. Its first page lists what it relies on.
//! 3. `call_budget.rs` admits the call, and `handlers.rs` runs it within the connection's task.
//! 4. `router.rs` refuses an unknown method, asks the `Admission`, and passes the call to its service.
//!    `message_size.rs` refuses a message that is too large before it is buffered.
//! 5. `meter.rs` counts the reply, and reports its outcome to the audit. `reply_budget.rs` counts its memory until it
//!    is sent, and `write_buffer.rs` sends all ready replies in one write.
//!
//! `gateway/` translates a JSON request into a gRPC call, which joins this path at step 4. The peer URLs use the same
//! sockets and connections, with routes of their own and without the memory budgets. `limits.rs` lists the limits of
//! connections.
//!
//! The edge decodes no gRPC message for a service: `rpc_wire` does that.

mod call_budget;
mod connection;
mod connection_memory;
mod connection_slots;
mod descriptors;
mod endpoint;
mod gateway;
mod grpc_message;
mod gzip;
mod handlers;
mod http2;
mod limits;
mod listen;
pub mod member_url;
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
#[cfg(any(test, fuzzing))]
pub use http2::fuzz_tests;
pub use limits::Limits;
pub use listen::{Listener, bind};
pub use origins::{WebSettings, authority, host_name};
pub use poll_cycle::PollCycle;
pub use resolver::{connect, is_unknown_host};
pub use router::{Admission, Grpc};
pub use router::{ConnectionBudgets, ServerRoutes};
pub use sender::{ClientAddress, ReachedAddress, origin_of};
pub use serve::{ServingEnds, SharedListener, serve, serve_shared};
pub use tls::{
    Allowed, CertificateExpiry, CertificateRole, ClientCertificates, ClientName, DialledStream, ExpiryStage,
    LoadedCertificates, Named, PeerTrust, SelfSigned, Tls, TlsSettings, Versions, WrongHost, suites,
};
pub use unauthenticated::{LoginCheck, Logins};
pub use unknown::Methods;
pub use when_woken::WhenWoken;
