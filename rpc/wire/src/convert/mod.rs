//! Converts between wire types and keyspace types, and runs the checks that need no state.

mod lease;
mod listing;
mod operation;
mod range;
mod reply;
mod size;
mod txn;
mod watch;

pub(crate) use lease::{alarm, alarm_filter, alarm_member, alarm_text, lease_grant};
pub(crate) use listing::{
    FRAMING_BYTES, entries_len, listed_len, op_head, piece_head, range_head, range_tail, take_entries, txn_head,
};
pub(crate) use operation::{delete_range, put};
pub(crate) use range::{range, range_stream};
pub(crate) use reply::{delete_reply, event, inner_header, key_value, put_reply, range_reply, record, txn_reply};
pub(crate) use size::Envelope;
pub(crate) use txn::txn;
pub(crate) use watch::{Answer, Command, EVENTS, watch_command};

#[cfg(test)]
mod tests;
