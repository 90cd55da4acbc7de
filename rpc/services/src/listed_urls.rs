//! Replaces an unspecified address in a member's URL by one that the asking client can reach.

use std::net::{IpAddr, Ipv4Addr};

use http::uri::Authority;
use rpc_net::edge::member_url::MemberUrl;
use rpc_net::edge::{ReachedAddress, host_name};

/// The way by which a client has come to this server.
pub(super) struct ClientRoute {
    /// The host that it has dialled. If that is unknown, the address stays unspecified, as in etcd.
    host: Option<String>,
    /// The port that it has arrived at, and the one that it has dialled.
    ports: Option<(u16, u16)>,
    /// True behind a published port or a tunnel, and on a network for clients. The members' network is then out of its reach.
    is_outside: bool,
}

impl ClientRoute {
    /// `own` and `others` are the peer URLs of this member and of the others.
    pub(super) fn of<'a>(
        reached: Option<&ReachedAddress>,
        own: &[String],
        mut others: impl Iterator<Item = &'a String>,
    ) -> ClientRoute {
        let direct = |ip: Option<IpAddr>| ClientRoute { host: ip.map(bracketed), ports: None, is_outside: false };
        let Some(ReachedAddress { local, dialled }) = reached else { return direct(Some(Ipv4Addr::LOCALHOST.into())) };
        let local_ip = local.ip().to_canonical();

        // Some libraries send a word of their own as the authority.
        let is_host = |dialled: &Authority| dialled.port().is_some() || dialled.host().contains(['.', ':']);
        let Some(dialled) = dialled.parse().ok().filter(is_host) else {
            return direct(Some(local_ip).filter(IpAddr::is_loopback));
        };
        // Older Go clients send their first endpoint to every member.
        let is_dialled = |url: &String| authority_in(url).is_some_and(|peer| peer.host() == dialled.host());
        if others.any(is_dialled) && !own.iter().any(is_dialled) {
            return direct(Some(local_ip));
        }

        let is_other_host = match host_name(dialled.as_str()).parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => !local_ip.is_loopback(),
            Ok(ip) => ip.to_canonical() != local_ip,
            Err(_) => dialled.host() == "localhost" && !local_ip.is_loopback(),
        };
        let port = dialled.port_u16().unwrap_or(local.port());
        // A client on a member's own host reaches whatever that member does.
        let is_apart = |url: &String| {
            let peer_ip = MemberUrl::parse(url).and_then(|url| host_name(url.address).parse::<IpAddr>().ok());
            peer_ip.is_some_and(|ip| ip != local_ip && (ip.is_loopback() || !local_ip.is_loopback()))
        };
        let is_outside = is_other_host || own.iter().all(is_apart) || port != local.port();
        ClientRoute { host: Some(dialled.host().to_owned()), ports: Some((local.port(), port)), is_outside }
    }

    pub(super) fn own_url(&self, url: &str) -> String {
        let Some(((scheme, port), host)) = unspecified(url).zip(self.host.as_ref()) else { return url.to_owned() };
        let dialled = self.ports.filter(|(local, _)| *local == port).map(|(_, dialled)| dialled);
        format!("{scheme}://{host}:{}", dialled.unwrap_or(port))
    }

    /// Within the members' network, another member has the same host for clients as for its peers.
    pub(super) fn url_of_other(&self, url: &str, peer_urls: &[String]) -> String {
        let peer = if self.is_outside { None } else { peer_urls.iter().find_map(|url| authority_in(url)) };
        match unspecified(url).zip(peer.as_ref().map(Authority::host).or(self.host.as_deref())) {
            Some(((scheme, port), host)) => format!("{scheme}://{host}:{port}"),
            None => url.to_owned(),
        }
    }
}

fn bracketed(ip: IpAddr) -> String {
    if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }
}

fn authority_in(url: &str) -> Option<Authority> {
    MemberUrl::parse(url)?.authority()
}

/// The scheme and the port, if the URL has an unspecified address.
fn unspecified(url: &str) -> Option<(&str, u16)> {
    let url = MemberUrl::parse(url)?;
    let address = url.socket_address()?;
    address.ip().is_unspecified().then_some((url.scheme, address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(dialled: &str) -> ClientRoute {
        let local = "[::ffff:10.0.0.1]:2379".parse().expect("an address");
        ClientRoute::of(
            Some(&ReachedAddress { local, dialled: dialled.to_owned() }),
            &["http://10.0.0.1:2380".to_owned()],
            ["http://10.0.0.2:2380".to_owned()].iter(),
        )
    }

    #[test]
    fn a_client_is_sent_the_way_that_it_came() {
        for (dialled, own, other) in [
            ("10.0.0.1:2379", "10.0.0.1:2379", "10.0.0.2:22379"),
            ("etcd:2379", "etcd:2379", "10.0.0.2:22379"),
            ("localhost:2379", "localhost:2379", "localhost:22379"),
            ("127.0.0.1:32768", "127.0.0.1:32768", "127.0.0.1:22379"),
            ("[::1]:2379", "[::1]:2379", "[::1]:22379"),
            ("10.0.0.2:22379", "10.0.0.1:2379", "10.0.0.2:22379"),
            ("etcd.example", "etcd.example:2379", "10.0.0.2:22379"),
            ("#initially=[a;b]", "[::]:2379", "10.0.0.2:22379"),
            ("etcd-endpoints", "[::]:2379", "10.0.0.2:22379"),
        ] {
            assert_eq!(route(dialled).own_url("https://[::]:2379"), format!("https://{own}"));
            let peers = ["http://10.0.0.2:2380".to_owned()];
            assert_eq!(route(dialled).url_of_other("http://0.0.0.0:22379", &peers), format!("http://{other}"));
        }
    }

    #[test]
    fn a_client_is_not_sent_to_a_network_that_only_peers_use() {
        for (dialled, own, other, listed) in [
            ("10.1.0.1", "10.2.0.1", "10.2.0.2", "10.1.0.1"),
            ("127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.1"),
            ("127.0.0.1", "10.2.0.1", "10.2.0.2", "10.2.0.2"),
        ] {
            let dialled = format!("{dialled}:2379");
            let reached = ReachedAddress { local: dialled.parse().expect("an address"), dialled };
            let [own, other] = [own, other].map(|host| [format!("http://{host}:2380")]);
            let route = ClientRoute::of(Some(&reached), &own, other.iter());
            assert_eq!(route.url_of_other("http://0.0.0.0:7", &other), format!("http://{listed}:7"));
        }
    }

    #[test]
    fn containers_that_share_a_host_are_listed_at_that_host() {
        let reached =
            ReachedAddress { local: "172.17.0.2:2379".parse().expect("an address"), dialled: "host:12379".into() };
        let route = ClientRoute::of(Some(&reached), &["http://host:12380".into()], ["http://host:22380".into()].iter());
        assert_eq!(route.own_url("http://0.0.0.0:2379"), "http://host:12379");
    }

    #[test]
    fn other_ports_and_specified_addresses_stay() {
        let listed = ["http://0.0.0.0:7", "http://a.example:2379", "unix://a"].map(|url| route("b:1").own_url(url));
        assert_eq!(listed, ["http://b:7", "http://a.example:2379", "unix://a"]);
        assert_eq!(route("a:2379").url_of_other("http://0.0.0.0:7", &["http://b:8".to_owned()]), "http://b:7");
        assert_eq!(ClientRoute::of(None, &[], [].iter()).own_url("http://0.0.0.0:1"), "http://127.0.0.1:1");
    }
}
