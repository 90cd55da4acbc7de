//! `dump --except`: leaves out keys, prefixes, and Kubernetes' objects by their type.
//!
//! A dump may be of etcd, or of several clusters. So each key and its value tell its type, and no history is asked.

use objects::keys::{KubeRegistry, NAMESPACES, ObjectKey};
use objects::{ObjectIdentity, StoredValue, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;

use super::spool::KeySpool;
use crate::console::counted;
use crate::error::{CommandError, note};

/// Fails for a word that means nothing here: after a typing error, the dump would pass for one without Secrets.
pub(super) fn without(mut keys: KeySpool, words: &[String]) -> Result<KeySpool, CommandError> {
    let mut kept = KeySpool::new().map_err(CommandError::Spool)?;
    let mut counts = vec![0; words.len()];
    for stored in keys.keys().map_err(CommandError::Spool)? {
        let stored = stored.map_err(CommandError::Spool)?;
        let value = StoredValue::of(&stored.value);
        let mut is_excepted = false;
        for (_, count) in words.iter().zip(&mut counts).filter(|(word, _)| means(word, &stored, &value)) {
            *count += 1;
            is_excepted = true;
        }
        if !is_excepted {
            kept.push(&stored).map_err(CommandError::Spool)?;
        }
    }

    for (word, count) in words.iter().zip(counts) {
        if count == 0 && KubeRegistry::folder_of(word).is_none() {
            return Err(CommandError::UnknownException(escaped_line(word)));
        }
        note(format_args!("left out {} for {}", counted(count, "key"), escaped_line(word)));
    }
    Ok(kept)
}

fn means(word: &str, stored: &KeyValue, value: &StoredValue) -> bool {
    if stored.key == word.as_bytes() || (word.ends_with('/') && stored.key.starts_with(word.as_bytes())) {
        return true;
    }

    let Ok(key) = str::from_utf8(&stored.key) else { return false };
    let (kind, name) = word.split_once('/').map_or((word, None), |(kind, name)| (kind, Some(name)));
    if KubeRegistry::folder_of(kind) == Some(NAMESPACES) && name.is_some_and(|name| is_in_namespace(key, value, name)) {
        return true;
    }
    if kind.is_empty() || name.is_some_and(|name| key.rsplit('/').next() != Some(name)) {
        return false;
    }

    let kind = kind.to_lowercase();
    let is_meant = |folder: &str| ObjectKey { folder, namespace: None, name: "" }.has_type(&kind);
    match value {
        StoredValue::Object(object) => {
            let by_key = KubeRegistry::of_object(key.as_bytes(), object).map(|cluster| cluster.folder(key.as_bytes()));
            by_key.into_iter().chain(built_in_folder(object)).any(is_meant)
        }
        StoredValue::Opaque => folder_from_end(key).is_some_and(|folder| is_meant(&folder)),
        StoredValue::Other => is_meant(KubeRegistry::new(KubeRegistry::STANDARD).folder(key.as_bytes())),
    }
}

fn is_in_namespace(key: &str, value: &StoredValue, namespace: &str) -> bool {
    match value {
        StoredValue::Object(object) => object.namespace == namespace,
        StoredValue::Opaque => key.rsplit('/').nth(1) == Some(namespace),
        StoredValue::Other => false,
    }
}

/// It holds whatever the shape of the key is, as under kcp.
fn built_in_folder(object: &ObjectIdentity) -> Option<&'static str> {
    let is_built_in = !object.group().contains('.') || object.group().ends_with(".k8s.io");
    KubeRegistry::folder_of(&object.kind).filter(|_| is_built_in)
}

/// The folder of an encrypted object, whose prefix is unknown.
fn folder_from_end(key: &str) -> Option<String> {
    let segments = Vec::from_iter(key.rsplit('/').skip(1));
    let folder_at = |nth: usize| {
        let segment = *segments.get(nth)?;
        match segments.get(nth + 1) {
            // A group has a prefix before it, unlike `/kubernetes.io`.
            Some(group) if (group.contains('.') || *group == "services") && segments.len() > nth + 3 => {
                Some(format!("{group}/{segment}"))
            }
            _ => Some(segment.to_owned()).filter(|it| KubeRegistry::folder_of(it) == Some(segment)),
        }
    };

    // Below the folder lie a namespace, or nothing, or kcp's logical cluster and a namespace.
    let known = [1, 0, 2].into_iter().find_map(folder_at);
    let has_namespace = segments.len() > 3;
    known.or_else(|| segments.get(usize::from(has_namespace)).map(|segment| (*segment).to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_means_a_key_a_prefix_or_the_objects_of_a_type() {
        let secret = r#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"db","namespace":"shop"}}"#;
        let conf = r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"db","namespace":"secrets"}}"#;
        let widget = r#"{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w"}}"#;
        let encrypted = "k8s:enc:aescbc:v1:one:x";
        for (key, value, right, wrong) in [
            (
                "/registry/secrets/shop/db",
                secret,
                "secrets Secret secret/db /registry/secrets/ ns/shop",
                "cm secret/x /registry",
            ),
            ("/tenants/a/secrets/shop/db", encrypted, "secrets secret/db ns/shop", "shop a ns/db"),
            ("/kubernetes.io/secrets/shop/db", encrypted, "secrets", "shop"),
            ("/registry/core/secrets/root/shop/db", secret, "secrets", "cm"),
            ("/registry/core/secrets/root/shop/db", encrypted, "secrets", "root"),
            ("/registry/configmaps/secrets/db", conf, "cm", "secrets"),
            ("/registry/configmaps/secrets/db", encrypted, "cm", "secrets"),
            ("/registry/services/specs/shop/web", encrypted, "svc", "ep"),
            ("/registry/roles/shop/reader", encrypted, "roles", "shop"),
            ("/registry/minions/a", encrypted, "nodes", "registry"),
            ("/k/example.com/widgets/w", widget, "widgets widget.example.com", "widgets.example.org"),
            ("/k/example.com/widgets/shop/w", encrypted, "widgets", "shop"),
            ("/k/example.com/widgets/w", encrypted, "widgets", "k"),
            ("app/secrets/db/password", "1", "app/secrets/ app/secrets/db/password", "secrets app/secrets"),
        ] {
            let stored = KeyValue { key: key.into(), value: value.into(), ..KeyValue::default() };
            let is_meant = |word: &str| means(word, &stored, &StoredValue::of(&stored.value));
            assert!(right.split(' ').all(is_meant) && !wrong.split(' ').any(is_meant), "{key} {value}");
        }
    }
}
