//! Counts Sternpost's flushes: a run without them would leave out the cost of the database file.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::Failure;
use crate::bench::figures::{Figures, set_figure};
use crate::bench::server::Server;

const METRIC: &str = "sternpost_flush_duration_seconds_count";
const TIMEOUT: Duration = Duration::from_secs(60);

/// The finished flushes of each member. Empty for etcd, which commits its file every 100 ms.
pub(crate) struct FlushCounts(Vec<u64>);

impl FlushCounts {
    pub(crate) async fn read(servers: impl IntoIterator<Item = &Server>) -> Result<FlushCounts, Failure> {
        let mut counts = Vec::new();
        for address in servers.into_iter().filter_map(|server| server.metrics_address.as_ref()) {
            let page = timeout(TIMEOUT, fetch_metrics(address)).await??;
            let count = page.lines().find_map(|line| line.strip_prefix(METRIC));
            counts.push(count.ok_or_else(|| format!("the metrics at {address} lack {METRIC}"))?.trim().parse()?);
        }
        Ok(FlushCounts(counts))
    }

    /// Adds the figure `flushes`, the fewest of a member since `earlier`, and returns it.
    pub(crate) fn record_since(&self, earlier: &FlushCounts, figures: &mut Figures) -> Option<u64> {
        let fewest = self.0.iter().zip(&earlier.0).map(|(now, before)| now - before).min()?;
        set_figure(figures, "flushes", fewest as f64);
        Some(fewest)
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
    fn the_member_with_the_fewest_flushes_counts() {
        let mut figures = Figures::new();
        assert_eq!(FlushCounts(vec![8, 10, 8]).record_since(&FlushCounts(vec![5, 9, 5]), &mut figures), Some(1));
        assert_eq!(figures.get("flushes"), Some(&1.0));
    }
}
