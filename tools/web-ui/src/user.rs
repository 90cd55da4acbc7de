//! The user behind a call, and the keys that this user may read.
//!
//! The web UI uses these keys only to ask for no more than is allowed. The gate still authorizes every read.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use objects::escaped_line;
use rpc_auth::Credentials;
use rpc_members::Node;
use rpc_wire::status;
use serde::Deserialize;
use serde_json::{Value, json};
use storage::access::{Access, Permission};
use storage::{Key, KeyRange, RangeEnd};
use tonic::Status;
use tools_undo::{KeySelection, KubeRegistry, pb};

use super::json_forms::KeyId;

/// The web UI follows this many separate ranges of a user. A prefix that the user types reaches the others.
const SPANS_MAX: usize = 100;

/// The keys that a view is about.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum KeyScope {
    Key(KeyId),
    Prefix(KeyId),
    Namespace(String),
    /// All objects of Kubernetes.
    Objects {},
}

impl KeyScope {
    pub(super) fn selection(self, registry: KubeRegistry) -> KeySelection {
        match self {
            KeyScope::Key(key) => KeySelection::key(registry, key.0),
            KeyScope::Prefix(prefix) => KeySpan::below(prefix.0).of(KeySelection::prefix(registry, "")),
            KeyScope::Namespace(name) => KeySelection::namespace(registry, &name),
            KeyScope::Objects {} => KeySelection::registry(registry),
        }
    }
}

/// The keys from `start` to before `end`; without `end`, all from `start` on.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeySpan {
    start: Bytes,
    end: Option<Bytes>,
}

impl KeySpan {
    /// From a range as etcd spells it.
    fn new(key: &Bytes, range_end: &Bytes) -> KeySpan {
        let end = match range_end.as_ref() {
            [] => Some([key.as_ref(), &[0]].concat().into()),
            [0] => None,
            _ => Some(range_end.clone()),
        };
        KeySpan { start: key.clone(), end }
    }

    fn below(prefix: Bytes) -> KeySpan {
        let KeyRange { start, end } = Key::new(prefix).map_or(KeyRange::all(), KeyRange::prefix);
        KeySpan { start: start.bytes().clone(), end: if let RangeEnd::Before(end) = end { Some(end) } else { None } }
    }

    fn is_one_key(&self) -> bool {
        *self == KeySpan::new(&self.start, &Bytes::new())
    }

    fn is_empty(&self) -> bool {
        self.start.is_empty() || self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    fn shared_with(&self, other: &KeySpan) -> Option<KeySpan> {
        let end = self.end.iter().chain(&other.end).min().cloned();
        Some(KeySpan { start: self.start.clone().max(other.start.clone()), end }).filter(|shared| !shared.is_empty())
    }

    /// The selection with this range in place of its own.
    fn of(self, mut selection: KeySelection) -> KeySelection {
        let range_end = if self.is_one_key() { Bytes::new() } else { self.end.unwrap_or(Bytes::from_static(&[0])) };
        selection.keys = pb::Keys { key: self.start, range_end, ..selection.keys };
        selection
    }
}

/// The same keys in order, without overlaps.
fn merged(mut spans: Vec<KeySpan>) -> Vec<KeySpan> {
    spans.sort_by(|one, other| one.start.cmp(&other.start));
    let mut merged = Vec::<KeySpan>::new();
    for span in spans {
        match merged.last_mut() {
            Some(last) if last.end.as_ref().is_none_or(|end| *end >= span.start) => {
                last.end = last.end.take().zip(span.end).map(|(one, other)| one.max(other));
            }
            _ => merged.push(span),
        }
    }
    merged
}

/// The user of a call.
pub(super) struct UiUser {
    /// `None` while authentication is off.
    pub(super) name: Option<String>,
    /// The ranges of the user's roles, which may overlap; `None` if the user may read everything.
    readable: Option<Vec<KeySpan>>,
    /// False if the user may write no key at all.
    pub(super) may_write: bool,
}

impl UiUser {
    /// Errors: the login has ended.
    pub(super) fn find(node: &Node, credentials: &Credentials) -> Result<UiUser, Status> {
        let access = node.keyspace().server().access();
        if !access.is_enabled() {
            return Ok(UiUser { name: None, readable: None, may_write: true });
        }
        let caller = credentials.caller(node.tokens(), &access).map_err(status::refused)?;
        let reads_all = access.rights(&caller).is_ok_and(|rights| rights.check_read(&KeyRange::all()).is_ok());
        let readable = (!reads_all).then(|| permitted_spans(&access, caller.name(), Permission::READ));
        let may_write = access.check_root(&caller).is_ok()
            || !permitted_spans(&access, caller.name(), Permission::WRITE).is_empty();
        Ok(UiUser { name: Some(escaped_line(caller.name())), readable, may_write })
    }

    pub(super) fn reads_all(&self) -> bool {
        self.readable.is_none()
    }

    /// The parts of a selection that the user may read, in key order.
    pub(super) fn readable_parts(&self, selection: KeySelection) -> Vec<KeySelection> {
        let Some(readable) = &self.readable else { return vec![selection] };
        let asked = KeySpan::new(&selection.keys.key, &selection.keys.range_end);
        let parts = merged(readable.iter().filter_map(|span| span.shared_with(&asked)).collect());
        parts.into_iter().take(SPANS_MAX).map(|part| part.of(selection.clone())).collect()
    }

    /// The name, and for a limited user the keys and prefixes at which the tree begins.
    pub(super) fn json(&self) -> Value {
        let root = |span: &KeySpan| {
            let is_prefix = *span == KeySpan::below(span.start.clone());
            let id = BASE64_STANDARD.encode(&span.start);
            (is_prefix || span.is_one_key())
                .then(|| json!({"id": id, "path": escaped_line(&span.start), "folder": is_prefix}))
        };
        let roots =
            self.readable.as_ref().map(|spans| spans.iter().filter_map(root).take(SPANS_MAX).collect::<Value>());
        json!({"name": self.name, "roots": roots})
    }
}

fn permitted_spans(access: &Access, name: &str, kind: i32) -> Vec<KeySpan> {
    let roles = access.user(name).into_iter().flat_map(|user| &user.roles).filter_map(|role| access.role(role).ok());
    let mut spans: Vec<_> = roles
        .flat_map(|role| role.permissions())
        .filter(|permission| [kind, Permission::READ_WRITE].contains(&permission.kind))
        .map(|permission| KeySpan::new(&permission.key, &permission.range_end))
        .filter(|span| !span.is_empty())
        .collect();
    spans.sort_by(|one, other| one.start.cmp(&other.start));
    spans.dedup();
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ranges are written as `key..range_end`.
    #[track_caller]
    fn check(granted: &[&'static str], prefix: &'static str, expected: &[&str]) {
        let span = |text: &&'static str| {
            let (key, range_end) = text.split_once("..").expect("two dots");
            KeySpan::new(&key.into(), &range_end.into())
        };
        let ui_user = UiUser { name: None, readable: Some(granted.iter().map(span).collect()), may_write: false };
        let parts = ui_user.readable_parts(
            KeyScope::Prefix(KeyId(prefix.into())).selection(KubeRegistry::new(KubeRegistry::STANDARD)),
        );
        let text =
            |part: &KeySelection| format!("{}..{}", escaped_line(&part.keys.key), escaped_line(&part.keys.range_end));
        assert_eq!(parts.iter().map(text).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_scope_is_cut_to_the_ranges_of_the_roles() {
        check(&["/b/../b0", "/a/../a0"], "", &["/a/../a0", "/b/../b0"]);
        check(&["/a/../a0", "/b/../b0"], "/a/x", &["/a/x../a/y"]);
        check(&["a..d", "b..c", "d..f", "x.."], "", &["a..f", "x.."]);
        check(&["m..\0", "n..o"], "", &["m..\\x00"]);
        check(&["/a/../a0"], "/b", &[]);
    }
}
