//! Authentication: the gate that every call passes, tokens and passwords. `storage::access` has users and roles.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod gate;
mod jwt;
mod login_queues;
mod passwords;
mod root_password;
mod tokens;

pub use gate::{AccessGate, Credentials, caller};
pub use jwt::JwtKeys;
pub use passwords::Passwords;
pub use root_password::RootPassword;
pub use tokens::{TokenSettings, Tokens};
