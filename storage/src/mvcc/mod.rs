//! Multi-version concurrency control: how commands make versions of keys, and how reads choose among them.
//!
//! `apply` is the state machine, and `read` finds the version of a key at a revision. Neither has a thread of its own:
//! `engine` and `keyspace` call them.

pub(crate) mod apply;
pub(crate) mod read;
