//! Whether a caller's certificate is for the address that it calls from, by etcd's rules.

use std::net::IpAddr;
use std::pin::pin;

use certificates::CertifiedHosts;
use futures_util::{StreamExt, stream};

use crate::edge::resolver::NameService;

/// So many names of one certificate are looked up at the same time.
const LOOKUPS_MAX: usize = 64;

/// A certificate that names no host fits every address. The lookups run side by side, so a slow one delays no match.
pub(super) async fn fits(hosts: &CertifiedHosts, address: IpAddr, service: &impl NameService) -> bool {
    if hosts.addresses.contains(&address) {
        return true;
    }
    if hosts.names.is_empty() {
        return hosts.addresses.is_empty();
    }

    // etcd compares a wildcard with every name of the address, and a pod has one for each Service. The system tells only
    // the first, so the members' names stand in for the others.
    let mut names = service.dialled();
    names.retain(|name| covers(hosts, name));
    names.extend(hosts.names.iter().filter(|name| !name.starts_with("*.") && !is_legacy_address(name)).cloned());

    let leads_there = |name: String| async move { service.addresses_of(&name).await.contains(&address) };
    let forward = stream::iter(names).map(leads_there).buffer_unordered(LOOKUPS_MAX);
    let reverse = async { service.name_of(address).await.is_some_and(|name| covers(hosts, &name)) };
    pin!(stream::select(forward, stream::once(reverse))).any(std::future::ready).await
}

/// The C library reads `10.1` and `0xa.0.0.1` as addresses, and etcd does not.
fn is_legacy_address(name: &str) -> bool {
    let is_number = |label: &str| match label.to_ascii_lowercase().strip_prefix("0x") {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => label.bytes().all(|byte| byte.is_ascii_digit()),
    };
    name.split('.').all(is_number) && name.parse::<IpAddr>().is_err()
}

/// Here a wildcard stands for any number of labels.
fn covers(hosts: &CertifiedHosts, name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    hosts.names.iter().any(|listed| match listed.strip_prefix('*') {
        Some(parent) if parent.starts_with('.') => name.ends_with(parent),
        _ => listed == name,
    })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use certificates::ParsedCertificate;
    use kit::pki::TestCa;

    use super::*;

    const CALLER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    struct Zone;

    impl NameService for Zone {
        async fn addresses_of(&self, host: &str) -> Vec<IpAddr> {
            match host {
                "a.forward.test" | "a.members.test" | "0xc0.513" => vec![[192, 0, 2, 9].into(), CALLER],
                "slow.test" => std::future::pending().await,
                _ => vec![[192, 0, 2, 9].into()],
            }
        }

        async fn name_of(&self, _: IpAddr) -> Option<String> {
            Some("a.b.reverse.test.".to_owned())
        }

        fn dialled(&self) -> Vec<String> {
            vec!["a.members.test".to_owned(), "b.elsewhere.test".to_owned()]
        }
    }

    #[tokio::test]
    async fn a_certificate_fits_by_address_or_by_name() {
        let ca = TestCa::new("peers");
        for (listed, expected) in [
            ("", true),
            ("192.0.2.7 192.0.2.1", true),
            ("::ffff:192.0.2.1", true),
            ("192.0.2.7", false),
            ("192.0.2.7 other.test", false),
            ("192.0.2.7 a.forward.test", true),
            ("slow.test a.forward.test", true),
            ("slow.test a.b.reverse.test", true),
            ("0xc0.513", false),
            ("b.reverse.test", false),
            ("*.reverse.test", true),
            ("*.verse.test", false),
            ("*verse.test", false),
            ("*.forward.test", false),
            ("*.members.test", true),
            ("*.elsewhere.test", false),
        ] {
            let certificate = ca.issue("m", &Vec::from_iter(listed.split_whitespace()), |_| ()).der();
            let hosts = ParsedCertificate::parse(&certificate).expect("a certificate").hosts();
            assert_eq!(fits(&hosts, CALLER, &Zone).await, expected, "{listed}");
        }
    }
}
