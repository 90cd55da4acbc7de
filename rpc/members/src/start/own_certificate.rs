//! Refuses the start of a member whose certificate the other members would refuse, because it is for another host.
//!
//! Up to 0.8.0, members could admit a caller with such a certificate. After an upgrade that caller would start but be
//! locked out, and upgrading the next member would lose the quorum. The file `peers-checked` says what is known:
//!
//! | the file | means | the start |
//! |---|---|---|
//! | is missing | the cluster may depend on wrong certificates | checks |
//! | is empty | 0.8.0 found the certificates of this member's callers right, but its own may still be wrong | checks, unless a NAT may hide the member's address |
//! | has a text | this member has started with the check, or was restored | does not check |

use std::net::UdpSocket;
use std::path::Path;

use rpc_net::edge::host_name;
use rpc_net::edge::member_url::{MemberUrl, certified_host};
use storage::Error;
use storage::dir::{Entry, locate, write_atomic};
use storage::fs::{FileSystem, RealFs};
use tokio::runtime::Handle;
use tracing::warn;

use super::bootstrap::OpenRecords;
use crate::marker_file::MarkerFile;
use crate::settings::MemberSettings;
use crate::start_error::StartError;

const MARKER: MarkerFile = MarkerFile(Entry::PeersChecked);
const SETTLED: &str = "A start need not check this member's certificate.\n";

/// Refuses the start if the other members would reject this member's certificate as being for another host. The file
/// `peers-checked` (see the table above) and `--force-new-cluster` can skip the check. Blocks the thread, which must
/// have entered a Tokio runtime.
pub(super) fn check_once(settings: &MemberSettings, records: &OpenRecords, dir: &Path) -> Result<(), StartError> {
    let marker = MARKER.read(dir)?;
    if marker.as_deref().is_some_and(|text| !text.is_empty()) || settings.force_new_cluster {
        return Ok(());
    }

    let table = records.store.table();
    let own_row = table.members.get(&records.own.from);
    let own_urls = own_row.iter().flat_map(|row| &row.peer_urls).chain(&settings.peer_urls);
    let own_hosts: Vec<&str> = own_urls.filter_map(|url| tls_host(url)).collect();
    if marker.is_some() && !own_hosts.iter().any(|host| is_this_machine(host)) {
        return Ok(());
    }

    let others = table.members.iter().filter(|(id, _)| **id != records.own.from);
    for host in others.flat_map(|(_, row)| &row.peer_urls).filter_map(|url| tls_host(url)) {
        if let Err(wrong) = Handle::current().block_on(settings.trust.check_own_host(&own_hosts, host)) {
            return Err(StartError::Refused(format!(
                "the other members would refuse this one: {wrong} on all members; if a NAT gives this member an \
                 address of its certificate, write a line of any text into {}",
                MARKER.path(dir).display()
            )));
        }
    }
    Ok(())
}

/// Writes the file `peers-checked` with blocking I/O, so that later starts skip the certificate check and its DNS
/// lookups. A failure is only logged.
pub(super) fn mark_checked(dir: &Path) {
    if matches!(MARKER.read(dir), Ok(Some(text)) if !text.is_empty()) {
        return;
    }
    if let Err(error) = write_marker(&RealFs, dir) {
        warn!(%error, "the next start will compare this member's certificate with its address again");
    }
}

/// Writes `peers-checked`, which turns the certificate check off. A restore calls this too, because the check can be
/// wrong, and must not delay a recovery.
pub(super) fn write_marker(fs: &dyn FileSystem, dir: &Path) -> Result<(), Error> {
    let path = MARKER.path(&locate(fs, dir));
    write_atomic(fs, &path, SETTLED.as_bytes()).map_err(|error| Error::io(format!("write {}", path.display()), &error))
}

/// True if `host` resolves to an address of this machine. False for the public address of a NAT. The DNS lookup blocks
/// the thread. The test only binds a UDP socket, and sends nothing to `host`.
fn is_this_machine(host: &str) -> bool {
    UdpSocket::bind((host, 0)).is_ok()
}

/// The host that a certificate must name for this URL; `None` for a URL without TLS.
fn tls_host(url: &str) -> Option<&str> {
    let url = MemberUrl::parse(url)?;
    if url.scheme == "https" { Some(certified_host(host_name(url.address))) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_of_a_nat_is_not_this_machine() {
        assert_eq!(["127.0.0.1", "localhost", "192.0.2.7"].map(is_this_machine), [true, true, false]);
    }
}
