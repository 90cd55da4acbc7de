//! Refuses a caller at the peer URLs whose certificate is for another host, and tells a member if it is such a caller.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use certificates::{CertifiedHosts, ParsedCertificate};
use tokio::time::{Instant, sleep, timeout};

use super::caller_host::fits;
use super::peer_trust::PeerTrust;
use crate::edge::resolver::{NameService, SystemNames};

/// A name that has not led to the caller by then does not count.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// A member's own name gets so long to lead to it: a new pod starts before the caches of DNS have its address.
const OWN_NAME_TIMEOUT: Duration = Duration::from_secs(60);
const OWN_NAME_PAUSE: Duration = Duration::from_secs(5);
/// Any port selects the route to a host.
const DISCARD_PORT: u16 = 9;

/// A certificate that is not for the address of its caller.
#[derive(Debug, thiserror::Error)]
#[error(
    "a certificate for {hosts:?} calls the peer URL from {address}; issue one for that address, give the caller \
     --set-member-localaddr if it has several, or set --peer-skip-client-san-verification"
)]
pub struct WrongHost {
    hosts: Vec<String>,
    address: IpAddr,
}

pub(super) async fn verify(hosts: &CertifiedHosts, address: IpAddr, names: &impl NameService) -> Result<(), WrongHost> {
    let address = address.to_canonical();
    if timeout(LOOKUP_TIMEOUT, fits(hosts, address, names)).await == Ok(true) {
        return Ok(());
    }

    let hosts = hosts.addresses.iter().map(IpAddr::to_string).chain(hosts.names.iter().cloned()).collect();
    Err(WrongHost { hosts, address })
}

impl PeerTrust {
    /// Checks this member's certificate as the member at `peer_host` will, if this member checks its own callers.
    /// `own_hosts` are those of its peer URLs. Calls nobody, and passes if there is no route to that host.
    pub async fn check_own_host(&self, own_hosts: &[&str], peer_host: &str) -> Result<(), WrongHost> {
        let Some(hosts) = self.hosts_to_check() else { return Ok(()) };
        let peers = timeout(LOOKUP_TIMEOUT, SystemNames.addresses_of(peer_host)).await.unwrap_or_default();
        let sources: Vec<IpAddr> = peers.into_iter().filter_map(|peer| source_towards(peer, self.source)).collect();

        let deadline = Instant::now() + OWN_NAME_TIMEOUT;
        loop {
            let mut verdict = Ok(());
            for source in &sources {
                verdict = verify(&hosts, *source, &NamesAtPeer { own_hosts, source: *source }).await;
                if verdict.is_ok() {
                    break;
                }
            }
            if verdict.is_ok() || hosts.names.is_empty() || Instant::now() >= deadline {
                return verdict;
            }
            sleep(OWN_NAME_PAUSE).await;
        }
    }

    /// The hosts in the certificate with which this member calls; `None` without the check.
    fn hosts_to_check(&self) -> Option<CertifiedHosts> {
        let rules = self.rules.as_ref()?;
        if !rules.settings.checks_hosts() {
            return None;
        }

        let loaded = rules.loaded.borrow();
        Some(ParsedCertificate::parse(loaded.caller.cert.first()?).ok()?.hosts())
    }
}

/// The address from which `resolver::connect` would call `peer`. Connecting a UDP socket selects it, and sends nothing.
fn source_towards(peer: IpAddr, wanted: Option<IpAddr>) -> Option<IpAddr> {
    let any: IpAddr = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source = match wanted {
        Some(wanted) if wanted.is_ipv4() == peer.is_ipv4() && (!wanted.is_loopback() || peer.is_loopback()) => wanted,
        _ => any,
    };

    let socket = UdpSocket::bind((source, 0)).or_else(|_| UdpSocket::bind((any, 0))).ok()?;
    socket.connect((peer, DISCARD_PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// The names as another member sees them. It has dialled this one, which counts for a wildcard.
struct NamesAtPeer<'a> {
    own_hosts: &'a [&'a str],
    /// The address from which this member calls that one.
    source: IpAddr,
}

impl NameService for NamesAtPeer<'_> {
    async fn addresses_of(&self, host: &str) -> Vec<IpAddr> {
        let mut addresses = SystemNames.addresses_of(host).await;

        // Debian's /etc/hosts gives a machine's own name a loopback address. Another machine gets a different answer,
        // which cannot be seen from here, and so is no reason to refuse a start.
        let is_hidden = self.own_hosts.contains(&host) && addresses.iter().any(IpAddr::is_loopback);
        if is_hidden && !self.source.is_loopback() {
            addresses.push(self.source);
        }
        addresses
    }

    async fn name_of(&self, address: IpAddr) -> Option<String> {
        SystemNames.name_of(address).await
    }

    fn dialled(&self) -> Vec<String> {
        self.own_hosts.iter().map(|host| (*host).to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_system_resolves_the_name_of_a_caller_at_a_socket_for_both_families() {
        let hosts = CertifiedHosts { names: vec!["localhost".to_owned()], ..CertifiedHosts::default() };
        verify(&hosts, Ipv4Addr::LOCALHOST.to_ipv6_mapped().into(), &SystemNames).await.expect("it is that host");
    }

    #[tokio::test]
    async fn an_own_name_with_a_loopback_address_leads_here_from_another_machine() {
        for (own_host, source, leads_here) in
            [("localhost", "192.0.2.1", true), ("other.test", "192.0.2.1", false), ("localhost", "127.0.0.9", false)]
        {
            let source = source.parse().expect("an address");
            let addresses = NamesAtPeer { own_hosts: &[own_host], source }.addresses_of("localhost").await;
            assert_eq!(addresses.contains(&source), leads_here, "{own_host} from {source}");
        }
    }

    #[test]
    fn the_source_of_a_call_is_the_wanted_address_if_it_can_be() {
        let peer = Ipv4Addr::LOCALHOST.into();
        for (wanted, expected) in [("", "127.0.0.1"), ("127.0.0.9", "127.0.0.9"), ("::1", "127.0.0.1")] {
            assert_eq!(source_towards(peer, wanted.parse().ok()), expected.parse().ok(), "{wanted}");
        }
    }
}
