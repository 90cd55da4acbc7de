//! Spells an undo as a command for a shell. A command never covers more keys than it was made for.

use jiff::Timestamp;
use objects::escaped_line;
use objects::keys::{DEFINITIONS, KubeRegistry, NAMESPACES, resource_name};
use storage::shell::{self, quoted};

use super::key_action::KeyAction;
use crate::history::key_parts::plain_start;
use crate::history::selection::{containing, with_prefix};
use crate::{ChangeBatch, Deletions, KeySelection, RevisionSet};

/// The arguments of one `sternpost undo --deleted`.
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
    /// Each behind a space.
    flags: String,
    revisions: Option<RevisionSet>,
}

/// The keys of an undo. The texts have no control characters.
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
}

impl UndoTarget {
    /// The keys of a namespace or a prefix. `None` as for `key`.
    pub fn several(selection: &KeySelection) -> Option<UndoTarget> {
        match &selection.container {
            Some(key) => plain(selection.registry.parse(key)?.own_namespace()?.as_bytes()).map(UndoTarget::Namespace),
            None if selection.is_whole_store() => Some(UndoTarget::Prefix(String::new())),
            None if selection.keys == containing(&selection.registry, "") => Some(UndoTarget::AllObjects),
            None => plain(&selection.keys.key).map(UndoTarget::Prefix),
        }
    }

    /// The keys of a selection that begin with a prefix, or as few more as a command can name.
    fn below(selection: &KeySelection, prefix: &[u8]) -> Option<UndoTarget> {
        let prefix = plain_start(prefix);
        if selection.includes_prefix(&prefix) {
            Some(UndoTarget::Prefix(prefix))
        } else {
            UndoTarget::several(selection)
        }
    }

    /// `None` if the key does not print as it is.
    pub fn key(key: &[u8]) -> Option<UndoTarget> {
        plain(key).map(UndoTarget::Key)
    }

    /// The object of a key, under the TYPE that the user has typed or else kubectl's. `None` as for `key`.
    pub fn object(registry: &KubeRegistry, key: &[u8], kind: Option<&str>) -> Option<UndoTarget> {
        plain(key)?;
        let object = registry.parse(key)?;
        let kind = kind.map_or_else(|| resource_name(object.folder), escaped_line);
        Some(UndoTarget::Object {
            namespace: object.namespace.map(str::to_owned),
            name: format!("{kind}/{}", object.name),
        })
    }

    /// The undo with flags before and behind the keys. Each flag follows a space.
    pub fn command_line(&self, leading: &str, trailing: &str) -> String {
        format!("sternpost undo{}", self.arguments(leading, trailing))
    }

    fn arguments(&self, leading: &str, trailing: &str) -> String {
        let flag = |name: &str, value: &str| format!(" {}", shell::flag(name, value));
        let (flags, word) = match self {
            UndoTarget::Namespace(name) => (flag("-n", name), None),
            UndoTarget::AllObjects => (" -A".to_owned(), None),
            UndoTarget::Prefix(prefix) if prefix.is_empty() => (String::new(), None),
            UndoTarget::Prefix(prefix) => (flag("--prefix", prefix), None),
            UndoTarget::Key(name) | UndoTarget::Object { namespace: None, name } => (String::new(), Some(name)),
            UndoTarget::Object { namespace: Some(namespace), name } => (flag("-n", namespace), Some(name)),
        };

        match word {
            Some(word) if word.starts_with('-') => format!("{leading}{flags}{trailing} -- {}", quoted(word)),
            Some(word) => format!("{leading}{flags} {}{trailing}", quoted(word)),
            None => format!("{leading}{flags}{trailing}"),
        }
    }
}

impl KeySelection {
    /// The flag that confines a command to a cluster, behind a space. Empty if the store has only `/registry`.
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
    /// The keys to which its revisions apply. `None` if they do not print as they are.
    pub fn target(&self, selection: &KeySelection) -> Option<UndoTarget> {
        if self.is_wider {
            Some(UndoTarget::AllObjects)
        } else if self.cluster.is_none() && selection.has_several_clusters() {
            // One range deletion may have hit plain keys and several clusters.
            UndoTarget::below(selection, &self.place)
        } else {
            UndoTarget::several(selection)
        }
    }

    /// Its undo. `flags` each follow a space, and do not name the cluster.
    pub fn command(&self, selection: &KeySelection, flags: &str) -> Option<String> {
        let flags = selection.cluster_flag(self.cluster.as_ref()) + flags;
        Some(self.target(selection)?.command_line(&format!(" {}", self.revisions()?), &flags))
    }
}

impl SuggestedUndo {
    /// The undo for the deletions of a selection between two revisions. `None` if all of them are routine, or if no printable
    /// command stays within the selection.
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

    /// The command with further flags, each behind a space.
    pub fn command_line_with(&self, flags: &str) -> String {
        self.target.command_line(&format!(" --deleted --since {} --until {}", self.since, self.until), flags)
    }
}

impl SuggestedRetry {
    fn undo(target: UndoTarget, flags: String) -> SuggestedRetry {
        SuggestedRetry { command: "undo", target, flags, revisions: None }
    }

    /// Undoes the deletion that followed the action up to a revision, with the object's contents or dependents. Those of
    /// an opaque object are unknown: under its name, the undo would withhold every opaque object nearby, and fail.
    pub(super) fn revive(registry: &KubeRegistry, action: &KeyAction, until: i64) -> Option<SuggestedRetry> {
        let is_container = [NAMESPACES, DEFINITIONS].contains(&registry.folder(&action.key));
        if action.facts.is_opaque && !is_container {
            // Where its next deletion began is unknown too, so the command names the version.
            let flags = format!(" --to {} --until {until}", action.valid_at);
            return Some(SuggestedRetry::undo(UndoTarget::key(&action.key)?, flags));
        }

        let target = UndoTarget::object(registry, &action.key, None).or_else(|| UndoTarget::key(&action.key))?;
        Some(SuggestedRetry::undo(target, format!(" --deleted --since {} --until {until}", action.written_at)))
    }

    /// Lists what was deleted since the deletion of the action's namespace or definition began. Controllers may go on
    /// deleting until they are restarted, so only that listing can print an undo with an end.
    pub(super) fn rest(registry: &KubeRegistry, action: &KeyAction) -> Option<SuggestedRetry> {
        let target = UndoTarget::object(registry, &action.key, None)?;
        let flags = format!(" --deleted --since {}", action.valid_at);
        Some(SuggestedRetry { command: "history", target, flags, revisions: None })
    }

    /// Takes back the writes to the action's key that followed it up to a revision. A later write is a conflict.
    pub(super) fn reverse(registry: &KubeRegistry, action: &KeyAction, until: i64) -> Option<SuggestedRetry> {
        let revisions = match &action.reverses {
            Some(reversed) if action.replaces_object() => reversed.clone(),
            _ if action.facts.is_opaque || until <= action.written_at => {
                return SuggestedRetry::rewrite(registry, action, until);
            }
            _ => RevisionSet::span(action.written_at + 1, until),
        };
        let target = UndoTarget::key(&action.key)?;
        Some(SuggestedRetry { command: "undo", target, flags: String::new(), revisions: Some(revisions) })
    }

    /// Gives the action's key alone the action's version again, unless it is edited after a revision. That is 0 after
    /// a write without an answer, and the present time takes its place.
    pub(super) fn rewrite(registry: &KubeRegistry, action: &KeyAction, until: i64) -> Option<SuggestedRetry> {
        let to = action.valid_at;
        let until = if until > 0 { until.to_string() } else { format!("{:.0}", Timestamp::now()) };
        let flag = if action.deletes() { "--delete-new" } else { "--changed" };
        let is_unchecked = action.facts.is_opaque && !registry.folder(&action.key).is_empty();
        let force = if is_unchecked { " --force" } else { "" };
        Some(SuggestedRetry::undo(UndoTarget::key(&action.key)?, format!(" --to {to} --until {until} {flag}{force}")))
    }

    /// The command with further flags, each behind a space.
    pub fn command_line_with(&self, flags: &str) -> String {
        let revisions = self.revisions.as_ref().map(|set| format!(" {set}")).unwrap_or_default();
        format!("sternpost {}{}", self.command, self.target.arguments(&revisions, &format!("{}{flags}", self.flags)))
    }
}

/// The key, if all of it prints as it is.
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
