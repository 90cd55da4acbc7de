//! Authentication: who is calling, and whether that caller may use the method.
//!
//! - `authenticator`: every call passes it before its service. It has one rule per method, and refuses a method without
//!   one.
//! - `tokens` and `jwt`: issue a token at a login, and find the caller of a token.
//! - `passwords`: hashes and checks passwords with bcrypt. `login_queues` keeps one client's logins from delaying the
//!   others.
//! - `root_password`: the password that the user `root` of a new store gets.
//!
//! Users, roles and permissions for keys (RBAC) are stored data, and so belong to `storage::access`.
//!
//! This crate is internal, and promises no stable API.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod authenticator;
mod jwt;
mod login_queues;
mod passwords;
mod root_password;
mod tokens;

pub use authenticator::{Authenticator, Credentials, caller};
pub use jwt::JwtKeys;
pub use passwords::Passwords;
pub use root_password::RootPassword;
pub use tokens::{TokenSettings, Tokens};
