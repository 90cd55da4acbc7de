//! Reads an audit log.

use std::path::Path;
use std::time::{Duration, Instant};

/// Waits for a line with all of these parts. Returns the lines up to it.
pub async fn await_line(path: &Path, parts: &[&str]) -> Vec<String> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let is_awaited = |line: &str| line.ends_with('\n') && parts.iter().all(|part| line.contains(part));
        if let Some(last) = text.split_inclusive('\n').position(is_awaited) {
            return text.lines().take(last + 1).map(str::to_owned).collect();
        }

        assert!(Instant::now() < deadline, "no line has {parts:?}:\n{text}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
