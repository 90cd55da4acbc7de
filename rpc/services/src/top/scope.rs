//! The keys that a table is about, and the group that each of them belongs to.

use bytes::Bytes;
use objects::keys::{KubeRegistry, folder_of_key, resource_name};
use rpc_state::traffic::KeySpan;
use storage::{Key, KeyRange};

use super::pb;

/// The part of a request that a count of sizes depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TopScope {
    prefix: Vec<u8>,
    namespace: Option<String>,
    registry: KubeRegistry,
    depth: usize,
    separator: u8,
}

/// The groupings that go by the key alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyGrouping {
    Resource,
    Namespace,
    Prefix,
}

/// A group, borrowed from one of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyGroup<'a> {
    /// The folder of a type of Kubernetes.
    Resource(&'a str),
    /// A namespace, a prefix, or a remark in brackets.
    Named(&'a [u8]),
}

impl KeyGroup<'_> {
    pub(super) fn name(self) -> Vec<u8> {
        match self {
            KeyGroup::Resource(folder) => resource_name(folder).into_bytes(),
            KeyGroup::Named(name) => name.to_vec(),
        }
    }
}

impl TopScope {
    /// The error says what is wrong with the request.
    pub(super) fn of(request: &pb::TopRequest) -> Result<TopScope, &'static str> {
        if pb::TopGrouping::try_from(request.by).is_err() || pb::TopOrder::try_from(request.order).is_err() {
            return Err("this release does not know that grouping or order");
        }
        let lengths = [request.prefix.len(), request.namespace.len(), request.etcd_prefix.len()];
        if lengths.iter().any(|length| *length > KeySpan::BYTES_MAX) {
            return Err("a prefix or a namespace may have 256 bytes");
        }
        let separator = match *request.separator {
            [] => b'/',
            [byte] => byte,
            _ => return Err("the separator must be one byte"),
        };
        let depth = match request.depth {
            0 if request.prefix.is_empty() => 2,
            0 => 1,
            depth => depth as usize,
        };
        let etcd_prefix = Some(request.etcd_prefix.as_str()).filter(|prefix| !prefix.is_empty());
        Ok(TopScope {
            prefix: request.prefix.to_vec(),
            namespace: Some(request.namespace.clone()).filter(|name| !name.is_empty()),
            registry: KubeRegistry::new(etcd_prefix.unwrap_or(KubeRegistry::STANDARD)),
            depth,
            separator,
        })
    }

    /// A range with all keys of the scope.
    pub(super) fn range(&self) -> KeyRange {
        Key::new(Bytes::from(self.prefix.clone())).map_or(KeyRange::all(), KeyRange::prefix)
    }

    /// True for a key of the scope, and for a prefix that has only such keys.
    pub(super) fn has(&self, key: &[u8]) -> bool {
        let own_namespace = || self.registry.parse(KeySpan::cut(key)).and_then(|object| object.own_namespace());
        key.starts_with(&self.prefix) && self.namespace.as_deref().is_none_or(|name| own_namespace() == Some(name))
    }

    /// The group of a key, or of a request for all keys with a prefix.
    pub(super) fn group<'a>(&self, by: KeyGrouping, key: &'a [u8], is_prefix: bool) -> KeyGroup<'a> {
        let key = KeySpan::cut(key);
        if key.is_empty() {
            return KeyGroup::Named(b"(all keys)");
        }
        match (by, self.registry.bare_folder(key)) {
            (KeyGrouping::Resource, Some(folder)) => return KeyGroup::Resource(folder),
            (KeyGrouping::Namespace, Some(_)) => return KeyGroup::Named(b"(all namespaces)"),
            _ => {}
        }

        let object = if by == KeyGrouping::Prefix { None } else { self.registry.parse(key) };
        match (by, object) {
            (KeyGrouping::Namespace, None) => KeyGroup::Named(b"(other keys)"),
            (KeyGrouping::Namespace, Some(object)) => KeyGroup::Named(match object.own_namespace() {
                Some(namespace) => namespace.as_bytes(),
                None if is_prefix => b"(all namespaces)",
                None => b"(cluster)",
            }),
            (_, Some(object)) => KeyGroup::Resource(object.folder),
            (_, None) => match folder_of_key(key, self.prefix.len(), self.depth, self.separator) {
                [] => KeyGroup::Named(b"(top level)"),
                folder => KeyGroup::Named(folder),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups by resource, namespace and prefix. A key that ends with a slash stands for a list.
    fn groups(request: &pb::TopRequest, key: &str) -> String {
        let scope = TopScope::of(request).expect("a sound request");
        let names = [KeyGrouping::Resource, KeyGrouping::Namespace, KeyGrouping::Prefix]
            .map(|by| scope.group(by, key.as_bytes(), key.ends_with('/')).name());
        String::from_utf8(names.join(&b'|')).expect("text")
    }

    #[test]
    fn keys_of_kubernetes_and_others_find_their_groups() {
        for (key, expected) in [
            ("/registry/pods/shop/web", "pods|shop|/registry/pods/"),
            ("/registry/pods/shop/", "pods|shop|/registry/pods/"),
            ("/registry/pods/", "pods|(all namespaces)|/registry/pods/"),
            ("/registry/pods", "pods|(all namespaces)|/registry/"),
            ("/registry/services/specs", "services|(all namespaces)|/registry/services/"),
            ("/registry/example.com/widgets", "widgets.example.com|(all namespaces)|/registry/example.com/"),
            ("/registry/health", "/registry/|(other keys)|/registry/"),
            ("/registry/minions/a", "nodes|(cluster)|/registry/minions/"),
            ("/registry/namespaces/shop", "namespaces|shop|/registry/namespaces/"),
            ("/registry/namespaces/", "namespaces|(all namespaces)|/registry/namespaces/"),
            ("/registry/services/specs/shop/web", "services|shop|/registry/services/"),
            ("/registry/example.com/widgets/shop/w", "widgets.example.com|shop|/registry/example.com/"),
            ("/registry/example.com/racks/r", "racks.example.com|(cluster)|/registry/example.com/"),
            ("/app/users/7/name", "/app/users/|(other keys)|/app/users/"),
            ("app/version", "app/|(other keys)|app/"),
            ("/flat", "(top level)|(other keys)|(top level)"),
            ("", "(all keys)|(all keys)|(all keys)"),
        ] {
            assert_eq!(groups(&pb::TopRequest::default(), key), expected);
        }
    }

    #[test]
    fn prefix_depth_and_separator_choose_the_folder() {
        let below = |prefix: &'static str| pb::TopRequest { prefix: prefix.into(), ..Default::default() };
        assert!(groups(&below("/app/"), "/app/users/7/name").ends_with("|/app/users/"));
        assert!(groups(&below("/app/u"), "/app/umask").ends_with("|/app/u"));
        assert!(groups(&pb::TopRequest { depth: 9, ..below("/app/") }, "/app/users/7/x").ends_with("|/app/users/7/"));
        assert!(groups(&pb::TopRequest { separator: ":".into(), ..below("") }, "user:7").ends_with("|user:"));
        TopScope::of(&pb::TopRequest { separator: "::".into(), ..below("") }).expect_err("two bytes");
    }
}
