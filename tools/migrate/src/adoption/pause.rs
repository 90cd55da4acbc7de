//! Estimates how long a migration by the manual pauses the writes. `tests/ecosystem/etcd/adoption/run pause` measures it.

use storage::migration::DataSize;

use super::finding::{Finding, Topic};

/// The manual kills etcd this long after SIGTERM.
const STOP_SECONDS: u64 = 1;
/// The start of the process, and the client's new connection.
const START_SECONDS: u64 = 1;
/// The members find each other, and elect a leader.
const MEETING_SECONDS: u64 = 1;
/// The speed of an import on two cores. The copy to a second member takes about as long again.
const BYTES_PER_SECOND: u64 = 160 << 20;
const VERSIONS_PER_SECOND: u64 = 200_000;
/// A leader among Kubernetes' controllers renews its lease every 2 s, and exits after 10 s without success.
const LEASE_SECONDS: u64 = 10;

/// From the signal that stops etcd until Sternpost acknowledges a write.
pub(super) fn estimate_pause(members: usize, data: DataSize) -> Finding {
    let import = data.used_bytes / BYTES_PER_SECOND + data.versions / VERSIONS_PER_SECOND;
    let takeover = if members > 1 { MEETING_SECONDS + 2 * import } else { import };
    let seconds = STOP_SECONDS + START_SECONDS + takeover;

    let text = format!(
        "writes pause for about {seconds} s if etcd gets {STOP_SECONDS} s to stop; its graceful stop can take 14 s"
    );
    if seconds < LEASE_SECONDS {
        return Topic::Pause.fine(text);
    }
    Topic::Pause.warning(format!(
        "{text}; Kubernetes' controllers lose their leases after {LEASE_SECONDS} s, and restart; to shorten the pause, \
         compact etcd"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adoption::Severity;

    #[test]
    fn the_estimate_has_the_stop_and_warns_if_leases_run_out() {
        let small = estimate_pause(3, DataSize { used_bytes: 1 << 20, versions: 500 });
        assert!(small.text.starts_with("writes pause for about 3 s if etcd gets 1 s to stop"), "{}", small.text);
        assert_eq!(small.severity, Severity::Fine);

        let large = estimate_pause(3, DataSize { used_bytes: 1 << 30, versions: 250_000 });
        assert_eq!(large.severity, Severity::Warning);
    }
}
