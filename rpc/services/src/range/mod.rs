//! Replies that may be too long for memory. They are read and sent in chunks.
//!
//! - `reply`: the reply of `Range` or `Txn`, which is one gRPC message however long it is.
//! - `stream`: the reply of `RangeStream`, which is many messages.
//! - `read_ahead`: reads the next chunk while the previous one is being sent.

mod read_ahead;
pub(crate) mod reply;
pub(crate) mod stream;
