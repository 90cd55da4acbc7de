//! Refuses the start of a member whose certificate the other members would refuse, because it is for another host.
//!
//! A directory without the file `peers-checked` was restored, or its cluster has run without that check. Such a
//! member would start and be locked out, and a rolling upgrade would lose its quorum at the next member.

use std::path::Path;

use rpc_net::edge::host_name;
use rpc_net::edge::member_url::MemberUrl;
use storage::dir::Entry;
use tokio::runtime::Handle;
use tracing::warn;

use super::bootstrap::OpenRecords;
use crate::marker_file::MarkerFile;
use crate::settings::MemberSettings;
use crate::start_error::StartError;

const MARKER: MarkerFile = MarkerFile(Entry::PeersChecked);

/// For a start that has found the files of a member in `dir`. Blocks; needs a runtime.
pub(super) fn check_once(settings: &MemberSettings, records: &OpenRecords, dir: &Path) -> Result<(), StartError> {
    let marker = MARKER.path(dir);
    if marker.exists() || settings.force_new_cluster {
        return Ok(());
    }

    let table = records.store.table();
    let own_row = table.members.get(&records.own.from);
    let own_urls = own_row.iter().flat_map(|row| &row.peer_urls).chain(&settings.peer_urls);
    let own_hosts: Vec<&str> = own_urls.filter_map(|url| tls_host(url)).collect();
    let others = table.members.iter().filter(|(id, _)| **id != records.own.from);

    for host in others.flat_map(|(_, row)| &row.peer_urls).filter_map(|url| tls_host(url)) {
        if let Err(wrong) = Handle::current().block_on(settings.trust.check_own_host(&own_hosts, host)) {
            return Err(StartError::Refused(format!(
                "the other members would refuse this one: {wrong} on all members; if a NAT gives this member an \
                 address of its certificate, create the empty file {}",
                marker.display()
            )));
        }
    }
    Ok(())
}

/// Spares later starts the check, so that they do not depend on DNS. Blocks. A full disk must not stop the member.
pub(super) fn mark_checked(dir: &Path) {
    if !MARKER.path(dir).exists()
        && let Err(error) = MARKER.write(dir, "")
    {
        warn!(%error, "the next start will compare this member's certificate with its address again");
    }
}

/// `None` for a URL without TLS.
fn tls_host(url: &str) -> Option<&str> {
    let url = MemberUrl::parse(url)?;
    if url.scheme == "https" { Some(host_name(url.address)) } else { None }
}
