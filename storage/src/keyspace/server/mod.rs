//! The calls that only a server makes: writes for a user, replies read within a budget, and membership of a cluster.
//!
//! | file | contains |
//! |---|---|
//! | `on_behalf.rs` | writes that are checked against a user's permissions |
//! | `listing.rs`, `long_listing.rs` | ranges whose values, or whose keys too, are read in chunks |
//! | `member.rs`, `member_checks.rs` | a keyspace on Raft's log; pinning its value files before Raft trims them |
//! | `change_hold.rs` | a pin that keeps changes from the sweep until a backup has read them |
//! | `features.rs`, `compaction_prelude.rs` | what keeps an earlier release from misreading a command |
//! | `replica.rs` | the writes of a replica, which come from an etcd |
//! | `key_sizes.rs` | the sizes for `top`, from a walk of the index in steps that the caller paces |

mod answer_size;
pub(crate) mod change_hold;
pub(crate) mod compaction_prelude;
mod features;
pub(crate) mod key_sizes;
pub(crate) mod listing;
pub(crate) mod long_listing;
pub(crate) mod member;
pub(crate) mod member_checks;
pub(crate) mod on_behalf;
mod replica;
mod server_handle;
pub(crate) mod space_use;
