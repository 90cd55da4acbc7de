//! The undo without a moment: turns revisions, or a key's last change, into the request for a plan.

use bytes::Bytes;
use tools_history_client::when::{self, When};
use tools_history_client::{ChosenChanges, LastChange, LastChangeKind, RevisionSet, UndoKind, UndoTarget};

use super::HistoryRun;
use crate::console::counted;
use crate::error::{CommandError, note};

pub(super) const SEVERAL_KEYS: &str = "several keys need revisions or a moment: give FIRST..LAST as `sternpost history` \
    prints it, --to WHEN or --deleted --since WHEN, or name one as TYPE/NAME";
const CLUSTER_WIDE: &str = "this cluster-wide object was changed meanwhile, and stays; the commands that `sternpost history` prints cover whole batches";

/// The changes that an undo reverses, and the moment before them.
pub(super) struct ImpliedMoment {
    pub(super) kind: UndoKind,
    pub(super) changes: ChosenChanges,
    pub(super) revision: i64,
    /// The revision at which the change was the last one.
    pub(super) now: i64,
    /// Names the change.
    pub(super) heading: String,
    /// The arguments that say the same, as in ` with --deleted --since 7 --until 9`.
    pub(super) flags: String,
    pub(super) warnings: Vec<(Bytes, String)>,
}

/// The flags that limit or widen the changes that an undo without a moment reverses.
#[derive(Clone, Copy)]
pub(super) struct Undoable {
    pub(super) only_deletion: bool,
    pub(super) creation: bool,
}

impl HistoryRun<'_> {
    pub(super) async fn choose_revisions(&mut self, revisions: &RevisionSet) -> Result<ImpliedMoment, CommandError> {
        let now = self.ask_for(When::AgoMs(0), false).await?.now.unwrap_or_default().revision;
        if revisions.last() > now {
            return Err(format!("{} is a future revision: the store is at revision {now}", revisions.last()).into());
        }
        let revision = (revisions.first() - 1).max(1);
        self.ask_for(When::Revision(revision), false).await?;

        let changes = ChosenChanges::find(self.client, &self.selection, revisions).await?;
        self.selection = self.selection.for_keys(changes.keys()).map_err(|several| several.to_string())?;
        let heading = format!("undoing {} of the revisions {revisions}", counted(changes.count() as u64, "change"));

        let mut warnings = Vec::new();
        if let Some(widened) = self.selection.widened() {
            for key in ChosenChanges::find(self.client, &widened, revisions).await?.keys() {
                if widened.kube_registry().parse(key).is_some_and(|object| object.own_namespace().is_none()) {
                    warnings.push((key.clone(), CLUSTER_WIDE.to_owned()));
                }
            }
        }
        Ok(ImpliedMoment { kind: UndoKind::Changes, changes, revision, now, heading, flags: String::new(), warnings })
    }

    /// A deleted namespace or definition includes its objects, if the user has named it as an object. An edited one does not.
    pub(super) async fn imply_moment(&mut self, undoable: Undoable) -> Result<ImpliedMoment, CommandError> {
        if self.selection.named_key().is_none() {
            return Err(CommandError::Usage(SEVERAL_KEYS.to_owned()));
        }
        let resolved = self.ask_for(When::AgoMs(0), false).await?;
        self.check_known(&resolved).await?;

        let label = self.selection.label();
        let now = resolved.now.unwrap_or_default().revision;
        let last = LastChange::find(self.client, &self.selection, now).await?;
        if let Some(last) = last.as_ref().filter(|last| last.kind == LastChangeKind::Revival) {
            let since = last.before_deletion(self.client, &self.selection).await?;
            // An undo looks for dependents only if it restores their owner.
            self.include_contents();
            let remedy = if self.selection.is_one_key() {
                let cluster = self.selection.cluster_flag(self.selection.cluster_of(&self.selection.keys.key));
                format!("`sternpost history --deleted --since {since}{cluster}` lists")
            } else {
                format!("--deleted --since {since} --until {now} restores")
            };
            return Err(format!(
                "nothing to undo: the deletion of {label} was stopped ({}); {remedy} what a controller has still deleted",
                when::moment(last.moment)
            )
            .into());
        }

        // A namespace that a tool has made again still lacks its objects.
        let key = self.selection.named_key().cloned().unwrap_or_default();
        let is_deleted = last.as_ref().is_some_and(|last| match last.kind {
            LastChangeKind::Replacement(_) => self.selection.is_container(&key) && !undoable.creation,
            kind => kind == LastChangeKind::Deletion,
        });
        if !is_deleted && (undoable.only_deletion || !self.selection.is_one_key()) {
            return Err(format!(
                "nothing to undo: {label} is not deleted; give FIRST..LAST, --to WHEN or --deleted --since WHEN"
            )
            .into());
        }

        let Some(last) = last.filter(|last| last.kind != LastChangeKind::Unknown) else {
            let advice = if self.question.reads_backup() { "" } else { "; --backup URL may have an earlier version" };
            return Err(
                format!("nothing to undo: the history has no version of {label} before its last edit{advice}").into()
            );
        };
        let moment = when::moment(last.moment);
        let before = last.moment.revision - 1;
        // With a moment, the same words would cover the objects of a namespace or definition too.
        let has_contents = self.names_objects() && !self.selection.clone().with_contents().is_one_key();
        let mut changes = ChosenChanges::default();
        match last.kind {
            LastChangeKind::Deletion => {
                self.include_contents();
                let revision = last.before_deletion(self.client, &self.selection).await?;
                let heading = format!("undoing {moment}: deleted");
                let flags = format!(" with --deleted --since {revision} --until {now}");
                return Ok(ImpliedMoment {
                    kind: UndoKind::Deletions,
                    changes,
                    revision,
                    now,
                    heading,
                    flags,
                    warnings: Vec::new(),
                });
            }
            LastChangeKind::Edit => {
                if has_contents && let Some(deleted) = last.earlier_deletion(self.client, &self.selection).await? {
                    let edited = last.moment.revision;
                    return Err(format!(
                        "{label} was deleted, made again, and then edited; as the first argument, {deleted}..{deleted} \
                         restores its objects, and {edited}..{edited} undoes the edit"
                    )
                    .into());
                }
            }
            _ if undoable.creation && has_contents => {
                return Err(format!(
                    "deleting {label} alone would leave its objects behind; \
                     --to {before} --delete-new --force includes them"
                )
                .into());
            }
            LastChangeKind::Restoration if !undoable.creation => {
                return Err(format!(
                    "nothing to undo: {label} was not edited since it was restored ({moment}); --delete-new deletes it"
                )
                .into());
            }
            LastChangeKind::Replacement(deleted) if !undoable.creation => changes.add(&key, deleted),
            _ => {}
        }

        changes.add(&key, last.moment.revision);
        last.repeats.iter().rev().for_each(|revision| changes.add(&key, *revision));
        let revisions = changes.revisions_of(&key).expect("a change is chosen");
        let earlier = if is_deleted { "deleted, and then " } else { "" };
        let heading = format!("undoing {moment}: {earlier}{}", last.headline);
        let flags = format!(" with {revisions} as its first argument");
        Ok(ImpliedMoment {
            kind: UndoKind::Changes,
            changes,
            revision: revisions.first() - 1,
            now,
            heading,
            flags,
            warnings: Vec::new(),
        })
    }

    /// True if the user has named objects as kubectl does, and not by a key.
    pub(super) fn names_objects(&self) -> bool {
        let named = self.selection.named_key().unwrap_or(&self.selection.keys.key);
        self.question.keys.key.is_some_and(|word| !word.is_empty() && named != word)
    }

    /// Widens ns/NAME and crd/NAME to their objects.
    pub(super) fn include_contents(&mut self) {
        if self.names_objects() && self.selection.is_one_key() {
            self.selection = self.selection.clone().with_contents();
        }
    }

    /// Applies `--until`, if it is given, and returns its revision.
    pub(super) async fn spare_later_deletions(&mut self) -> Result<Option<i64>, CommandError> {
        let Some(until) = self.question.until else { return Ok(None) };
        let (until, _) = self.resolve("until", until).await?;
        self.selection = self.selection.clone().without_deletions_after(self.client, until.revision).await?;
        if self.selection.spared_count() > 0 {
            let keys = counted(self.selection.spared_count() as u64, "key");
            note(format_args!("note: leaving out {keys} that somebody deleted after revision {}", until.revision));
        }
        Ok(Some(until.revision))
    }

    /// The last change of the one chosen key with the command that undoes it, if there are both.
    pub(super) async fn suggest_undo(&self, now: i64) -> Result<Option<(LastChange, String)>, CommandError> {
        if !self.selection.is_one_key() {
            return Ok(None);
        }

        let key = &self.selection.keys.key;
        let target = if self.names_objects() {
            let kind = self.question.keys.key.and_then(|word| word.split('/').next());
            UndoTarget::object(self.selection.kube_registry(), key, kind)
        } else {
            UndoTarget::key(key)
        };

        let Some(last) = LastChange::find(self.client, &self.selection, now).await? else { return Ok(None) };
        let revision = last.moment.revision;
        let end = last.repeats.first().copied().unwrap_or(revision);
        let changes = match last.kind {
            LastChangeKind::Restoration | LastChangeKind::Revival | LastChangeKind::Unknown => return Ok(None),
            // The deletion of an object takes several writes, and goes on with its dependents.
            LastChangeKind::Deletion if self.selection.kube_registry().parse(key).is_some() => {
                let since = last.before_deletion(self.client, &self.selection).await?;
                format!(" --deleted --since {since} --until {now}")
            }
            LastChangeKind::Replacement(deleted) => format!(" {deleted}..{deleted},{revision}..{end}"),
            _ => format!(" {revision}..{end}"),
        };
        Ok(target.map(|target| (last, target.command_line(&changes, &self.exact_flags()))))
    }
}
