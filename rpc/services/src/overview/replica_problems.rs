//! What an operator must know about a replica, and what to do then.

use rpc_wire::pb::sternpost::v1::Replica;
use rpc_wire::pb::sternpost::v1::replica::{Hashes, State};

use super::problems::HealthProblem;

/// A replica that follows with more lag is behind, in milliseconds.
const LAG_MAX_MS: u64 = 10_000;

const BEGIN_ANEW: &str = "To begin anew, stop the replica, move its data directory away, and start it again; with \
                          --backup-to, choose a new prefix.";

pub(super) fn of(replica: &Replica) -> Vec<HealthProblem> {
    let reason = &replica.reason;
    let mut problems = Vec::new();
    match replica.state() {
        State::Stopped => problems.push(HealthProblem::grave(
            "the replica has stopped following etcd",
            format!(
                "The cause: {reason}. Its keys and users no longer change, and it may have the only copy of writes that \
                 etcd has lost. \
                 `sternpost history` lists them. `sternpost dump PREFIX --at {}` prints the keys, for a load into etcd. \
                 {BEGIN_ANEW}",
                replica.revision
            ),
        )),
        State::Interrupted => problems.push(HealthProblem::grave(
            "the replica does not follow etcd",
            format!("The cause: {reason}. It keeps trying. Meanwhile linearizable reads and undos fail."),
        )),
        State::Following if replica.lag_ms > LAG_MAX_MS => problems.push(HealthProblem::mild(
            "the replica is behind etcd",
            "It is catching up, and linearizable reads may fail. If that lasts, give it more CPU time or a faster disk.",
        )),
        State::Following => {}
    }

    if replica.hashes() == Hashes::Different {
        problems.push(HealthProblem::grave(
            "the replica's hash differs from etcd's",
            format!(
                "One of the two has wrong data up to revision {}. If `etcdctl endpoint hashkv --cluster` shows that \
                 etcd's members differ, keep the replica, and repair etcd. {BEGIN_ANEW}",
                replica.compared.unwrap_or_default().revision
            ),
        ));
    }
    problems
}
