//! Versions that stay stored after their compaction: the policy that keeps them, and the view that reads them.

mod history_policy;
pub(crate) mod history_view;
mod times;
pub(crate) mod unswept;
