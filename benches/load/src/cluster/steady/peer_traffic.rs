//! Counts the TCP segments with data between members, which works alike for any server and protocol.

use std::collections::BTreeMap;

use crate::Failure;
use crate::bench::data_volume::output;
use crate::cluster::store::Store;

/// The segments that each open socket has sent, by its local and remote address.
pub(super) struct PeerTraffic(BTreeMap<(String, String), u64>);

impl PeerTraffic {
    /// Reads both ends of each connection to a peer URL. `None` for one node. Errors: `ss` is missing, or counts nothing.
    pub(super) async fn read(store: &Store<'_>) -> Result<Option<PeerTraffic>, Failure> {
        if !store.has_own_members() {
            return Ok(None);
        }

        let ends = Vec::from_iter(store.peer_addresses().map(|address| format!("src {address} or dst {address}")));
        let filter = ends.join(" or ");
        let list =
            move || output("ss", &["--tcp", "--info", "--numeric", "--oneline", "state", "established", &filter]);
        let traffic = PeerTraffic::parse(&tokio::task::spawn_blocking(list).await??);

        if traffic.0.is_empty() {
            return Err("ss shows no data between the members".into());
        }
        Ok(Some(traffic))
    }

    fn parse(listing: &str) -> PeerTraffic {
        let socket = |line: &str| {
            // The lengths of the two queues come first.
            let mut fields = line.split_whitespace().skip(2);
            let addresses = (fields.next()?.to_owned(), fields.next()?.to_owned());
            let segments = fields.find_map(|field| field.strip_prefix("data_segs_out:"))?;
            Some((addresses, segments.parse().ok()?))
        };
        PeerTraffic(listing.lines().filter_map(socket).collect())
    }

    /// A connection that was closed meanwhile does not count.
    pub(super) fn segments_since(&self, earlier: &PeerTraffic) -> u64 {
        self.0.iter().map(|(socket, now)| now.saturating_sub(earlier.0.get(socket).copied().unwrap_or(0))).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_segments_with_data_count() {
        let before = PeerTraffic::parse(
            "0 0 a:1 a:2 cubic segs_out:50 data_segs_out:10
             0 0 a:2 a:1 cubic segs_out:50 data_segs_in:10
             0 0 a:3 a:1 cubic segs_out:99 data_segs_out:99",
        );
        let after = PeerTraffic::parse(
            "0 0 a:1 a:2 cubic segs_out:90 data_segs_out:17 data_segs_in:3
             0 0 a:2 a:1 cubic segs_out:90 data_segs_out:3 data_segs_in:17",
        );
        assert_eq!(after.segments_since(&before), 10);
    }
}
