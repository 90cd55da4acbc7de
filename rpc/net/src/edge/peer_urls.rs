//! Compares peer URLs by the addresses that they stand for.

use std::collections::BTreeSet;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use super::member_url::MemberUrl;

/// How long a name may fail to resolve, as in etcd. The name of a new pod appears with a delay.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
const LOOKUP_PAUSE: Duration = Duration::from_millis(500);

/// True if each URL of one list has a URL with the same scheme and a common address in the other. Blocks to look names
/// up, unless the lists are spelt alike. The error names the URL that did not resolve in time.
pub fn are_same(these: &[String], those: &[String], timeout: Duration) -> Result<bool, String> {
    if these == those {
        return Ok(true);
    }
    if outline(these) != outline(those) {
        return Ok(false);
    }
    let deadline = Instant::now() + timeout;
    let resolve_all = |urls: &[String]| urls.iter().map(|url| resolve(url, deadline)).collect::<Result<Vec<_>, _>>();
    let these = resolve_all(these)?;
    let those = resolve_all(those)?;
    Ok(are_among(&these, &those) && are_among(&those, &these))
}

/// Each address with the scheme of its URL.
type Addresses = BTreeSet<(String, SocketAddr)>;

fn are_among(urls: &[Addresses], others: &[Addresses]) -> bool {
    urls.iter().all(|url| others.iter().any(|other| !url.is_disjoint(other)))
}

/// Schemes and ports, which no lookup changes.
fn outline(urls: &[String]) -> Vec<[Option<&str>; 2]> {
    let mut outline: Vec<_> = urls.iter().map(|url| [url.split(':').next(), url.rsplit(':').next()]).collect();
    outline.sort_unstable();
    outline
}

fn resolve(url: &str, deadline: Instant) -> Result<Addresses, String> {
    let MemberUrl { scheme, address } = MemberUrl::parse(url).ok_or_else(|| format!("{url} is no URL"))?;
    loop {
        match address.to_socket_addrs() {
            Ok(found) => return Ok(found.map(|address| (scheme.to_owned(), address)).collect()),
            Err(error) if Instant::now() >= deadline => return Err(format!("{url} does not resolve: {error}")),
            Err(_) => std::thread::sleep(LOOKUP_PAUSE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_the_same_if_scheme_address_and_port_are() {
        let list = |urls: &str| urls.split(',').map(str::to_owned).collect::<Vec<_>>();
        for (these, those, expected) in [
            ("http://localhost:1", "http://127.0.0.1:1", true),
            ("http://[::1]:1", "http://[0:0::1]:1", true),
            ("http://localhost:1,https://127.0.0.2:2", "https://127.0.0.2:2,http://127.0.0.1:1", true),
            ("http://localhost:1", "https://127.0.0.1:1", false),
            ("http://localhost:1", "http://127.0.0.1:2", false),
            ("http://localhost:1", "http://127.0.0.2:1", false),
            ("http://localhost:1,http://127.0.0.1:1", "http://127.0.0.1:1,http://127.0.0.2:1", false),
        ] {
            assert_eq!(are_same(&list(these), &list(those), Duration::ZERO), Ok(expected), "{these} and {those}");
        }
    }
}
