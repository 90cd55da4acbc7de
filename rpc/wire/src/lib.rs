//! The API as bytes: messages, their encoding, and their conversion to keyspace requests.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

pub mod advice;
pub mod bench;
pub mod buffers;
pub mod codec;
pub mod convert;
pub mod json;
pub mod message_stream;
pub mod pb;
pub mod raw_reply;
pub mod status;

/// The version of the etcd API that is spoken.
pub const API_VERSION: &str = "3.7.5";
/// The version of the storage format that clients are told, as etcd 3.7 names its own.
pub const STORAGE_VERSION: &str = "3.7.0";
/// The header that marks a transaction as part of an undo. It has the revision that the undo goes back to.
pub const UNDO_HEADER: &str = "sternpost-undo-to";
/// The services and the methods of each, for refusing unknown calls.
pub const METHODS: &[(&str, &[&str])] = include!(concat!(env!("OUT_DIR"), "/methods.rs"));
/// The .proto files as an encoded `FileDescriptorSet`, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// A method, as labels name it.
#[derive(Clone, Copy, Debug)]
pub struct CallName {
    pub path: &'static str,
    pub service: &'static str,
    pub method: &'static str,
    pub kind: &'static str,
}

/// Every call of the API.
pub const CALLS: &[CallName] = include!(concat!(env!("OUT_DIR"), "/calls.rs"));
