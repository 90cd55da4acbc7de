//! Code that was written against earlier releases must still compile.
//!
//! The files here use every public item of the commits ddf7f79, 4d65fba, 1f02078, 2633c80f, 64715c8b, a3db6e1a and
//! 529d956f. If one stops compiling, a change has broken that item. Run `generate` only to add a release.

#![allow(warnings, clippy::all, reason = "generated code that never runs")]

#[cfg(feature = "backup")]
#[rustfmt::skip]
mod archive;
#[rustfmt::skip]
mod cluster;
#[rustfmt::skip]
mod compaction;
#[rustfmt::skip]
mod history;
#[rustfmt::skip]
mod objects;
#[rustfmt::skip]
mod rpc;
#[rustfmt::skip]
mod rpc_embed;
#[rustfmt::skip]
mod rpc_measured;
#[rustfmt::skip]
mod rpc_testing;
#[rustfmt::skip]
mod sternpost;
#[rustfmt::skip]
mod sternpost_access;
#[rustfmt::skip]
mod sternpost_fs;
#[rustfmt::skip]
mod sternpost_log;
#[rustfmt::skip]
mod sternpost_server;
#[rustfmt::skip]
mod sternpost_typed;

// `generate` sees these modules only under the names `rpc::embed` and `rpc::testing`.
use ::sternpost::embed::{Server as Embedded, ServerBuilder as EmbeddedBuilder, StartError};
use ::sternpost::testing::{Server, ServerBuilder, ServerError};
