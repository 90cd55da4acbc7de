//! The URL at which a member is called, and the list of members that `--initial-cluster` gives.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use http::uri::Authority;

/// The parts of a URL that a member advertises. Members store and compare their URLs as they were written, so this
/// borrows the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberUrl<'a> {
    /// `http`, `https`, `unix` or `unixs`.
    pub scheme: &'a str,
    /// The host and port, or a socket's path.
    pub address: &'a str,
}

impl<'a> MemberUrl<'a> {
    /// `None` without one of the four schemes.
    pub fn parse(url: &'a str) -> Option<MemberUrl<'a>> {
        let (scheme, address) = url.trim().split_once("://")?;
        matches!(scheme, "http" | "https" | "unix" | "unixs").then_some(MemberUrl { scheme, address })
    }

    /// True if etcd accepts `url` as a peer URL: it names a socket, or a host with a port.
    pub fn is_for_peers(url: &str) -> bool {
        MemberUrl::parse(url).is_some_and(|url| url.is_unix() || url.authority().is_some_and(|at| at.port().is_some()))
    }

    /// True if `url` is one of TLS over TCP.
    pub fn is_https(url: &str) -> bool {
        MemberUrl::parse(url).is_some_and(|url| url.scheme == "https")
    }

    pub fn is_unix(self) -> bool {
        self.scheme.starts_with("unix")
    }

    /// True if the host looks like an IPv6 address, and one of its brackets is missing.
    pub fn lacks_brackets(self) -> bool {
        let is_enclosed = self.address.starts_with('[') && self.address.contains(']');
        !self.is_unix() && !is_enclosed && self.address.matches(':').count() > 1
    }

    pub fn authority(self) -> Option<Authority> {
        self.address.parse().ok()
    }

    /// `None` if the host is a name.
    pub fn socket_address(self) -> Option<SocketAddr> {
        self.address.parse().ok()
    }
}

/// The host of a URL as the system's resolver takes it. In a URL, the zone of an IPv6 address follows `%25`.
pub fn resolvable_host(host: &str) -> String {
    host.replacen("%25", "%", 1)
}

/// The host of a URL as a certificate names it: without the zone of an IPv6 address.
pub fn certified_host(host: &str) -> &str {
    host.split_once('%').map_or(host, |(address, _)| address)
}

/// The sorted peer URLs of each member, by name.
pub type InitialCluster = BTreeMap<String, Vec<String>>;

/// Why a list of members is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitialClusterError {
    #[error("{0:?} is not NAME=URL")]
    NoPair(String),
    #[error("{0:?} comes twice, or is no URL such as https://10.0.0.1:2380")]
    BadUrl(String),
    #[error("{0:?} lacks the brackets of an IPv6 address, as in https://[fd00::1]:2380")]
    NoBrackets(String),
}

/// Reads a comma-separated list of `NAME=URL`.
pub fn parse_initial_cluster(list: &str) -> Result<InitialCluster, InitialClusterError> {
    let (members, faults) = read_initial_cluster(list);
    faults.into_iter().next().map_or(Ok(members), Err)
}

/// All pairs of such a list, and its faults. A server ignores a faulty list unless it bootstraps from it.
pub fn read_initial_cluster(list: &str) -> (InitialCluster, Vec<InitialClusterError>) {
    let mut members = InitialCluster::new();
    let mut faults = Vec::new();
    let mut seen = BTreeSet::new();
    for pair in list.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let Some((name, url)) = pair.split_once('=') else {
            faults.push(InitialClusterError::NoPair(pair.to_owned()));
            continue;
        };
        let url = url.trim();
        if MemberUrl::parse(url).is_some_and(MemberUrl::lacks_brackets) {
            faults.push(InitialClusterError::NoBrackets(url.to_owned()));
        } else if !MemberUrl::is_for_peers(url) || !seen.insert(url) {
            faults.push(InitialClusterError::BadUrl(url.to_owned()));
        }
        members.entry(name.trim().to_owned()).or_default().push(url.to_owned());
    }

    members.values_mut().for_each(|urls| urls.sort());
    (members, faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_members_is_sorted_and_its_first_fault_is_named() {
        let members = parse_initial_cluster(" b = https://b:2 ,a=unix://socket,b=http://[::1]:1,").expect("a list");
        assert_eq!(members.keys().collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(members.get("b").expect("b"), &["http://[::1]:1", "https://b:2"]);

        assert_eq!(parse_initial_cluster("a=http://a:1,b"), Err(InitialClusterError::NoPair("b".to_owned())));
        for url in ["http://fd00::1:2380", "http://[fd00::1:2380", "https://fd00::1]:2380"] {
            let refusal = parse_initial_cluster(&format!("a={url}"));
            assert_eq!(refusal, Err(InitialClusterError::NoBrackets(url.to_owned())));
        }
        for url in ["http://a:1", "http://b", "ftp://b:1", "b:1", "http://b:1/path"] {
            let list = format!("a=http://a:1,b={url}");
            assert_eq!(parse_initial_cluster(&list), Err(InitialClusterError::BadUrl(url.to_owned())));
        }
    }
}
