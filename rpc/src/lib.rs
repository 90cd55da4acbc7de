//! Re-exports the crate `server`, for programs that were written against the name `rpc`.
//!
//! No product code uses this crate. The etcd API is in the crates beside it; a call's handler is in `rpc/services`.

#[doc(hidden)]
pub use rpc_wire::bench as measured;
pub use server::{embed, name_commit, run, testing};
