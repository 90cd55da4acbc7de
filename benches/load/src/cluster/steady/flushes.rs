//! Counts Sternpost's flushes: a run without them would leave out the cost of the database file.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::Failure;
use crate::cluster::run::TIMEOUT;
use crate::cluster::store::Store;

const METRIC: &str = "sternpost_flush_duration_seconds_count";

/// The finished flushes of each member. Empty for etcd, which commits its file every 100 ms.
pub(super) struct FlushCounts(Vec<u64>);

impl FlushCounts {
    pub(super) async fn read(store: &Store<'_>) -> Result<FlushCounts, Failure> {
        let mut counts = Vec::new();
        for address in &store.metrics_addresses {
            let page = timeout(TIMEOUT, fetch_metrics(address)).await??;
            let count = page.lines().find_map(|line| line.strip_prefix(METRIC));
            counts.push(count.ok_or_else(|| format!("the metrics at {address} lack {METRIC}"))?.trim().parse()?);
        }
        Ok(FlushCounts(counts))
    }

    /// Returns the fewest flushes of a member since `earlier`. Errors: they are fewer than `needed`.
    pub(super) fn check_since(&self, earlier: &FlushCounts, needed: u64) -> Result<Option<u64>, Failure> {
        match self.0.iter().zip(&earlier.0).map(|(now, before)| now - before).min() {
            Some(fewest) if fewest < needed => {
                Err(format!("a server has made {fewest} of {needed} flushes; raise --steady, or lower --min-flushes")
                    .into())
            }
            fewest => Ok(fewest),
        }
    }
}

async fn fetch_metrics(address: &str) -> Result<String, Failure> {
    let mut socket = TcpStream::connect(address).await?;
    socket.write_all(format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;

    let mut page = String::new();
    socket.read_to_string(&mut page).await?;
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_must_flush_within_the_phase() {
        let before = FlushCounts(vec![5, 9, 5]);
        assert_eq!(FlushCounts(vec![8, 11, 8]).check_since(&before, 2).ok(), Some(Some(2)));
        assert!(FlushCounts(vec![8, 10, 8]).check_since(&before, 2).is_err());
    }
}
