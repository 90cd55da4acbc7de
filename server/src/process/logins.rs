//! Tells the edge which connections have a login.

use std::sync::Arc;

use axum::body::Body;
use http::Request;
use rpc_auth::{Credentials, Tokens};
use rpc_net::edge::{LoginCheck, Logins};
use storage::Keyspace;

/// The users of a keyspace, and their tokens.
#[derive(Clone, Debug)]
pub(super) struct UserLogins {
    pub(super) keyspace: Keyspace,
    pub(super) tokens: Arc<Tokens>,
}

impl Logins for UserLogins {
    fn check_of(&self, request: &Request<Body>) -> LoginCheck {
        let credentials = Credentials::sent_with(request);
        let UserLogins { keyspace, tokens } = self.clone();
        Box::new(move || {
            let access = keyspace.server().access();
            !access.is_enabled()
                || credentials.caller(&tokens, &access).and_then(|caller| access.check_named(&caller)).is_ok()
        })
    }
}
