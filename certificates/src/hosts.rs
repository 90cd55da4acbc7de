//! Whether a certificate is for a host, by etcd's rules.

use std::net::IpAddr;

use rustls::pki_types::ServerName;
use x509_cert::ext::pkix::name::GeneralName;

use crate::certificate::ParsedCertificate;

impl ParsedCertificate<'_> {
    /// True if an alternative name matches. Unlike in webpki, a wildcard may also stand before a single label, as in `*.etcd`.
    pub fn is_for_host(&self, host: &ServerName<'_>) -> bool {
        match host {
            ServerName::IpAddress(address) => self.alt_names.contains(&IpAddr::from(*address).into()),
            ServerName::DnsName(host) => self.is_for_dns_name(host.as_ref().trim_end_matches('.')),
            _ => false,
        }
    }

    fn is_for_dns_name(&self, host: &str) -> bool {
        let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        self.alt_names.iter().any(|name| {
            let GeneralName::DnsName(name) = name else { return false };
            [host].into_iter().chain(wildcard.as_deref()).any(|wanted| name.as_str().eq_ignore_ascii_case(wanted))
        })
    }
}
