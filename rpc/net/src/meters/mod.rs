//! What the edge counts and logs: the metrics of gRPC calls, and log lines with a rate limit.

mod calls;
mod rare_line;
mod versions;

pub use calls::{CallTiming, Calls, KeyPrefix, MeteredCall, Method, log_too_large};
pub use rare_line::RareLine;
