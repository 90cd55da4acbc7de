//! Replaces an unspecified address in a member's URL by one that the asking client can reach.

use std::net::{IpAddr, SocketAddr};

use http::uri::Authority;
use rpc_net::edge::{ReachedAddress, host_name};

/// The way by which a client has come to this server.
pub(super) struct ClientRoute {
    /// The host that it has dialled. If that is unknown, it is loopback, where an unspecified address leads too.
    host: String,
    /// The port that it has arrived at, and the one that it has dialled.
    ports: Option<(u16, u16)>,
    /// True behind a published port or a tunnel. The members' network is then out of its reach.
    is_forwarded: bool,
}

impl ClientRoute {
    pub(super) fn of(reached: Option<&ReachedAddress>) -> ClientRoute {
        let dialled = reached.and_then(|reached| Some((reached.local, reached.dialled.parse::<Authority>().ok()?)));
        // Some libraries send a name of their own as the authority, without a port.
        let Some((port, (local, dialled))) = dialled.and_then(|both| Some((both.1.port_u16()?, both))) else {
            return ClientRoute { host: "127.0.0.1".to_owned(), ports: None, is_forwarded: false };
        };

        let local_ip = local.ip().to_canonical();
        let is_other_host = match host_name(dialled.as_str()).parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => !local_ip.is_loopback(),
            Ok(ip) => ip.to_canonical() != local_ip,
            Err(_) => dialled.host() == "localhost" && !local_ip.is_loopback(),
        };
        let is_forwarded = is_other_host || port != local.port();
        ClientRoute { host: dialled.host().to_owned(), ports: Some((local.port(), port)), is_forwarded }
    }

    pub(super) fn own_url(&self, url: &str) -> String {
        let Some((scheme, port)) = unspecified(url) else { return url.to_owned() };
        let dialled = self.ports.filter(|(local, _)| *local == port).map(|(_, dialled)| dialled);
        format!("{scheme}://{}:{}", self.host, dialled.unwrap_or(port))
    }

    /// Within the members' network, another member has the same address for clients as for its peers.
    pub(super) fn url_of_other(&self, url: &str, peer_urls: &[String]) -> String {
        let Some((scheme, port)) = unspecified(url) else { return url.to_owned() };
        match peer_urls.iter().find_map(|url| address_in(url)) {
            Some((_, peer)) if !self.is_forwarded => format!("{scheme}://{}", SocketAddr::new(peer.ip(), port)),
            _ => format!("{scheme}://{}:{port}", self.host),
        }
    }
}

fn address_in(url: &str) -> Option<(&str, SocketAddr)> {
    let (scheme, rest) = url.split_once("://")?;
    Some((scheme, rest.parse().ok()?))
}

/// The scheme and the port, if the URL has an unspecified address.
fn unspecified(url: &str) -> Option<(&str, u16)> {
    let (scheme, address) = address_in(url)?;
    address.ip().is_unspecified().then_some((scheme, address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(dialled: &str) -> ClientRoute {
        let local = "[::ffff:10.0.0.1]:2379".parse().expect("an address");
        ClientRoute::of(Some(&ReachedAddress { local, dialled: dialled.to_owned() }))
    }

    #[test]
    fn a_client_is_sent_the_way_that_it_came() {
        for (dialled, own, other) in [
            ("10.0.0.1:2379", "10.0.0.1:2379", "10.0.0.2:22379"),
            ("etcd:2379", "etcd:2379", "10.0.0.2:22379"),
            ("localhost:2379", "localhost:2379", "localhost:22379"),
            ("127.0.0.1:32768", "127.0.0.1:32768", "127.0.0.1:22379"),
            ("[::1]:2379", "[::1]:2379", "[::1]:22379"),
            ("#initially=[a;b]", "127.0.0.1:2379", "10.0.0.2:22379"),
            ("etcd-endpoints", "127.0.0.1:2379", "10.0.0.2:22379"),
        ] {
            assert_eq!(route(dialled).own_url("https://[::]:2379"), format!("https://{own}"));
            let peers = ["http://10.0.0.2:2380".to_owned()];
            assert_eq!(route(dialled).url_of_other("http://0.0.0.0:22379", &peers), format!("http://{other}"));
        }
    }

    #[test]
    fn other_ports_and_specified_addresses_stay() {
        let listed = ["http://0.0.0.0:7", "http://a.example:2379", "unix://a"].map(|url| route("b:1").own_url(url));
        assert_eq!(listed, ["http://b:7", "http://a.example:2379", "unix://a"]);
        assert_eq!(ClientRoute::of(None).own_url("http://0.0.0.0:1"), "http://127.0.0.1:1");
    }
}
