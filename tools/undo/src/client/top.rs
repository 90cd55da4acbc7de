//! Requests the table that `sternpost top` prints, and converts it to JSON.

use objects::escaped_line;
use serde_json::{Value, json};
use tonic::Status;

use super::ApiClient;
use crate::pb;
use crate::pb::top_member::State;

impl ApiClient {
    pub async fn top(&self, request: pb::TopRequest) -> Result<pb::TopResponse, Status> {
        self.call("/sternpost.v1.Activity/Top", request).await
    }
}

/// Builds the JSON object that `top -o json` prints.
pub fn top_json(table: &pb::TopResponse) -> Value {
    let largest = table.largest.iter();
    let largest = largest
        .map(|large| json!({"key": escaped_line(&large.key), "is_prefix": large.is_prefix, "bytes": large.bytes}));
    json!({
        "revision": table.revision,
        "sampled": table.is_sampled,
        "groups": table.groups,
        "rows": table.rows.iter().map(row).collect::<Value>(),
        "rest": table.rest.as_ref().map(row),
        "total": table.total.as_ref().map(row),
        "hottest": table.hottest.iter().map(hot_key).collect::<Value>(),
        "contended": table.contended.iter().map(hot_key).collect::<Value>(),
        "largest": largest.collect::<Value>(),
        "sizes": table.sizes.map(|count| json!({"revision": count.revision, "age_ms": count.age_ms})),
        "full_store": Some(&table.full_store).filter(|advice| !advice.is_empty()),
        "counting": table.is_counting,
        "count_failure": Some(&table.count_failure).filter(|why| !why.is_empty()),
        "members": table.members.iter().map(member).collect::<Value>(),
    })
}

fn hot_key(hot: &pb::HotKey) -> Value {
    json!({
        "key": escaped_line(&hot.key),
        "is_prefix": hot.is_prefix,
        "writes_per_second": rounded(hot.writes),
        "reads_per_second": rounded(hot.reads),
        "conflicts_per_second": rounded(hot.conflicts),
    })
}

fn row(row: &pb::TopRow) -> Value {
    json!({
        "name": row.name,
        "keys": row.sizes.map(|sizes| sizes.keys),
        "bytes": row.sizes.map(|sizes| sizes.bytes),
        "old_bytes": row.sizes.map(|sizes| sizes.old_bytes),
        "writes_per_second": rounded(row.writes),
        "written_bytes_per_second": rounded(row.written_bytes),
        "reads_per_second": rounded(row.reads),
        "watchers": row.watchers,
        "conflicts_per_second": rounded(row.conflicts),
    })
}

fn member(member: &pb::TopMember) -> Value {
    let state = match member.state() {
        State::Counted => "counted",
        State::Silent => "silent",
    };
    json!({"id": format!("{:x}", member.id), "name": member.name, "state": state})
}

fn rounded(rate: f64) -> f64 {
    (rate * 100.0).round() / 100.0
}
