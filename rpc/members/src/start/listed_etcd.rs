//! Refuses to add a Sternpost to a cluster of etcds.

use futures_util::future::join_all;

use crate::settings::MemberSettings;
use crate::start_error::StartError;
use crate::transport::peer_probe::PeerProbe;

/// Probes the other members in `--initial-cluster`. Fails with `CannotJoin` if an etcd answers, unless a program other
/// than etcd, such as a Sternpost, answers too.
pub(super) async fn check_joins_no_etcd(settings: &MemberSettings) -> Result<(), StartError> {
    let probe = async |(name, url): (&String, &String)| {
        (format!("{name} at {url}"), PeerProbe::of(url, &settings.trust, settings.election).await)
    };
    let probes = join_all(settings.listed_others().map(probe).collect::<Vec<_>>()).await;
    if probes.iter().any(|(_, found)| *found == PeerProbe::OtherProgram) {
        return Ok(());
    }

    match probes.iter().find(|(_, found)| *found == PeerProbe::Etcd) {
        Some((member, _)) => Err(StartError::CannotJoin(format!(
            "an etcd runs as member {member}, and Sternpost cannot join a cluster of etcds; run etcd here, or remove this \
             member with `sternpost member remove`; then migrate all members together, see docs/migrate/from-etcd.md"
        ))),
        None => Ok(()),
    }
}
