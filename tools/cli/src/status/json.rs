//! The status as one line of JSON. What the server does not tell is null.

use objects::escaped_json;
use serde_json::{Value, json};
use tools_undo::pb;

use super::{StoreReport, alarms, live_bytes, role, state};
use crate::client::Client;

pub(super) fn line(report: &StoreReport, client: &Client) -> String {
    let StoreReport { status, overview } = report;
    let header = status.header.unwrap_or_default();
    let space = overview.space.as_ref();
    let problem = |problem: &pb::OverviewProblem| json!({"grave": problem.is_grave, "headline": problem.headline, "advice": problem.advice});
    let backup = |backup: &pb::OverviewBackup| json!({"lag_ms": backup.lag_ms, "revision": backup.revision, "oldest_ms": backup.oldest_ms});
    let certificate = |one: &pb::OverviewCertificate| json!({"role": one.role, "file": one.file, "subject": one.subject, "expiry_ms": one.expiry_ms});
    let folder = |one: &pb::OverviewFolder| json!({"path": one.path, "bytes": one.bytes, "written_ms": one.written_ms});

    let whole = json!({
        "endpoint": client.name(),
        "state": report.verdict(),
        "problems": overview.problems.iter().map(problem).collect::<Value>(),
        "cluster": format!("{:x}", header.cluster_id),
        "leader": report.leader().map(|leader| &leader.name),
        "revision": header.revision,
        "compacted": space.map(|_| overview.compacted.max(0)),
        "space": {
            "used_bytes": space.map_or(status.db_size_in_use.unsigned_abs(), |space| space.used_bytes),
            "limit_bytes": status.db_size_quota,
            "disk_bytes": status.db_size,
            "live_bytes": space.map(live_bytes),
            "old_revision_bytes": space.map(|space| space.old_revision_bytes),
            "history_bytes": space.map(|space| space.history_bytes),
            "history_erased_ms": space.map(|space| space.history_erased_ms).filter(|time_ms| *time_ms > 0),
            "is_counted": space.map(|space| space.is_counted),
        },
        "alarms": alarms(status),
        "backup": overview.backup.as_ref().map(backup),
        "replica": overview.replica.as_ref().map(replica),
        "certificates": space.map(|_| overview.certificates.iter().map(certificate).collect::<Value>()),
        "set_aside": space.map(|_| overview.set_aside_folders.iter().map(folder).collect::<Value>()),
        "members": overview.members.iter().map(member).collect::<Value>(),
    });
    escaped_json(&whole, false)
}

fn replica(replica: &pb::Replica) -> Value {
    json!({
        "cluster": format!("{:x}", replica.cluster_id),
        "urls": replica.urls,
        "state": replica.state().as_str_name().to_lowercase(),
        "lag_ms": replica.lag_ms,
        "hashes": replica.hashes().as_str_name().to_lowercase(),
        "compared_ms": replica.compared.map(|compared| compared.time_ms),
        "holes": replica.holes.iter().map(|hole| json!({"first": hole.first, "last": hole.last})).collect::<Value>(),
    })
}

fn member(member: &pb::OverviewMember) -> Value {
    let reported = if member.version.is_empty() { None } else { Some(member) };
    json!({
        "id": format!("{:x}", member.id),
        "name": member.name,
        "role": role(member),
        "state": state(member),
        "urls": member.urls,
        "version": reported.map(|reported| &reported.version),
        "revision": reported.map(|reported| reported.revision),
        "used_bytes": reported.map(|reported| reported.used_bytes),
        "limit_bytes": Some(member.limit_bytes).filter(|bytes| *bytes > 0),
        "certificate_expiry_ms": Some(member.certificate_expiry_ms).filter(|time_ms| *time_ms > 0),
    })
}
