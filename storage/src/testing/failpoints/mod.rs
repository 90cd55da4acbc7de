//! For tests, with the feature `failpoints`: points at which a keyspace can be made to fail, and small limits.
//!
//! All of it belongs to a [`Scope`]. A thread enters one; the threads of a keyspace are in the scope of the thread that
//! opened it. So many keyspaces can be tested at once, each with failures of its own, and code outside of a scope
//! behaves as without the feature.

mod points;
mod scope;

pub use points::Point;
pub use scope::{Action, Entered, Scope};
pub(crate) use scope::{inherit, is_small, pass};
