//! Lays the status out for people.

use std::collections::BTreeMap;

use objects::escaped_line;
use text::size;
use tools_undo::{pb, when};

use super::{StoreReport, alarms, live_bytes, role, state};
use crate::backup::span;
use crate::client::Client;
use crate::columns::{self, Align};
use crate::maintenance::{history_advice, is_notable, needs_compaction};

/// The verdict, the facts, the members, and the advice.
pub(super) fn lines(report: &StoreReport, client: &Client) -> Vec<String> {
    let overview = &report.overview;
    let mut lines = vec![format!("{} is {}", client.name(), report.verdict())];
    lines.extend(overview.replica.as_ref().map(|replica| replica.summary.clone()));
    for problem in &overview.problems {
        let level = if problem.is_grave { "ERROR" } else { "WARNING" };
        lines.push(format!("{level}: {}. {}", problem.headline, problem.advice));
    }

    lines.push(String::new());
    lines.extend(columns::lines(&[Align::Left; 2], &facts(report)));
    lines.push(String::new());
    lines.extend(members(&overview.members));

    let mut hints = overview.space.as_ref().map(|space| hints(space, client)).unwrap_or_default();
    if !overview.set_aside_folders.is_empty() {
        hints.push("Set-aside folders have old values, Secrets too. Delete those that you no longer need.".to_owned());
    }
    if !hints.is_empty() {
        lines.push(String::new());
        lines.extend(hints);
    }
    lines.iter().map(escaped_line).collect()
}

fn fact(name: &str, text: impl Into<String>) -> Vec<String> {
    vec![name.to_owned(), text.into()]
}

fn facts(report: &StoreReport) -> Vec<Vec<String>> {
    let StoreReport { status, overview } = report;
    let header = status.header.unwrap_or_default();
    let leader = report.leader().map_or("none", |leader| leader.name.as_str());
    let compacted = match overview.compacted {
        _ if overview.space.is_none() => String::new(),
        ..=0 => ", never compacted".to_owned(),
        revision => format!(", compacted at {revision}"),
    };
    let alarms = alarms(status);

    let mut facts = vec![
        fact("cluster", format!("{:x}", header.cluster_id)),
        fact("leader", leader),
        fact("revision", format!("{}{compacted}", header.revision)),
    ];
    if let Some(replica) = &overview.replica {
        facts.push(fact("source", replica.urls.join(",")));
        let hole = |hole: &pb::Hole| fact("hole", format!("missed the revisions {} to {}", hole.first, hole.last));
        facts.extend(replica.holes.iter().map(hole));
    }
    facts.extend(space(report));
    facts.push(fact("alarms", if alarms.is_empty() { "none".to_owned() } else { alarms.join(", ") }));
    if overview.space.is_some() {
        facts.push(fact("backup", overview.backup.as_ref().map_or_else(|| "none".to_owned(), backup)));
        facts.extend(certificates(overview));
        facts.extend(overview.set_aside_folders.iter().map(|folder| set_aside(folder, overview.now_ms)));
    }
    facts
}

fn space(report: &StoreReport) -> Vec<Vec<String>> {
    let status = &report.status;
    let on_disk = size::text(status.db_size.unsigned_abs());
    let Some(space) = &report.overview.space else {
        let quota = status.db_size_quota;
        let quota = if quota > 0 { format!(", quota {}", size::text(quota.unsigned_abs())) } else { String::new() };
        return vec![fact(
            "space",
            format!("{} in use, {on_disk} on disk{quota}", size::text(status.db_size_in_use.unsigned_abs())),
        )];
    };

    let limit = if space.is_limited_by_volume { "the volume" } else { "the quota" };
    let percent = space.used_bytes.saturating_mul(100) / space.limit_bytes.max(1);
    let [used, most] = [space.used_bytes, space.limit_bytes].map(size::text);
    let [at_most, at_least, about] = if space.is_counted { [""; 3] } else { ["at most ", "at least ", "about "] };
    let mut history = format!("{about}{}", size::text(space.history_bytes));
    if space.history_erased_ms > 0 {
        let time = when::full(space.history_erased_ms);
        history += &format!("; a compaction erased it below revision {} at {time}", space.history_erased_below);
    }
    vec![
        fact("space", format!("{used} in use, {percent} % of the {most} that {limit} allows; {on_disk} on disk")),
        fact("  live data", format!("{at_most}{}", size::text(live_bytes(space)))),
        fact("  old revisions", format!("{at_least}{}", size::text(space.old_revision_bytes))),
        fact("  kept history", if space.history_retention_ms == 0 { "off".to_owned() } else { history }),
    ]
}

fn backup(backup: &pb::OverviewBackup) -> String {
    if backup.revision == 0 {
        return "no upload is known yet".to_owned();
    }
    let oldest = if backup.oldest_ms > 0 { format!(" from {}", when::full(backup.oldest_ms)) } else { String::new() };
    format!("had every change {} ago; restores{oldest} up to revision {}", span(backup.lag_ms), backup.revision)
}

fn set_aside(folder: &pb::OverviewFolder, now_ms: u64) -> Vec<String> {
    let contents = match folder.written_ms {
        0 => "cannot be read".to_owned(),
        written_ms => format!("{}, {} old", size::text(folder.bytes), span(now_ms.saturating_sub(written_ms))),
    };
    fact("set aside", format!("{}: {contents}", folder.path))
}

/// One row for each file, with its earliest expiry.
fn certificates(overview: &pb::OverviewResponse) -> Vec<Vec<String>> {
    let mut earliest = BTreeMap::<&str, u64>::new();
    for certificate in &overview.certificates {
        let expiry_ms = earliest.entry(&certificate.file).or_insert(certificate.expiry_ms);
        *expiry_ms = certificate.expiry_ms.min(*expiry_ms);
    }
    if earliest.is_empty() {
        return vec![fact("certificates", "none")];
    }

    let row = |(file, expiry_ms): (&str, u64)| {
        let date = when::spelt(expiry_ms, "%F").unwrap_or_else(|| "a distant day".to_owned());
        match expiry_ms.checked_sub(overview.now_ms) {
            Some(left_ms) => fact("certificate", format!("{file} expires in {}, on {date}", span(left_ms))),
            None => fact("certificate", format!("{file} has expired on {date}")),
        }
    };
    earliest.into_iter().map(row).collect()
}

fn members(members: &[pb::OverviewMember]) -> Vec<String> {
    let heading = ["MEMBER", "ID", "ROLE", "STATE", "VERSION", "REVISION", "IN USE", "URLS", "LIMIT", "CERTIFICATES"];
    let heading = heading.map(str::to_owned).to_vec();
    let row = |member: &pb::OverviewMember| {
        let reported = if member.version.is_empty() {
            ["-"; 3].map(str::to_owned)
        } else {
            [member.version.clone(), member.revision.to_string(), size::text(member.used_bytes)]
        };
        let known = [member.name.clone(), format!("{:x}", member.id), role(member).to_owned(), state(member)];
        let limit = (member.limit_bytes > 0).then(|| size::text(member.limit_bytes));
        let expiry = match member.certificate_expiry_ms {
            0 => None,
            time_ms => when::spelt(time_ms, "until %F"),
        };
        let further = [limit, expiry].map(|text| text.unwrap_or_else(|| "-".to_owned()));
        known.into_iter().chain(reported).chain([member.urls.join(",")]).chain(further).collect()
    };

    let rows: Vec<Vec<String>> = [heading].into_iter().chain(members.iter().map(row)).collect();
    let mut aligns = [[Align::Left; 5].as_slice(), &[Align::Right, Align::Right, Align::Left]].concat();
    // The facts above have both for a single node.
    if members.len() > 1 && members.iter().any(|member| member.limit_bytes > 0) {
        aligns.extend([Align::Right, Align::Left]);
    }
    columns::lines(&aligns, &rows)
}

/// What frees the kinds of space that are worth it.
fn hints(space: &pb::OverviewSpace, client: &Client) -> Vec<String> {
    let mut hints = Vec::new();
    if needs_compaction(space) {
        hints.push(format!("Old revisions stay until `sternpost compact{}`.", client.connection().repeated()));
    }
    if is_notable(space.history_bytes, space) {
        hints.push(format!("Kept history outlasts a defrag: {}.", history_advice(space, client)));
    }
    hints
}
