//! One spelling for each value of a flag, so that two sources or two members can be compared.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use compaction::Policy;
use text::{duration, number, size};

use super::grammar::{Given, switch};
use super::settings::Settings;
use super::table::{EFFECTIVE, Flag, Kind};

/// The flags in which the members of a cluster must agree. Otherwise a client's result depends on the member that it
/// calls, or on the leader.
const SHARED: [&str; 8] = [
    "election-timeout",
    "heartbeat-interval",
    "history-max-bytes",
    "history-plaintext-secrets",
    "history-retention",
    "history-skip",
    "max-request-bytes",
    "max-txn-ops",
];

/// The values of those flags by name, and of two more whose spelling does not tell their meaning.
pub(super) fn shared_flags(given: &Given, settings: &Settings) -> BTreeMap<String, String> {
    let quota = settings.storage.quota_bytes.map_or_else(|| "none".to_owned(), |bytes| bytes.to_string());
    let retention = match settings.retention {
        Policy::KeepAll => "none".to_owned(),
        Policy::Age(period) => duration::go_text(period),
        Policy::Revisions(count) => format!("{count} revisions"),
    };

    let shared = EFFECTIVE.iter().filter(|flag| SHARED.contains(&flag.name));
    let shared = shared.map(|flag| (flag.name, in_force(flag, given)));
    let all = shared.chain([("quota-backend-bytes", quota), ("auto-compaction-retention", retention)]);
    all.map(|(name, value)| (name.to_owned(), value)).collect()
}

pub(super) fn in_force(flag: &Flag, given: &Given) -> String {
    match given.get(flag.name) {
        Some(value) => canonical(flag.kind, value),
        // To set this flag keeps more history, also with the value of its default.
        None if flag.name == "history-retention" => "unset".to_owned(),
        None => canonical(flag.kind, flag.default),
    }
}

/// A text that is no value of its kind stays as it is.
pub(super) fn canonical(kind: Kind, value: &str) -> String {
    let in_units = |unit| duration::in_units(value, unit).ok().map(|count| count.to_string());
    let parsed = match kind {
        Kind::Switch => switch(value).ok().map(|is_on| is_on.to_string()),
        Kind::Count => number::parse::<u64>(value).ok().map(|count| count.to_string()),
        Kind::Size | Kind::SignedSize => size::parse::<i64>(value).ok().map(|bytes| bytes.to_string()),
        Kind::Duration => duration::parse(value).ok().map(duration::go_text),
        Kind::Milliseconds => in_units(Duration::from_millis(1)),
        Kind::Seconds => in_units(Duration::from_secs(1)),
        // The order of a list's items means nothing.
        Kind::Text | Kind::Choice(_) => Some(Vec::from_iter(BTreeSet::from_iter(text::flag::items(value))).join(",")),
    };
    parsed.unwrap_or_else(|| value.to_owned())
}
