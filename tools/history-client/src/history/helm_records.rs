//! Recognizes the records in which Helm keeps the revisions of a release.

use objects::ReadableValue;

use super::facts::text;

/// The key of a record up to its number, and that number. Keys are readable also if Secrets are encrypted.
pub(crate) fn release_of(key: &[u8]) -> Option<(&str, u64)> {
    let key = str::from_utf8(key).ok().filter(|key| key.contains("/sh.helm.release.v1."))?;
    let (release, number) = key.rsplit_once(".v")?;
    Some((release, number.parse().ok()?))
}

/// True for a readable record that Helm has written in the middle of a run. Such a record blocks the next upgrade.
pub(crate) fn is_unfinished(key: &[u8], value: &[u8]) -> bool {
    release_of(key).is_some()
        && ReadableValue::of(value).object().is_some_and(|record| {
            let status = text(record, "/metadata/labels/status");
            status.starts_with("pending-") || status == "uninstalling"
        })
}
