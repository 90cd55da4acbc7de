//! Whether a certificate is for a host, by etcd's rules.

use std::net::IpAddr;

use rustls::pki_types::ServerName;
use x509_cert::ext::pkix::name::GeneralName;

use crate::certificate::ParsedCertificate;

/// The hosts among a certificate's alternative names.
#[derive(Clone, Debug, Default)]
pub struct CertifiedHosts {
    /// An IPv4 address in the form of IPv6 is given as IPv4.
    pub addresses: Vec<IpAddr>,
    /// DNS names and wildcards.
    pub names: Vec<String>,
}

impl ParsedCertificate<'_> {
    /// The hosts that it names.
    pub fn hosts(&self) -> CertifiedHosts {
        let mut hosts = CertifiedHosts::default();
        for name in &self.alt_names {
            match name {
                GeneralName::DnsName(name) => hosts.names.push(name.as_str().to_owned()),
                GeneralName::IpAddress(address) => {
                    let short = <[u8; 4]>::try_from(address.as_bytes()).map(IpAddr::from);
                    let long = <[u8; 16]>::try_from(address.as_bytes()).map(IpAddr::from);
                    hosts.addresses.extend(short.or(long).map(|address| address.to_canonical()));
                }
                _ => {}
            }
        }
        hosts
    }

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
