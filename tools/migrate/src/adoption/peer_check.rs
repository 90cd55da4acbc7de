//! Dials etcd's other members as the migration will, and says what that means for it.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use storage::MemberId;
use tokio::time::sleep;
use tracing::info;

use super::etcd_member::EtcdMember;
use super::finding::{Finding, Severity, Topic};
use rpc_members::settings::MemberSettings;
use rpc_members::transport::peer_probe::PeerProbe;

const TIMEOUT: Duration = Duration::from_secs(3);
/// The members of a cluster restart together for a migration, so a silent one may be back within this time.
const RESTART_TIME: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(500);

/// Another member of etcd, and what each of its stored peer URLs does.
struct ProbedMember {
    label: String,
    /// The best first.
    urls: Vec<(PeerProbe, String)>,
}

/// Whether this member can call the others. With `--force-new-cluster`, none of them may answer.
pub(super) async fn check_peers(etcd: &EtcdMember, settings: &MemberSettings) -> Vec<Finding> {
    // The check writes nothing, so it does without the certificate that `--peer-auto-tls` makes. Files that cannot be
    // loaded are an obstacle of the flags.
    let has_files = settings.tls.as_ref().is_some_and(|tls| tls.self_signed.is_none());
    let loaded = has_files.then(|| settings.with_loaded_tls().ok()).flatten();
    let settings = loaded.as_ref().unwrap_or(settings);

    let members = join_all(etcd.others().map(|id| ProbedMember::of(etcd, id, settings))).await;
    if settings.force_new_cluster {
        return members.iter().map(ProbedMember::beside_force).collect();
    }
    members.iter().flat_map(ProbedMember::findings).collect()
}

/// `check_peers` for a start with `--force-new-cluster`. It waits for members that are only restarting.
pub(super) async fn check_others_are_gone(etcd: &EtcdMember, settings: &MemberSettings) -> Vec<Finding> {
    if etcd.others().next().is_none() {
        return Vec::new();
    }
    info!(seconds = RESTART_TIME.as_secs(), "--force-new-cluster waits whether another member answers");

    let deadline = Instant::now() + RESTART_TIME;
    loop {
        let findings = check_peers(etcd, settings).await;
        if findings.iter().any(|finding| finding.severity == Severity::Obstacle) || Instant::now() >= deadline {
            return findings;
        }
        sleep(PAUSE).await;
    }
}

impl ProbedMember {
    async fn of(etcd: &EtcdMember, id: MemberId, settings: &MemberSettings) -> ProbedMember {
        let stored = etcd.table.members.get(&id).into_iter().flat_map(|row| &row.peer_urls);
        let probes = stored.map(async |url| (PeerProbe::of(url, &settings.trust, TIMEOUT).await, url.clone()));
        let mut urls = join_all(probes).await;
        urls.sort_unstable_by(|one, other| other.cmp(one));
        ProbedMember { label: etcd.label(id), urls }
    }

    /// One URL that works is enough.
    fn findings(&self) -> Vec<Finding> {
        let member = &self.label;
        let best = match self.urls.first().map(|(probe, _)| probe) {
            Some(PeerProbe::Etcd | PeerProbe::OtherProgram) => {
                Topic::Peers.fine(format!("member {member} accepts connections"))
            }
            Some(PeerProbe::Untrusted(why)) => {
                Topic::Peers.obstacle(format!("member {member} needs another certificate or CA: {why}"))
            }
            Some(PeerProbe::Silent(_)) | None => Topic::Peers.obstacle(format!(
                "member {member} accepts no connection, and the migration waits for every member; start it, or run \
                 `sternpost member update` or `sternpost member remove`"
            )),
        };

        let others = self.urls.iter().skip(1).filter_map(|(probe, url)| match probe {
            PeerProbe::Silent(why) | PeerProbe::Untrusted(why) => {
                Some(Topic::Peers.warning(format!("member {member} cannot be called at {url}: {why}")))
            }
            PeerProbe::Etcd | PeerProbe::OtherProgram => None,
        });
        [best].into_iter().chain(others).collect()
    }

    fn beside_force(&self) -> Finding {
        let member = &self.label;
        if self.urls.iter().all(|(probe, _)| matches!(probe, PeerProbe::Silent(_))) {
            return Topic::Peers
                .warning(format!("--force-new-cluster removes member {member} of etcd, with writes that only it has"));
        }
        Topic::Peers.obstacle(format!(
            "--force-new-cluster would start a second cluster beside member {member}, which runs; remove the flag, or \
             stop that member for good"
        ))
    }
}
