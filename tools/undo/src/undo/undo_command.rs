//! Builds the `sternpost undo` commands that are suggested to the user. None selects more keys than it was built for.

use std::collections::BTreeSet;
use std::slice;

use bytes::Bytes;
use jiff::Timestamp;
use objects::escaped_line;
use objects::keys::{KubeRegistry, resource_name};
use storage::shell::{self, quoted};

use super::key_action::KeyAction;
use crate::history::key_parts::plain_start;
use crate::history::selection::{containing, with_prefix};
use crate::{ChangeBatch, Deletions, KeySelection, RevisionSet};

/// The undo command for a `ChangeBatch`, a group of related changes, lists its keys if there are at most this many.
const NAMED_KEYS_MAX: usize = 5;

/// The arguments of a suggested `sternpost undo --deleted` command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuggestedUndo {
    pub target: UndoTarget,
    pub since: i64,
    pub until: i64,
}

/// A command that repeats or finishes a part of an undo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuggestedRetry {
    command: &'static str,
    target: UndoTarget,
    /// The command's other flags, each preceded by a space. They include `--etcd-prefix` if the cluster must be named.
    flags: String,
    revisions: Option<RevisionSet>,
    /// The argument of `--to`: the revision whose values the command writes.
    pub to: Option<i64>,
}

/// The keys that an undo command selects. The strings contain no control characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UndoTarget {
    Namespace(String),
    AllObjects,
    Key(String),
    /// The empty prefix stands for all keys.
    Prefix(String),
    /// An object with its dependents. `name` is TYPE/NAME.
    Object {
        namespace: Option<String>,
        name: String,
    },
    /// A few keys or objects. Each of `words` is a literal key or TYPE/NAME.
    Several {
        namespace: Option<String>,
        words: Vec<String>,
    },
}

impl UndoTarget {
    /// Builds the `Namespace`, `AllObjects` or `Prefix` target that covers all of `selection`. Returns `None` if the
    /// name or prefix cannot be printed verbatim, or if the selection is a CRD with its objects.
    pub fn several(selection: &KeySelection) -> Option<UndoTarget> {
        match &selection.container {
            Some(key) => plain(selection.registry.parse(key)?.own_namespace()?.as_bytes()).map(UndoTarget::Namespace),
            None if selection.is_whole_store() => Some(UndoTarget::Prefix(String::new())),
            None if selection.keys == containing(&selection.registry, "") => Some(UndoTarget::AllObjects),
            None => plain(&selection.keys.key).map(UndoTarget::Prefix),
        }
    }

    /// Builds a target for the printable start of `prefix`, if `selection` includes all keys with that start. Otherwise
    /// falls back to the target for the whole selection.
    fn below(selection: &KeySelection, prefix: &[u8]) -> Option<UndoTarget> {
        let prefix = plain_start(prefix);
        if selection.includes_prefix(&prefix) {
            Some(UndoTarget::Prefix(prefix))
        } else {
            UndoTarget::several(selection)
        }
    }

    /// Builds the target for one key. Returns `None` if the key cannot be printed verbatim: it is too long, is not
    /// UTF-8, or needs escapes.
    pub fn key(key: &[u8]) -> Option<UndoTarget> {
        plain(key).map(UndoTarget::Key)
    }

    /// Builds the TYPE/NAME target for the object at `key`. TYPE is `kind`, as the user typed it, or else kubectl's
    /// name for the resource. Returns `None` if `key` is not an object's key, or cannot be printed verbatim.
    pub fn object(registry: &KubeRegistry, key: &[u8], kind: Option<&str>) -> Option<UndoTarget> {
        plain(key)?;
        let object = registry.parse(key).filter(|object| !object.name.contains('/'))?;
        let kind = kind.map_or_else(|| resource_name(object.folder), escaped_line);
        Some(UndoTarget::Object {
            namespace: object.namespace.map(str::to_owned),
            name: format!("{kind}/{}", object.name),
        })
    }

    /// Builds a target that lists each of `keys`; `None` if a key cannot be printed verbatim. It uses kubectl's
    /// TYPE/NAME if all are objects of `cluster` in at most one namespace, and `selection` covers a whole namespace,
    /// CRD or cluster. Otherwise it lists the literal keys, because the user may not be allowed to search by name.
    fn each_of(selection: &KeySelection, cluster: Option<&KubeRegistry>, keys: &[&Bytes]) -> Option<UndoTarget> {
        let literal = keys.iter().map(|key| plain(key)).collect::<Option<Vec<_>>>()?;
        let may_search =
            |cluster: &&KubeRegistry| selection.container.is_some() || selection.includes_prefix(cluster.prefix());
        let mut namespaces = BTreeSet::new();
        let mut words = Vec::new();
        for key in keys {
            if let Some(UndoTarget::Object { namespace, name }) =
                cluster.filter(may_search).and_then(|it| UndoTarget::object(it, key, None))
            {
                namespaces.extend(namespace);
                words.push(name);
            }
        }
        Some(if words.len() == keys.len() && namespaces.len() <= 1 {
            UndoTarget::Several { namespace: namespaces.pop_first(), words }
        } else {
            UndoTarget::Several { namespace: None, words: literal }
        })
    }

    /// Builds the `sternpost undo` command for this target, with the arguments in `leading` before the keys and those
    /// in `trailing` after them. Each argument must be preceded by a space.
    pub fn command_line(&self, leading: &str, trailing: &str) -> String {
        format!("sternpost undo{}", self.arguments(leading, trailing))
    }

    fn arguments(&self, leading: &str, trailing: &str) -> String {
        let flag = |name: &str, value: &str| format!(" {}", shell::flag(name, value));
        let in_namespace =
            |namespace: &Option<String>| namespace.as_ref().map(|name| flag("-n", name)).unwrap_or_default();
        let (flags, words) = match self {
            UndoTarget::Namespace(name) => (flag("-n", name), [].as_slice()),
            UndoTarget::AllObjects => (" -A".to_owned(), [].as_slice()),
            UndoTarget::Prefix(prefix) if prefix.is_empty() => (String::new(), [].as_slice()),
            UndoTarget::Prefix(prefix) => (flag("--prefix", prefix), [].as_slice()),
            UndoTarget::Key(name) => (String::new(), slice::from_ref(name)),
            UndoTarget::Object { namespace, name } => (in_namespace(namespace), slice::from_ref(name)),
            UndoTarget::Several { namespace, words } => (in_namespace(namespace), words.as_slice()),
        };

        let spelt = String::from_iter(words.iter().map(|word| format!(" {}", quoted(word))));
        if words.iter().any(|word| word.starts_with('-')) {
            format!("{leading}{flags}{trailing} --{spelt}")
        } else {
            format!("{leading}{flags}{spelt}{trailing}")
        }
    }
}

impl KeySelection {
    /// Returns the `--etcd-prefix` flag that confines a command to `cluster`, preceded by a space. Returns an empty
    /// string without a cluster, and for the default prefix `/registry` unless this selection must name its cluster.
    pub fn cluster_flag(&self, cluster: Option<&KubeRegistry>) -> String {
        match cluster {
            Some(cluster) if self.names_cluster || *cluster != KubeRegistry::new(KubeRegistry::STANDARD) => {
                let prefix = cluster.prefix().strip_suffix('/').filter(|prefix| !prefix.is_empty()).unwrap_or("/");
                format!(" --etcd-prefix {}", quoted(escaped_line(prefix)))
            }
            _ => String::new(),
        }
    }
}

impl ChangeBatch {
    /// Returns the batch's keys, if all are known and there are at most `NAMED_KEYS_MAX`. The undo command then lists
    /// them, so that a user can remove a key that a colleague changed.
    fn named_keys(&self) -> Option<Vec<&Bytes>> {
        let keys = BTreeSet::from_iter(self.entries.iter().map(|entry| &entry.key));
        (keys.len() == self.key_count() && keys.len() <= NAMED_KEYS_MAX).then(|| Vec::from_iter(keys))
    }

    /// Returns the key prefix that all keys of the batch share. Returns `None` if they belong to a Kubernetes cluster,
    /// if `selection` does not include that whole prefix, or if the prefix cannot be printed verbatim.
    pub fn own_folder(&self, selection: &KeySelection) -> Option<String> {
        plain(&self.place).filter(|folder| self.cluster.is_none() && selection.includes_prefix(folder))
    }

    /// Builds the command that undoes this batch. Returns `None` if the batch's first changes may be missing, if they
    /// lie in revisions that the replica has missed, or if the keys cannot be printed verbatim. Each flag in `flags`
    /// must be preceded by a space. `flags` must not contain `--etcd-prefix`, which this function adds.
    pub fn command(&self, selection: &KeySelection, flags: &str) -> Option<String> {
        let named = self.named_keys().and_then(|keys| UndoTarget::each_of(selection, self.cluster.as_ref(), &keys));
        let target = match named.or_else(|| self.own_folder(selection).map(UndoTarget::Prefix)) {
            Some(target) => target,
            None if self.is_wider || self.cluster.as_ref().is_some_and(|it| selection.includes_prefix(it.prefix())) => {
                UndoTarget::AllObjects
            }
            // The batch belongs to no single Kubernetes cluster: one range deletion may have hit plain keys and several
            // clusters. So select its keys by their common prefix.
            None if self.cluster.is_none() => UndoTarget::below(selection, &self.place)?,
            None => UndoTarget::several(selection)?,
        };
        let flags = selection.cluster_flag(self.cluster.as_ref()) + flags;
        Some(target.command_line(&format!(" {}", self.revisions()?), &flags))
    }

    /// Builds the command to suggest for a batch whose first changes may be missing (not read, or not kept). If the
    /// batch has several changes and all those in `entries` share one revision, the command undoes that revision.
    /// Otherwise it lists the last hour's history. Returns `None` if `selection` cannot be printed as command
    /// arguments.
    pub fn command_of_cut(&self, selection: &KeySelection) -> Option<String> {
        let target = UndoTarget::several(selection)?;
        let flags = selection.cluster_flag(self.cluster.as_ref());
        let revision = self.last.revision;
        if self.count > 1 && self.entries.iter().all(|entry| entry.moment.revision == revision) {
            return Some(target.command_line(&format!(" {revision}..{revision}"), &flags));
        }
        let target = self.own_folder(selection).map_or(target, UndoTarget::Prefix);
        Some(format!("sternpost history{}", target.arguments(" --since 1h", &flags)))
    }
}

impl SuggestedUndo {
    /// Builds the undo for the `deletions` in `selection` between the revisions `since` and `until`. Returns `None` if
    /// they include no key that a user may want back, or if no printable command stays within the selection.
    pub fn of(selection: &KeySelection, deletions: &Deletions, since: i64, until: i64) -> Option<SuggestedUndo> {
        let missed = &deletions.missed;
        let shared = missed.shared.as_ref()?;
        let first = &selection.keys.key;
        let target = match missed.only_namespace().filter(|_| selection.has_all_dependents()) {
            Some(name) => UndoTarget::Namespace(name.to_owned()),
            None if selection.has_several_clusters() => UndoTarget::below(selection, shared)?,
            None if selection.is_whole_store() => UndoTarget::Prefix(String::new()),
            None if selection.is_one_key() => UndoTarget::key(first)?,
            None if selection.keys == with_prefix(first.clone()) => UndoTarget::Prefix(plain(first)?),
            None if selection.includes_prefix(&plain_start(shared)) => UndoTarget::Prefix(plain_start(shared)),
            None => UndoTarget::object(&selection.registry, selection.container.as_ref()?, None)?,
        };
        Some(SuggestedUndo { target, since, until })
    }

    /// Builds the command line, and adds `flags`. Each flag must be preceded by a space.
    pub fn command_line_with(&self, flags: &str) -> String {
        self.target.command_line(&format!(" --deleted --since {} --until {}", self.since, self.until), flags)
    }
}

impl SuggestedRetry {
    fn undo(selection: &KeySelection, key: &[u8], target: UndoTarget, flags: String) -> SuggestedRetry {
        let flags = flags + &selection.cluster_flag(selection.cluster_of(key));
        SuggestedRetry { command: "undo", target, flags, revisions: None, to: None }
    }

    /// Builds an undo command that gives `key` the value that it had at the revision `to`.
    pub(super) fn to_moment(selection: &KeySelection, key: &[u8], to: i64, flags: String) -> Option<SuggestedRetry> {
        Some(SuggestedRetry { to: Some(to), ..SuggestedRetry::undo(selection, key, UndoTarget::key(key)?, flags) })
    }

    pub(super) fn of_key(selection: &KeySelection, key: &[u8], revisions: RevisionSet) -> Option<SuggestedRetry> {
        let undo = SuggestedRetry::undo(selection, key, UndoTarget::key(key)?, String::new());
        Some(SuggestedRetry { revisions: Some(revisions), ..undo })
    }

    /// Builds a command that undoes `revisions` below the key prefix `folder`, which belongs to another apiserver.
    pub(super) fn of_folder(folder: &[u8], revisions: RevisionSet) -> Option<SuggestedRetry> {
        let target = UndoTarget::Prefix(plain(folder)?);
        Some(SuggestedRetry { command: "undo", target, flags: String::new(), revisions: Some(revisions), to: None })
    }

    /// Builds an undo command that restores the action's object if it was deleted again between the action's write and
    /// the revision `until`. The command includes the object's contents or dependents, unless it is an opaque object
    /// that is neither a namespace nor a definition.
    pub(super) fn revive(selection: &KeySelection, action: &KeyAction, until: i64) -> Option<SuggestedRetry> {
        let key = &action.key;
        if action.facts.is_opaque && !selection.is_container(key) {
            // The start of an opaque object's new deletion is unknown, so the command names the version with `--to`.
            return SuggestedRetry::to_moment(selection, key, action.as_of, format!(" --until {until}"));
        }

        let target = UndoTarget::object(&selection.registry, key, None).or_else(|| UndoTarget::key(key))?;
        Some(SuggestedRetry::undo(
            selection,
            key,
            target,
            format!(" --deleted --since {} --until {until}", action.written_at),
        ))
    }

    /// Builds a `sternpost history` command that lists what was deleted since the action's namespace or CRD began to
    /// terminate. An undo command would need the revision of the last deletion, which is not known yet: controllers may
    /// go on deleting until they are restarted. Run after that restart, the listing prints the undo command.
    pub(super) fn rest(selection: &KeySelection, action: &KeyAction) -> Option<SuggestedRetry> {
        let target = UndoTarget::object(&selection.registry, &action.key, None)?;
        let undo = SuggestedRetry::undo(selection, &action.key, target, format!(" --deleted --since {}", action.as_of));
        Some(SuggestedRetry { command: "history", ..undo })
    }

    /// Builds an undo command for a key that was written again after the action, up to the revision `until`. If the
    /// action reversed changes of a living object, the command reverses those changes again. Otherwise it reverses the
    /// writes between the action's own and `until`. Uses `rewrite` if the value is opaque, or if `until` is not after
    /// the action's write.
    pub(super) fn reverse(selection: &KeySelection, action: &KeyAction, until: i64) -> Option<SuggestedRetry> {
        if action.facts.is_opaque || until <= action.written_at {
            return SuggestedRetry::rewrite(selection, action, until);
        }
        let revisions = match &action.reverses {
            Some(reversed) if action.replaces_object() => reversed.clone(),
            _ => RevisionSet::span(action.written_at + 1, until),
        };
        SuggestedRetry::of_key(selection, &action.key, revisions)
    }

    /// Builds an undo command that repeats the action for its key only. The command skips the key if it was edited
    /// after the revision `until`. `until` is 0 if the write got no response; the command then passes the current time
    /// to `--until`.
    pub(super) fn rewrite(selection: &KeySelection, action: &KeyAction, until: i64) -> Option<SuggestedRetry> {
        let until = if until > 0 { until.to_string() } else { format!("{:.0}", Timestamp::now()) };
        let flag = if action.deletes() { "--delete-new" } else { "--changed" };
        let is_unchecked = action.facts.is_opaque && !selection.registry.folder(&action.key).is_empty();
        let force = if is_unchecked { " --force" } else { "" };
        SuggestedRetry::to_moment(selection, &action.key, action.as_of, format!(" --until {until} {flag}{force}"))
    }

    /// Builds the command line, and adds `flags`. Each flag must be preceded by a space.
    pub fn command_line_with(&self, flags: &str) -> String {
        let revisions = self.revisions.as_ref().map(|set| format!(" {set}")).unwrap_or_default();
        let to = self.to.map(|to| format!(" --to {to}")).unwrap_or_default();
        format!(
            "sternpost {}{}",
            self.command,
            self.target.arguments(&revisions, &format!("{to}{}{flags}", self.flags))
        )
    }
}

/// Returns `key` as text if it can be printed verbatim: it is UTF-8, needs no escapes, and is not too long.
fn plain(key: &[u8]) -> Option<String> {
    Some(plain_start(key)).filter(|start| start.len() == key.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_named_exactly_or_not_at_all() {
        let line = |key: &[u8]| UndoTarget::key(key).map(|target| target.command_line("", " --user ann"));
        assert_eq!(line(b"a").as_deref(), Some("sternpost undo a --user ann"));
        assert_eq!(line(b"-a").as_deref(), Some("sternpost undo --user ann -- -a"));
        assert_eq!([line(b"a\x1b"), line(b"a\xff"), line(&[b'a'; 513])], [None, None, None]);
    }
}
