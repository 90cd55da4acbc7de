//! `--rejoin`: members with the same flags bootstrap a cluster once, and replace themselves when a directory is lost.
//!
//! The table of members alone says who belongs to the cluster. A server without usable data searches for a *member
//! entry*: a row of that table with its peer URLs, along with the cluster id. These rules keep that safe:
//!
//! - A directory's member id is derived from a random number in that directory. So a new directory has a new id, and
//!   never votes in the name of a member whose earlier votes it does not remember.
//! - Only the member whose name sorts first bootstraps a cluster, and only if all listed servers report an empty
//!   directory. The cluster consists of those directories' ids, and a directory joins only one cluster. So two clusters
//!   never both have a quorum.
//! - The leader swaps a lost member for a learner in one change of the table, which needs a quorum of the old voters.
//! - A server gets a member entry only if it has the cluster's token, and the name of the member at its peer URLs.
//! - Old files are moved aside only when the table lists the new member that replaces theirs.
//!
//! The leader replaces one voter at a time: the next replacement waits until the previous learner is promoted, for 120
//! election timeouts at most. A server that is replaced repeatedly pauses longer each time, up to 5 minutes.

mod choice;
mod resize;
mod search;
mod vacancy;

pub use resize::Resize;
pub(super) use search::{find_member_entry, replace};
