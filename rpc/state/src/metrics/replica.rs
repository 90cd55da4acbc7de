//! The metrics of a replica. No other server has them.

use prometheus::proto::MetricFamily;
use rpc_wire::pb::sternpost::v1::Replica;
use rpc_wire::pb::sternpost::v1::replica::{Hashes, State};

use super::family::gauge;

pub(super) fn families(replica: &Replica) -> [MetricFamily; 5] {
    let flag = |name: &str, help: &str, is_set: bool| gauge(name, help, f64::from(u8::from(is_set)));
    let seconds = |name: &str, help: &str, milliseconds: u64| gauge(name, help, milliseconds as f64 / 1000.0);
    [
        seconds("sternpost_replica_lag_seconds", "How far the replica is behind its etcd, at most.", replica.lag_ms),
        flag(
            "sternpost_replica_stopped",
            "1 if etcd does not continue the replica's revisions.",
            replica.state() == State::Stopped,
        ),
        flag(
            "sternpost_replica_hashes_differ",
            "1 if the last comparison of HashKV has found a difference.",
            replica.hashes() == Hashes::Different,
        ),
        seconds(
            "sternpost_replica_last_comparison_timestamp_seconds",
            "The time of that comparison; 0 before the first.",
            replica.compared.unwrap_or_default().time_ms,
        ),
        gauge("sternpost_replica_holes", "The holes in the replica's history.", replica.holes.len() as f64),
    ]
}
