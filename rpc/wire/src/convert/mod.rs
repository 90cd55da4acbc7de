//! Converts between wire types and keyspace types, and runs the checks that need no state.

mod lease;
mod listing;
mod operation;
mod range;
mod reply;
mod size;
mod txn;
mod watch;

pub use lease::{alarm, alarm_filter, alarm_member, alarm_text, lease_grant};
pub use listing::{
    FRAMING_BYTES, chunk_head, entries_len, listed_len, op_head, range_head, range_tail, take_entries, txn_head,
};
pub use operation::{delete_range, put};
pub use range::{range, range_stream};
pub use reply::{delete_reply, event, inner_header, key_value, put_reply, range_reply, record, txn_reply};
pub use size::Envelope;
pub use txn::txn;
pub use watch::{Answer, Command, EVENTS, watch_command};

#[cfg(test)]
mod tests;
