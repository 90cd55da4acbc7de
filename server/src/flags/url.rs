//! Lists of URLs to listen on and to advertise.

use std::net::{SocketAddr, ToSocketAddrs};

use rpc_net::edge::member_url::{InitialClusterError, MemberUrl, certified_host, resolvable_host};
use rpc_net::edge::{Address, Endpoint, Serves, host_name};

/// Reads a comma-separated list of URLs to listen on; a repeated one counts once.
pub(super) fn listen(list: &str, serves: Serves) -> Result<Vec<Endpoint>, String> {
    let mut endpoints: Vec<Endpoint> = Vec::new();
    for url in text::flag::items(list) {
        let (address, tls) = listen_one(url).map_err(|why| format!("cannot listen on {url:?}: {why}"))?;
        let localhost = matches!(address, Address::Tcp(_)) && url.contains("://localhost:");
        match endpoints.iter_mut().find(|known| known.address == address && known.tls == tls) {
            Some(known) => known.localhost |= localhost,
            None => endpoints.push(Endpoint { address, tls, serves, localhost }),
        }
    }
    Ok(endpoints)
}

/// Refuses two URLs that stand for one address.
pub(super) fn check_apart(endpoints: &[Endpoint]) -> Result<(), String> {
    let chosen_by_the_system = |endpoint: &Endpoint| matches!(endpoint.address, Address::Tcp(at) if at.port() == 0);
    for (index, one) in endpoints.iter().enumerate().filter(|(_, one)| !chosen_by_the_system(one)) {
        if let Some(other) = endpoints.iter().skip(index + 1).find(|other| other.address == one.address) {
            let here = one.serves;
            let there = other.serves;
            return Err(format!("one address cannot be listened on twice: {one} ({here}) and {other} ({there})"));
        }
    }
    Ok(())
}

/// The host of an advertised URL, without the brackets of an IPv6 address.
pub(super) fn host(url: &str) -> Option<String> {
    let url = MemberUrl::parse(url)?;
    let host = certified_host(host_name(url.address.split('/').next()?));
    (!url.is_unix() && !host.is_empty()).then(|| host.to_owned())
}

/// Reads a comma-separated list of advertised URLs.
pub(super) fn advertised(list: &str) -> Result<Vec<String>, String> {
    text::flag::items(list).map(advertised_one).collect()
}

fn advertised_one(url: &str) -> Result<String, String> {
    match MemberUrl::parse(url) {
        Some(parts) if parts.lacks_brackets() => Err(InitialClusterError::NoBrackets(url.to_owned()).to_string()),
        Some(parts) if !parts.address.is_empty() => Ok(url.to_owned()),
        _ => Err(format!("{url:?} is not a URL such as http://10.0.0.1:2379")),
    }
}

/// An address, and whether connections to it begin with a TLS handshake.
fn listen_one(url: &str) -> Result<(Address, bool), String> {
    let (scheme, rest) = url.split_once("://").ok_or("a URL such as http://127.0.0.1:2379 is needed")?;
    let tls = matches!(scheme, "https" | "unixs");
    if MemberUrl::parse(url).is_some_and(MemberUrl::lacks_brackets) {
        return Err("an IPv6 address needs brackets, as in http://[::1]:2379".to_owned());
    }
    match scheme {
        "http" | "https" => Ok((tcp(rest).map(Address::Tcp)?, tls)),
        "unix" | "unixs" if !rest.is_empty() => Ok((Address::Unix(rest.into()), tls)),
        "unix" | "unixs" => Err("the path is missing".to_owned()),
        _ => Err(format!("unknown scheme {scheme:?}")),
    }
}

/// Accepts only literal addresses and `localhost`, so that binding does not depend on a name server.
fn tcp(authority: &str) -> Result<SocketAddr, String> {
    if authority.contains('/') {
        return Err("a path is not allowed".to_owned());
    }
    if let Some((host, port)) = authority.strip_prefix('[').and_then(|rest| rest.split_once("]:"))
        && let (true, Ok(port)) = (host.contains('%'), port.parse::<u16>())
    {
        // The system knows the number of the zone's interface. It asks no name server about such a host.
        let found = (resolvable_host(host), port).to_socket_addrs().ok().and_then(|mut found| found.next());
        return found.ok_or_else(|| "its zone is no interface of this machine".to_owned());
    }
    let literal = match authority.strip_prefix("localhost:") {
        Some(port) => format!("127.0.0.1:{port}"),
        None => authority.to_owned(),
    };
    literal.parse().map_err(|_| "an IP address or localhost is needed, and a port".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(list: &str, expected: &[&str]) {
        let shown: Vec<String> = listen(list, Serves::Grpc).expect(list).iter().map(Endpoint::to_string).collect();
        assert_eq!(shown, expected, "{list}");
    }

    #[test]
    fn tcp_and_unix_addresses_are_listened_on() {
        check("http://localhost:2379", &["http://127.0.0.1:2379"]);
        check("http://[::1]:2379,unix:///run/a.sock", &["http://[::1]:2379", "unix:///run/a.sock"]);
        check(" http://0.0.0.0:0 , unix://relative.sock:0", &["http://0.0.0.0:0", "unix://relative.sock:0"]);
        check("http://localhost:1,http://127.0.0.1:1", &["http://127.0.0.1:1"]);
        check("https://[::1]:1,unixs:///run/a.sock", &["https://[::1]:1", "unixs:///run/a.sock"]);
        check("http://[fe80::1%251]:1", &["http://[fe80::1%1]:1"]);
        check("", &[]);
    }

    #[test]
    fn what_cannot_be_listened_on_is_refused_with_the_url_and_the_reason() {
        for (list, why) in [
            ("https://127.0.0.1", "and a port"),
            ("http://::1:2379", "needs brackets"),
            ("http://[fe80::1%25nowhere0]:2379", "no interface"),
            ("unixs://", "the path is missing"),
            ("127.0.0.1:2379", "a URL such as"),
            ("ftp://127.0.0.1:2379", "unknown scheme"),
            ("http://127.0.0.1", "and a port"),
            ("http://127.0.0.1:99999", "and a port"),
            ("http://example.org:2379", "an IP address"),
            ("http://127.0.0.1:2379/", "a path is not allowed"),
            ("unix://", "the path is missing"),
        ] {
            let refusal = listen(list, Serves::Grpc).expect_err(list);
            assert!(refusal.contains(why), "{list}: {refusal}");
        }
    }

    #[test]
    fn one_address_is_listened_on_once() {
        let both = |one: &str, other: &str| {
            let mut endpoints = listen(one, Serves::Everything).expect(one);
            endpoints.extend(listen(other, Serves::Probes).expect(other));
            check_apart(&endpoints)
        };
        assert_eq!(both("http://127.0.0.1:1,unix://a", "http://127.0.0.1:2,unix://b"), Ok(()));
        assert_eq!(both("http://127.0.0.1:0", "http://127.0.0.1:0"), Ok(()));
        let refusal = both("http://127.0.0.1:1", "https://localhost:1").expect_err("one address");
        assert!(
            refusal.ends_with("twice: http://127.0.0.1:1 (everything) and https://127.0.0.1:1 (metrics)"),
            "{refusal}"
        );
        assert!(both("unix://a,unixs://a", "").is_err());
    }

    #[test]
    fn the_host_of_a_url_is_found() {
        let hosts = ["https://a.example:1", "http://[::1]:2", "https://10.0.0.1/", "unix://a", "https://"].map(host);
        let found: Vec<_> = hosts.iter().map(Option::as_deref).collect();
        assert_eq!(found, [Some("a.example"), Some("::1"), Some("10.0.0.1"), None, None]);
    }

    #[test]
    fn advertised_urls_keep_their_spelling() {
        assert_eq!(
            advertised("https://a.example:1,http://b:2"),
            Ok(vec!["https://a.example:1".to_owned(), "http://b:2".to_owned()])
        );
        assert!(advertised("a.example:1").is_err());
        assert!(advertised("http://::1:2379").is_err_and(|why| why.contains("brackets")));
    }
}
