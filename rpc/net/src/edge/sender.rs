//! The extensions of a request that tell who sent it, and to which address.

use std::net::SocketAddr;
use std::sync::Arc;

use http::Extensions;
use storage::access::Caller;

use super::tls::ClientName;
use crate::audit::CallOrigin;

/// The client's end of a TCP connection.
#[derive(Clone, Copy, Debug)]
pub struct ClientAddress(pub SocketAddr);

/// The server's end of a TCP connection.
#[derive(Clone, Debug)]
pub struct ReachedAddress {
    pub local: SocketAddr,
    /// The `:authority` or `Host` of the request. Behind a published port or a proxy, only that is of use to the
    /// client.
    pub dialled: String,
}

/// The name in a certificate that gives no rights, as at the gateway.
#[derive(Clone, Debug)]
pub(super) struct PresentedName(pub(super) ClientName);

/// The sender of a request. Its user is known once the admission has seen it.
pub fn origin_of(path: &'static str, extensions: &Extensions) -> CallOrigin {
    let user = match extensions.get() {
        Some(Caller::Named(name) | Caller::LoggedIn(name, _) | Caller::Signed(name, _)) => Some(Arc::clone(name)),
        _ => None,
    };
    let certificate = extensions.get::<ClientName>().or_else(|| extensions.get().map(|PresentedName(name)| name));
    let address = extensions.get().map(|ClientAddress(address)| *address);
    CallOrigin { path, address, user, common_name: certificate.map(|name| Arc::clone(&name.0)) }
}
