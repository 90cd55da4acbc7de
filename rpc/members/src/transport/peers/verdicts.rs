//! Stops this member if the other members' refusals of its probes show that it must not run.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cluster::guards::identity::Reception;
use storage::MemberId;
use storage::dir::Entry;
use storage::wal::Colleagues;
use tracing::{error, warn};

use super::Peers;
use crate::marker_file::MarkerFile;

/// What this member remembers from earlier rounds of probes. Another member is *overruled* if it says that this one was
/// removed, while a quorum still accepts this one. Its refusals are then ignored.
pub(super) struct Verdicts {
    dir: PathBuf,
    has_had_leader: bool,
    overruled: BTreeSet<MemberId>,
    /// The start of the current dispute: a member that is not yet overruled says that this one was removed, while a
    /// quorum accepts this one. `None` without such a dispute.
    contested_since: Option<Instant>,
}

impl Verdicts {
    pub(super) fn recall(dir: PathBuf) -> Verdicts {
        let read = MarkerFile(Entry::Overruled).read_ids(&dir);
        let overruled =
            read.inspect_err(|error| warn!(%error, "every member's refusal counts again")).unwrap_or_default();
        Verdicts { dir, has_had_leader: false, overruled, contested_since: None }
    }

    /// True if `overruled` may replace `self.overruled`: it has no new member, or such a dispute has lasted longer than
    /// `silence_timeout`. The wait is needed because the answers to one round of probes differ in age: after an
    /// ordinary removal, one member may already refuse this one while older answers still accept it.
    fn is_settled(&mut self, overruled: &BTreeSet<MemberId>, now: Instant, silence_timeout: Duration) -> bool {
        let is_contested = !overruled.is_subset(&self.overruled);
        self.contested_since = is_contested.then(|| self.contested_since.unwrap_or(now));
        self.contested_since.is_none_or(|since| now - since > silence_timeout)
    }

    /// Acts on the latest refusals, which may stop this member. Fsyncs a file if the set of overruled members changes.
    pub(super) fn heed(&mut self, peers: &Peers) {
        let Some(handle) = peers.handle.get() else { return };
        let table = peers.store.table();
        let has_leader = handle.standing().leader.is_some();
        let reception = |id| peers.known().get(&id).map(|known| known.answer.reception).unwrap_or_default();
        self.has_had_leader |= has_leader;

        let overruled = peers.own.overruled(&self.overruled, &table, has_leader, reception);
        let is_settled = self.is_settled(&overruled, Instant::now(), peers.silence_timeout());

        if overruled != self.overruled && is_settled {
            for id in overruled.difference(&self.overruled) {
                error!(
                    member = peers.label(*id),
                    "a member calls this one removed, and a quorum goes on without that member; \
                     if it was started with --force-new-cluster, two clusters run: stop one"
                );
            }
            if let Err(error) = MarkerFile(Entry::Overruled).write_ids(&self.dir, &overruled) {
                warn!(%error, "the next start may believe that this member was removed");
            }
            self.overruled = overruled;
        }

        let counted = |id| if self.overruled.contains(&id) { Reception::Silent } else { reception(id) };
        if let Some(departure) = peers.own.expulsion(&table, self.has_had_leader, counted) {
            handle.depart(departure);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_dispute_overrules_a_member() {
        let dir = tempfile::tempdir().expect("a folder");
        let mut verdicts = Verdicts::recall(dir.path().to_owned());
        let begun = Instant::now();
        let one = Some(MemberId(1));

        let settled = [(0, one), (2, None), (4, one), (6, one), (8, one)].map(|(second, overruled)| {
            let now = begun + Duration::from_secs(second);
            verdicts.is_settled(&overruled.into_iter().collect(), now, Duration::from_secs(3))
        });
        assert_eq!(settled, [false, true, false, false, true]);
    }
}
