//! The commands that write, read, delete, watch, list, dump and load keys, on Sternpost or etcd.

mod bump;
mod cluster_prefixes;
pub(super) mod del;
pub(super) mod dump;
mod exceptions;
mod file;
#[cfg(any(test, fuzzing))]
pub mod fuzz_tests;
pub(super) mod get;
mod json;
mod live_keys;
pub(super) mod load;
pub(super) mod ls;
mod misplaced;
mod output;
mod pages;
mod past_keys;
mod program;
pub(super) mod put;
mod range;
mod spool;
mod table;
mod undo_hint;
pub(super) mod watch;

use clap::Args;
use clap::builder::TypedValueParser;

use crate::client::Connection;

#[derive(Args)]
#[command(args_override_self = true)]
struct KeyFlags {
    #[command(flatten)]
    connection: Connection,
}

/// The parser of a flag of etcdctl that is known only to say why it is not supported.
fn refused(why: &'static str) -> impl TypedValueParser<Value = String> {
    move |_: &str| Err::<String, &str>(why)
}
