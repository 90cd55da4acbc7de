//! Refuses a caller at the peer URLs whose certificate is for another host. After an upgrade, it may only report it.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use certificates::CertifiedHosts;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::caller_host::fits;
use crate::edge::resolver::SystemNames;

/// A name that has not led to the caller by then does not count.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// On trial, a name gets a minute to lead to the caller: a new pod calls before the caches of DNS have its address.
const TRIAL_LOOKUPS: usize = 12;
const TRIAL_PAUSE: Duration = Duration::from_secs(5);
/// On trial, so many of the latest connections are remembered until a member greets on them.
const UNVERIFIED_MAX: usize = 1024;

/// The check of one server, through all phases of its life. It is enforced by default.
#[derive(Debug, Default)]
pub struct HostCheck(Mutex<Mode>);

#[derive(Debug, Default)]
enum Mode {
    #[default]
    Enforced,
    /// Every caller is admitted, and members are verified afterwards. `undecided` verdicts are still open.
    OnTrial { unverified: VecDeque<(SocketAddr, CertifiedHosts)>, undecided: usize },
    /// A member has failed the trial, and the cluster may depend on it.
    Suspended(WrongHost),
}

#[derive(Debug, thiserror::Error)]
#[error(
    "a certificate for {hosts:?} calls the peer URL from {address}; issue one for that address, give the caller \
     --set-member-localaddr if it has several, or set --peer-skip-client-san-verification"
)]
pub(super) struct WrongHost {
    hosts: Vec<String>,
    address: IpAddr,
}

impl HostCheck {
    /// Refuses nobody until `end_trial` succeeds.
    pub fn begin_trial(&self) {
        *self.0.lock() = Mode::OnTrial { unverified: VecDeque::new(), undecided: 0 };
    }

    /// Enforces the check if every member so far has passed it.
    pub fn end_trial(&self) {
        let mut mode = self.0.lock();
        if matches!(*mode, Mode::OnTrial { undecided: 0, .. }) {
            *mode = Mode::Enforced;
        }
    }

    pub fn is_enforced(&self) -> bool {
        matches!(*self.0.lock(), Mode::Enforced)
    }

    /// One line, if the trial has failed.
    pub(super) fn problem(&self) -> Option<String> {
        match &*self.0.lock() {
            Mode::Suspended(wrong) => Some(suspension(wrong)),
            Mode::Enforced | Mode::OnTrial { .. } => None,
        }
    }

    pub(super) async fn admit(&self, hosts: CertifiedHosts, from: SocketAddr) -> Result<(), WrongHost> {
        match &mut *self.0.lock() {
            Mode::Enforced => {}
            Mode::Suspended(_) => return Ok(()),
            Mode::OnTrial { unverified, .. } => {
                unverified.push_front((from, hosts));
                unverified.truncate(UNVERIFIED_MAX);
                return Ok(());
            }
        }
        verify(&hosts, from.ip()).await
    }

    /// Lets a connection count for the trial. A connection that is no member's must not, or one call would keep the
    /// check off.
    pub fn record_member(self: &Arc<Self>, from: SocketAddr) {
        let Mode::OnTrial { unverified, undecided } = &mut *self.0.lock() else { return };
        let index = unverified.iter().position(|(known, _)| *known == from);
        let Some((_, hosts)) = index.and_then(|index| unverified.remove(index)) else { return };

        *undecided += 1;
        // A slow name server must not delay a caller that is admitted anyway.
        let check = Arc::clone(self);
        tokio::spawn(async move { check.record(verify_with_retries(hosts, from.ip()).await) });
    }

    fn record(&self, verdict: Result<(), WrongHost>) {
        let mut mode = self.0.lock();
        let Mode::OnTrial { undecided, .. } = &mut *mode else { return };
        *undecided = undecided.saturating_sub(1);

        if let Err(wrong) = verdict {
            warn!("{}", suspension(&wrong));
            *mode = Mode::Suspended(wrong);
        }
    }
}

async fn verify_with_retries(hosts: CertifiedHosts, address: IpAddr) -> Result<(), WrongHost> {
    for _ in 0..TRIAL_LOOKUPS {
        match verify(&hosts, address).await {
            Err(_) if !hosts.names.is_empty() => sleep(TRIAL_PAUSE).await,
            verdict => return verdict,
        }
    }
    verify(&hosts, address).await
}

async fn verify(hosts: &CertifiedHosts, address: IpAddr) -> Result<(), WrongHost> {
    let address = address.to_canonical();
    if timeout(LOOKUP_TIMEOUT, fits(hosts, address, &SystemNames)).await == Ok(true) {
        return Ok(());
    }

    let hosts = hosts.addresses.iter().map(IpAddr::to_string).chain(hosts.names.iter().cloned()).collect();
    Err(WrongHost { hosts, address })
}

fn suspension(wrong: &WrongHost) -> String {
    format!("certificates for other hosts are still admitted, because {wrong}; then restart this member")
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test]
    async fn the_system_resolves_the_name_of_a_caller_at_a_socket_for_both_families() {
        let hosts = CertifiedHosts { names: vec!["localhost".to_owned()], ..CertifiedHosts::default() };
        verify(&hosts, Ipv4Addr::LOCALHOST.to_ipv6_mapped().into()).await.expect("it is that host");
    }

    #[tokio::test]
    async fn a_trial_waits_for_the_verdicts_on_members_and_ignores_strangers() {
        for is_member in [true, false] {
            let check = Arc::new(HostCheck::default());
            check.begin_trial();
            let hosts = CertifiedHosts { addresses: vec![[192, 0, 2, 7].into()], ..CertifiedHosts::default() };
            let from = (Ipv4Addr::LOCALHOST, 1).into();
            check.admit(hosts, from).await.expect("it is on trial");
            if is_member {
                check.record_member(from);
            }

            check.end_trial();
            assert_eq!(check.is_enforced(), !is_member);
        }
    }
}
