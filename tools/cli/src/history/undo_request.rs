//! Turns the arguments of `sternpost undo` into the request for a plan. All but `--to` only select changes.

use std::collections::HashSet;
use std::slice;

use bytes::Bytes;
use tools_undo::when::{self, When};
use tools_undo::{
    ChosenChanges, Dependents, HistoryExtent, KeySelection, LastChange, LastChangeKind, RevisionSet, UndoScope,
    UndoTarget, pb,
};

use super::HistoryRun;
use super::arguments::KeyChoice;
use crate::console::counted;
use crate::error::{CommandError, note};

pub(super) const SEVERAL_KEYS: &str = "several keys need revisions or a moment: give FIRST..LAST as `sternpost history` \
    prints it, --to WHEN or --deleted --since WHEN, or name one as TYPE/NAME";
const CLUSTER_WIDE: &str = "this cluster-wide object has a change in these revisions too, which stays; the commands that `sternpost history` prints cover whole batches";

/// A request, and its words.
pub(super) struct UndoRequest {
    pub(super) scope: UndoScope,
    /// The lines that open the plan. The first names the changes.
    pub(super) heading: Vec<String>,
    /// The arguments that say the same at any later time, as in ` with --deleted --since 7 --until 9`.
    pub(super) flags: String,
    /// The cluster-wide objects beside a namespace's changes.
    neighbours: Vec<Bytes>,
}

/// The flags that limit or widen the changes that an undo without a moment reverses.
#[derive(Clone, Copy)]
pub(super) struct Undoable {
    pub(super) only_deletion: bool,
    pub(super) creation: bool,
}

impl UndoRequest {
    fn new(scope: UndoScope, heading: String, flags: String) -> UndoRequest {
        UndoRequest { scope, heading: vec![heading], flags, neighbours: Vec::new() }
    }

    /// For the neighbours that a plan does not write.
    pub(super) fn warnings<'a>(&self, planned: impl Iterator<Item = &'a Bytes>) -> Vec<(Bytes, String)> {
        let planned: HashSet<&Bytes> = planned.collect();
        self.neighbours
            .iter()
            .filter(|key| !planned.contains(key))
            .map(|key| (key.clone(), CLUSTER_WIDE.to_owned()))
            .collect()
    }
}

impl HistoryRun<'_> {
    pub(super) async fn now(&self) -> Result<i64, CommandError> {
        Ok(self.ask_for(When::AgoMs(0), false).await?.now.unwrap_or_default().revision)
    }

    async fn check_retained(&self, revision: i64) -> Result<(), CommandError> {
        match self.ask_for(When::Revision(revision), false).await {
            Ok(_) => Ok(()),
            Err(refusal) => Err(self.explain_moment("the change", When::Revision(revision), refusal).await),
        }
    }

    /// Refuses a time that would select the deletions of an import or of a replica's first copy. They may be far older.
    async fn check_dated(&self, since: pb::Moment, now: i64) -> Result<(), CommandError> {
        let is_time = matches!(self.question.since, Some(When::TimeMs(_) | When::AgoMs(_)));
        if !is_time || since.time_ms > 0 || since.revision >= now {
            return Ok(());
        }

        let mut deletions = self.client.deletions(&self.selection.keys, since.revision + 1, now).await?;
        while let Some(deletion) = deletions.next().await? {
            let pb::Moment { revision, time_ms } = deletion.moment.unwrap_or_default();
            if time_ms > 0 {
                break;
            }
            if self.selection.has(&deletion.key) {
                return Err(format!(
                    "--since lies before the first known time, and the deletion at revision {revision} may be older; \
                     give a later time, or a revision from `sternpost history --deleted`"
                )
                .into());
            }
        }
        Ok(())
    }

    /// A key or an object in the cluster of the selection.
    pub(super) async fn find_word(&self, word: &str) -> Result<KeySelection, CommandError> {
        let KeyChoice { namespace, all_namespaces, .. } = self.question.keys;
        // Beside `ns/NAME`, that is the namespace.
        let named =
            self.selection.named_key().and_then(|key| self.selection.kube_registry().parse(key)?.own_namespace());
        let namespace = if all_namespaces { namespace } else { namespace.or(named) };
        let choice = KeyChoice { key: Some(word), namespace, all_namespaces, ..KeyChoice::default() };
        let found = choice.select(self.client, self.selection.kube_registry().clone()).await?;
        if !found.is_known(self.client).await? {
            return Err(format!("{} has no history", found.label()).into());
        }
        self.question.confine(self.selection.of_key(found.keys.key))
    }

    /// `word` is how the user has spelt the revisions.
    pub(super) async fn choose_revisions(
        &self,
        revisions: &RevisionSet,
        word: &str,
    ) -> Result<UndoRequest, CommandError> {
        if self.question.keys.is_absent() && self.selection.of_key(word.to_owned().into()).is_known(self.client).await?
        {
            return Err(CommandError::Usage(format!(
                "{word} is also a key: for its last change, run what `sternpost history {word}` prints; for these \
                 revisions, add --prefix ''"
            )));
        }
        let now = self.now().await?;
        if revisions.last() > now {
            return Err(format!("{} is a future revision: the store is at revision {now}", revisions.last()).into());
        }
        let before = (revisions.first() - 1).max(1);
        self.check_retained(before).await?;

        let mut parts = vec![self.selection.clone()];
        for word in self.question.keys.more {
            parts.push(self.find_word(word).await?);
        }
        let scope = UndoScope::of_revisions(self.client, &parts, revisions, before, now).await?;
        let heading =
            format!("undoing {} of the revisions {revisions}", counted(scope.changes.count() as u64, "change"));

        let mut request = UndoRequest::new(scope, heading, String::new());
        if let Some(widened) = self.selection.widened() {
            let all = ChosenChanges::of_revisions(self.client, &widened, slice::from_ref(&widened), revisions).await?;
            let is_cluster_wide =
                |key: &&Bytes| widened.kube_registry().parse(key).is_some_and(|it| it.own_namespace().is_none());
            request.neighbours = all.keys().filter(is_cluster_wide).cloned().collect();
        }
        Ok(request)
    }

    pub(super) async fn choose_deletions(&mut self) -> Result<UndoRequest, CommandError> {
        self.include_contents();
        let (since, resolved) = self.resolve_since().await?;
        if !self.selection.is_whole_store() {
            self.check_known(&resolved).await?;
        }
        let now = resolved.now.unwrap_or_default().revision;
        self.check_dated(since, now).await?;
        let until = match self.question.until {
            Some(until) => self.resolve("until", until).await?.0.revision,
            None => now,
        };

        let changes = ChosenChanges::of_deletions(self.client, &self.selection, since.revision, until, now).await?;
        let scope = UndoScope::of_changes(&self.selection, changes, since.revision, now)?;
        let heading = format!("deletions since {}", when::moment(since));
        let flags = format!(" with --since {} --until {until}", since.revision);
        let mut request = UndoRequest::new(UndoScope { dependents: self.dependents(), ..scope }, heading, flags);
        request.heading.extend(self.oldest_retained_note(&resolved));
        request.heading.extend(self.selection.gap_notes(&resolved.for_deletions().gaps, since.revision));
        Ok(request)
    }

    /// With `writes_living`, the plan starts from `--until`, so that a later edit fails its guard.
    pub(super) async fn choose_moment(&mut self, to: When, writes_living: bool) -> Result<UndoRequest, CommandError> {
        self.include_contents();
        let until = self.spare_later_deletions().await?;
        let (to, resolved) = self.resolve("to", to).await?;
        self.check_known(&resolved).await?;

        let now = match until {
            Some(until) if writes_living && until < to.revision => {
                return Err(CommandError::Usage(
                    "--until lies before --to: give the earlier moment as --to".to_owned(),
                ));
            }
            Some(until) if writes_living => until,
            _ => resolved.now.unwrap_or_default().revision,
        };
        let scope = UndoScope {
            dependents: self.dependents(),
            ..UndoScope::of_moment(self.selection.clone(), to.revision, now)
        };
        let mut request =
            UndoRequest::new(scope, format!("as of {}", when::moment(to)), format!(" with --to {}", to.revision));
        request.heading.extend(self.selection.gap_notes(&resolved.gaps, to.revision));
        Ok(request)
    }

    fn dependents(&self) -> Dependents {
        if self.names_objects() { Dependents::Restore } else { Dependents::Warn }
    }

    /// The last change of one key, or the deletion of a namespace.
    pub(super) async fn choose_last_change(&mut self, undoable: Undoable) -> Result<UndoRequest, CommandError> {
        let Some(key) = self.selection.named_key().cloned() else {
            return Err(CommandError::Usage(SEVERAL_KEYS.to_owned()));
        };
        let resolved = self.ask_for(When::AgoMs(0), false).await?;
        self.check_known(&resolved).await?;

        let label = self.selection.label();
        let now = resolved.now.unwrap_or_default().revision;
        let last = LastChange::find(self.client, &self.selection, now).await?;
        if let Some(last) = last.as_ref().filter(|last| last.kind == LastChangeKind::Revival) {
            let since = last.deletion_start(self.client).await? - 1;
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
        if last.is_unseen {
            return Err(format!("nothing to undo: the replica has missed the last value of {label}").into());
        }
        let moment = when::moment(last.moment);
        let before = last.moment.revision - 1;
        // With a moment, the same words would cover the objects of a namespace or definition too.
        let has_contents = self.names_objects() && !self.selection.clone().with_contents().is_one_key();
        match last.kind {
            LastChangeKind::Deletion => {}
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
            _ => {}
        }

        let revisions = match last.kind {
            LastChangeKind::Replacement(_) if undoable.creation => last.own_revisions(),
            _ => last.revisions(self.client, &self.selection).await?,
        };
        let to = revisions.first() - 1;
        self.check_retained(to).await?;
        let named = self.selection.of_key(key);
        let changes = ChosenChanges::of_revisions(self.client, &named, slice::from_ref(&named), &revisions).await?;
        if is_deleted {
            self.include_contents();
        }
        let scope =
            UndoScope { dependents: self.dependents(), ..UndoScope::of_changes(&self.selection, changes, to, now)? };
        let heading = match last.kind {
            LastChangeKind::Deletion => format!("undoing {moment}: deleted"),
            LastChangeKind::Replacement(deleted) if is_deleted => format!("undoing the deletion at revision {deleted}"),
            LastChangeKind::Replacement(_) if !undoable.creation => {
                format!("undoing {moment}: deleted, and then {}", last.headline)
            }
            _ => format!("undoing {moment}: {}", last.headline),
        };
        Ok(UndoRequest::new(scope, heading, format!(" with {revisions} as its first argument")))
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
    async fn spare_later_deletions(&mut self) -> Result<Option<i64>, CommandError> {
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
        if !self.selection.is_one_key() || self.question.snapshot().is_some() {
            return Ok(None);
        }

        let key = &self.selection.keys.key;
        let kind = self.question.keys.key.and_then(|word| word.split('/').next());
        let object =
            if self.names_objects() { UndoTarget::object(self.selection.kube_registry(), key, kind) } else { None };
        let Some(target) = object.or_else(|| UndoTarget::key(key)) else { return Ok(None) };

        let Some(last) = LastChange::find(self.client, &self.selection, now).await? else { return Ok(None) };
        if matches!(last.kind, LastChangeKind::Restoration | LastChangeKind::Revival | LastChangeKind::Unknown) {
            return Ok(None);
        }
        let command = target
            .command_line(&format!(" {}", last.revisions(self.client, &self.selection).await?), &self.exact_flags());
        Ok(Some((last, command)))
    }
}
