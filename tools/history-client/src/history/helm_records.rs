//! Recognizes the records in which Helm keeps the revisions of a release, and the runs of Helm that they prove.

use bytes::Bytes;
use objects::ReadableValue;
use serde_json::Value;

use super::batch_entry::{BatchEntry, WriteKind, hash};
use super::batches::{ChangeBatch, PAUSE_MS};
use super::bookkeeping::UNDO_MANAGER;
use super::facts::text;

const RECORD: &str = "/sh.helm.release.v1.";

/// The key of a record up to its number, and that number. Keys are readable also if Secrets are encrypted.
pub(crate) fn release_of(key: &[u8]) -> Option<(&str, u64)> {
    let key = str::from_utf8(key).ok().filter(|key| key.contains(RECORD))?;
    let (release, number) = key.rsplit_once(".v")?;
    Some((release, number.parse().ok()?))
}

/// True for a readable record that Helm has written in the middle of a run. Such a record blocks the next upgrade.
pub(crate) fn is_unfinished(key: &[u8], value: &[u8]) -> bool {
    release_of(key).is_some()
        && ReadableValue::of(value).object().is_some_and(|record| is_at_work(text(record, "/metadata/labels/status")))
}

/// What an object is to Helm. A release is spelt `NAMESPACE/NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HelmPart {
    /// The status is empty if the record is encrypted.
    Record {
        release: String,
        status: String,
    },
    Object {
        release: String,
    },
    /// A hook does not name its release.
    Hook,
}

impl HelmPart {
    pub(super) fn of(key: &[u8], namespace: &str, object: &Value) -> Option<HelmPart> {
        if let Some((_, name)) = release_of(key).and_then(|(start, _)| start.rsplit_once(RECORD)) {
            let status = text(object, "/metadata/labels/status").to_owned();
            return Some(HelmPart::Record { release: format!("{namespace}/{name}"), status });
        }

        let annotations = object.pointer("/metadata/annotations")?;
        if annotations.get("helm.sh/hook").is_some() {
            return Some(HelmPart::Hook);
        }
        let name = annotations.get("meta.helm.sh/release-name")?.as_str()?;
        Some(HelmPart::Object { release: format!("{}/{name}", text(annotations, "/meta.helm.sh~1release-namespace")) })
    }

    pub(super) fn release(&self) -> &str {
        match self {
            HelmPart::Record { release, .. } | HelmPart::Object { release } => release,
            HelmPart::Hook => HelmRun::ANY,
        }
    }

    pub(super) fn is_record(&self) -> bool {
        matches!(self, HelmPart::Record { .. })
    }
}

/// One install, upgrade, rollback or uninstall. It lasts from the first write of its record to the last.
#[derive(Debug)]
pub(super) struct HelmRun {
    pub(super) release: String,
    record: Bytes,
    /// An encrypted record's next write ends the run: the previous record is superseded, or a first install has objects.
    may_end: bool,
    is_over: bool,
}

impl HelmRun {
    /// Stands for the release whose record was written last.
    pub(super) const ANY: &str = "";

    /// An uninstall begins with an edit of the record, and every other run with a new record.
    pub(super) fn begun_by(changes: &ChangeBatch) -> Option<HelmRun> {
        let entry = changes.first();
        let Some(HelmPart::Record { release, status }) = &entry.helm else { return None };
        let begins = entry.kind != WriteKind::Deletion && (status.is_empty() || is_at_work(status));
        (begins && changes.count == 1 && entry.tool != UNDO_MANAGER).then(|| HelmRun {
            release: release.clone(),
            record: entry.key.clone(),
            may_end: false,
            is_over: false,
        })
    }

    /// True if a change belongs to this run, which is `batch`. `part` is what the changed object is to Helm.
    pub(super) fn has_made(&self, batch: &ChangeBatch, entry: &BatchEntry, part: &HelmPart) -> bool {
        let first = batch.first();
        let is_uninstall = first.kind == WriteKind::Edit;
        let is_soon = batch.reaches(entry.moment, PAUSE_MS);
        let is_same_tool = entry.tool == if first.tool.is_empty() { "helm" } else { &first.tool };

        match (part, entry.kind) {
            (HelmPart::Record { .. }, WriteKind::Deletion) => is_uninstall && (is_soon || !self.is_over),
            _ if self.is_over => false,
            (HelmPart::Record { .. }, WriteKind::Creation) => false,
            // An encrypted record may be one that an undo has restored, or the end of a run that was not recognized.
            (HelmPart::Record { status, .. }, _) if status.is_empty() => !is_uninstall && (is_soon || batch.count > 1),
            (HelmPart::Record { .. }, _) => entry.tool != UNDO_MANAGER,
            // An upgrade deletes at once what its chart has dropped. A later deletion is somebody else's.
            (HelmPart::Object { .. }, WriteKind::Deletion) => {
                let is_uninstalling =
                    matches!(&first.helm, Some(HelmPart::Record { status, .. }) if !status.is_empty());
                (is_soon || (is_uninstall && is_uninstalling)) && !batch.keys.contains(&hash(&entry.key))
            }
            (HelmPart::Object { .. }, _) => is_same_tool || (is_soon && entry.tool.is_empty()),
            (HelmPart::Hook, kind) => {
                (is_same_tool || kind == WriteKind::Deletion)
                    && (entry.namespace.is_none() || entry.namespace == first.namespace)
            }
        }
    }

    /// Takes the run's next change. Helm also writes its record before each hook.
    pub(super) fn follow(&mut self, entry: &BatchEntry) {
        match &entry.helm {
            Some(HelmPart::Record { status, .. }) if entry.key == self.record => {
                let goes_on = if status.is_empty() { !self.may_end } else { is_at_work(status) };
                self.is_over |= entry.kind == WriteKind::Deletion || !goes_on;
            }
            Some(HelmPart::Record { .. }) => self.may_end = true,
            Some(HelmPart::Object { .. }) => self.may_end |= matches!(release_of(&self.record), Some((_, 1))),
            _ => {}
        }
    }
}

fn is_at_work(status: &str) -> bool {
    status.starts_with("pending-") || status == "uninstalling"
}
