//! Versions that stay stored after their compaction: the policy that keeps them, and the view that reads them.

pub(crate) mod dropped_keys;
mod history_policy;
pub(crate) mod history_view;
mod stored_changes;
mod times;
pub(crate) mod unswept;
