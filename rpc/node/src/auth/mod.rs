//! Authentication: the gate that every call passes, tokens and passwords. `storage::access` has users and roles.

mod gate;
mod jwt;
mod passwords;
mod root_password;
mod tokens;

pub(crate) use gate::{AccessGate, Credentials, caller};
pub(crate) use jwt::JwtKeys;
pub(crate) use passwords::Passwords;
pub(crate) use root_password::RootPassword;
pub(crate) use tokens::{TokenSettings, Tokens};
