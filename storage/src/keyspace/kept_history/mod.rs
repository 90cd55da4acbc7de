//! Versions that stay stored after their compaction: the policy that keeps them, and the view that reads them.

pub(crate) mod compaction_plan;
mod history_policy;
pub(crate) mod history_view;
pub(crate) mod plaintext;
mod times;
