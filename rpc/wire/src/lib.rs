//! The API as bytes: messages, their encoding, and their conversion to keyspace requests.

#[doc(hidden)]
pub mod bench;
pub(crate) mod buffers;
pub(crate) mod codec;
pub(crate) mod convert;
pub(crate) mod json;
pub(crate) mod message_stream;
pub(crate) mod notice;
pub(crate) mod pb;
pub(crate) mod raw_reply;
pub(crate) mod status;

/// The version of the etcd API that is spoken.
pub(crate) const API_VERSION: &str = "3.7.3";
/// The version of the storage format that clients are told, as etcd 3.7 names its own.
pub(crate) const STORAGE_VERSION: &str = "3.7.0";
/// The header that marks a transaction as part of an undo. It has the revision that the undo goes back to.
pub(crate) const UNDO_HEADER: &str = "sternpost-undo-to";
/// The services and the methods of each, for refusing unknown calls.
pub(crate) const METHODS: &[(&str, &[&str])] = include!(concat!(env!("OUT_DIR"), "/methods.rs"));
