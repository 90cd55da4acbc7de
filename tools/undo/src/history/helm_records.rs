//! Recognizes Helm's release records (`sh.helm.release.v1.*`), and tells from them which changes one Helm command made.

use objects::ReadableValue;
use serde_json::Value;

use super::batch_entry::{BatchEntry, WriteKind};
use super::batches::{ChangeBatch, PAUSE_MS};
use super::facts::text;

const RECORD: &str = "/sh.helm.release.v1.";

/// Splits the key of a Helm release record into the part before `.vN` and the release revision N. `None` for other
/// keys. It uses only the key, so it works for encrypted Secrets too.
pub(crate) fn release_of(key: &[u8]) -> Option<(&str, u64)> {
    let key = str::from_utf8(key).ok().filter(|key| key.contains(RECORD))?;
    let (release, number) = key.rsplit_once(".v")?;
    Some((release, number.parse().ok()?))
}

/// True for a Helm release record whose status is `pending-*` or `uninstalling`. Such a record blocks the next upgrade.
/// False if the record is encrypted.
pub(crate) fn is_unfinished(key: &[u8], value: &[u8]) -> bool {
    is_at_work(&status_of(key, value))
}

pub(crate) fn is_uninstalling(key: &[u8], value: &[u8]) -> bool {
    status_of(key, value) == "uninstalling"
}

/// Returns the `status` label of a Helm release record. Empty for an encrypted record, and for any other key.
fn status_of(key: &[u8], value: &[u8]) -> String {
    let record = release_of(key).map(|_| ReadableValue::of(value));
    record
        .as_ref()
        .and_then(ReadableValue::object)
        .map_or("", |record| text(record, "/metadata/labels/status"))
        .to_owned()
}

/// Ties a changed key to a Helm release. The key is a release record, or an object that the release manages.
#[derive(Clone, Debug)]
pub(super) struct HelmPart {
    /// The Helm release, as `NAMESPACE/NAME`.
    pub(super) release: String,
    /// The `status` label of a release record; `None` for an object of the release. Empty if the record is encrypted.
    pub(super) status: Option<String>,
}

impl HelmPart {
    pub(super) fn of(key: &[u8], namespace: Option<&str>, object: &Value) -> Option<HelmPart> {
        if let Some((_, name)) = release_of(key).and_then(|(start, _)| start.rsplit_once(RECORD)) {
            let status = Some(text(object, "/metadata/labels/status").to_owned());
            return Some(HelmPart { release: format!("{}/{name}", namespace?), status });
        }

        let annotations = object.get("metadata")?.get("annotations")?;
        let part = |name: &str| annotations.get(name)?.as_str();
        let release = format!("{}/{}", part("meta.helm.sh/release-namespace")?, part("meta.helm.sh/release-name")?);
        Some(HelmPart { release, status: None })
    }
}

/// The progress of a Helm run: an install, upgrade, rollback or uninstall. A run lasts from the first write of its
/// release record to the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HelmStage {
    AtWork,
    /// The run is near its end: it has written an older record (to mark it superseded), or it is a first install and
    /// has written objects. If the run's own record is encrypted, the next write of that record ends the run.
    Ending,
    Over,
}

impl ChangeBatch {
    /// Returns the Helm release as `NAMESPACE/NAME`, unescaped. `None` if the batch is not a run of Helm.
    pub fn release(&self) -> Option<&str> {
        self.helm.and(self.first().helm.as_ref()).map(|part| part.release.as_str())
    }

    /// True if the batch is a `helm uninstall`. That begins with an edit of the record; every other run creates a
    /// record.
    pub(crate) fn is_uninstall(&self) -> bool {
        self.helm.is_some() && self.first().kind == WriteKind::Edit
    }

    pub(super) fn begins_helm_run(&self) -> bool {
        let status = self.first().helm.as_ref().and_then(|part| part.status.as_deref());
        self.count == 1 && !self.has_deletion && status.is_some_and(|status| status.is_empty() || is_at_work(status))
    }

    /// Returns the stage of this Helm run after `entry`, a change of its release. `None` if the run has not made that
    /// change.
    pub(super) fn helm_stage_after(&self, entry: &BatchEntry) -> Option<HelmStage> {
        let stage = self.helm.filter(|stage| *stage != HelmStage::Over)?;
        let record = self.first();
        let status = entry.helm.as_ref()?.status.as_deref();
        let is_encrypted = record.helm.as_ref()?.status.as_deref()?.is_empty();
        let is_uninstall = self.is_uninstall();
        let is_soon = self.reaches(entry.moment, PAUSE_MS);
        let is_same_tool = entry.tool == if is_encrypted { "helm" } else { &record.tool };

        let has_made = match (status, entry.kind) {
            (_, WriteKind::Deletion) if is_uninstall => is_soon || !is_encrypted,
            (Some(_), WriteKind::Edit) => !(is_encrypted && is_uninstall),
            (Some(_), _) => false,
            // An upgrade deletes the objects that its chart has dropped right after its other writes. A deletion after
            // a pause is somebody else's.
            (None, WriteKind::Deletion) => is_soon && !self.keys.contains(&entry.key_hash),
            (None, _) => !is_uninstall && (is_same_tool || (is_soon && entry.tool.is_empty())),
        };
        let next = match status {
            Some(_) if entry.key != record.key => HelmStage::Ending,
            Some(status) if is_at_work(status) && entry.kind == WriteKind::Edit => stage,
            // This write of an encrypted record does not end the run, because Helm also writes the record before each
            // hook.
            Some("") if stage == HelmStage::AtWork && !is_uninstall => stage,
            Some(_) => HelmStage::Over,
            None if matches!(release_of(&record.key), Some((_, 1))) => HelmStage::Ending,
            None => stage,
        };
        has_made.then_some(next)
    }
}

fn is_at_work(status: &str) -> bool {
    status.starts_with("pending-") || status == "uninstalling"
}
