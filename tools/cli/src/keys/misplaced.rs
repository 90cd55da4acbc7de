//! Finds the Kubernetes objects that `load` would write under a key which contradicts their namespace or name.
//!
//! An apiserver takes both from the value. So it shows such a copy as the original, and when the copy is deleted, the
//! garbage collector deletes the original's dependents.

use objects::keys::{KubeRegistry, ObjectKey};
use objects::{ObjectIdentity, ReadableValue, StoredValue, escaped_line, has_kubernetes_magic};
use rpc_wire::pb::mvccpb::KeyValue;

use super::cluster_prefixes::ClusterPrefixes;

/// Says which object the value is, if it may not lie at `key`. `stored` has the key that the file gives it.
pub(super) fn object(stored: &KeyValue, key: &[u8], clusters: &ClusterPrefixes) -> Option<String> {
    let old_key = str::from_utf8(&stored.key).ok()?;
    let new_key = str::from_utf8(key).ok()?;
    match StoredValue::of(&stored.value) {
        StoredValue::Object(object) if !object.name.is_empty() => {
            // Outside the folder of its type, no apiserver reads it.
            let depth = depth_below_type(new_key, &object)?;
            let fits = |key: &str| KubeRegistry::of_object(key.as_bytes(), &object).is_some();
            let old_depth = depth_below_type(old_key, &object).filter(|_| fits(old_key));
            if fits(new_key) && old_depth.is_none_or(|old_depth| old_depth == depth) {
                return None;
            }

            // Other programs keep manifests and copies of objects, under keys of their own choice.
            let is_of_apiserver = has_kubernetes_magic(&stored.value)
                || clusters.contain(key)
                || (old_depth.is_some() && has_uid(&stored.value));
            let path = [object.namespace, object.name].join("/");
            is_of_apiserver.then(|| escaped_line(format!("the {} {}", object.kind, path.trim_start_matches('/'))))
        }
        StoredValue::Opaque if is_renamed(old_key, new_key) => {
            Some(format!("the encrypted object of {}", escaped_line(old_key)))
        }
        _ => None,
    }
}

/// The number of segments behind the folder of the object's type. kcp's keys have more than the usual one or two.
fn depth_below_type(key: &str, object: &ObjectIdentity) -> Option<usize> {
    let segments = Vec::from_iter(key.rsplit('/'));
    let kind = object.kind.to_lowercase();
    let is_type = |depth: &usize| match segments.get(*depth..=depth + 1) {
        // The plural of a custom resource need not follow from its kind.
        Some([_, group]) if group.contains('.') && *group == object.group() => true,
        Some([folder, "services"]) if ["specs", "endpoints"].contains(folder) => {
            ["service", "endpoints"].contains(&kind.as_str())
        }
        Some([folder, _]) => ObjectKey { folder, namespace: None, name: "" }.has_type(&kind),
        _ => false,
    };

    // A namespace may have the name of a type.
    let usual = if object.namespace.is_empty() { 1 } else { 2 };
    (usual..segments.len()).chain(1..usual).find(is_type)
}

fn has_uid(value: &[u8]) -> bool {
    ReadableValue::of(value).object().is_some_and(|object| object.pointer("/metadata/uid").is_some())
}

/// True if a key gets another name or namespace in the same folder.
fn is_renamed(old_key: &str, new_key: &str) -> bool {
    let mut is_same = old_key.rsplit('/').zip(new_key.rsplit('/')).map(|(old, new)| old == new);
    match [is_same.next(), is_same.next(), is_same.next()].map(|is_same| is_same == Some(true)) {
        [true, true, _] => false,
        [_, has_same_parent, has_same_grandparent] => has_same_parent || has_same_grandparent,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `what` is `API_VERSION KIND [NAMESPACE/]NAME`, and `keys` has the key of the file before the written one.
    fn is_refused(what: &str, uid: Option<&str>, keys: &str) -> bool {
        let value = match Vec::from_iter(what.split(' '))[..] {
            [api_version, kind, path] => {
                let (namespace, name) = path.split_once('/').unwrap_or(("", path));
                let mut metadata = serde_json::Map::from_iter(uid.map(|uid| ("uid".to_owned(), uid.into())));
                metadata.extend([("namespace".to_owned(), namespace.into()), ("name".to_owned(), name.into())]);
                json!({"apiVersion": api_version, "kind": kind, "metadata": metadata}).to_string()
            }
            _ => what.to_owned(),
        };
        let (old_key, key) = keys.split_once(' ').unwrap_or((keys, keys));
        let stored = KeyValue { key: old_key.to_owned().into(), value: value.into(), ..KeyValue::default() };
        let mut clusters = ClusterPrefixes::default();
        clusters.learn(b"/tenant/namespaces/kube-system");
        object(&stored, key.as_bytes(), &clusters).is_some()
    }

    const WEB: &str = "apps/v1 Deployment shop/web";
    const ENCRYPTED: &str = "k8s:enc:aescbc:v1:one:x";

    #[test]
    fn an_object_under_another_namespace_or_name_is_refused() {
        for (what, keys) in [
            (WEB, "/registry/deployments/copy/web"),
            (WEB, "/registry/deployments/shop/other"),
            (WEB, "/registry/deployments/web"),
            (WEB, "/tenant/deployments/copy/web"),
            (WEB, "/k/deployments/shop/web /k/deployments/copy/web"),
            (WEB, "/k/deployments/shop/web /k/deployments/copy/shop/web"),
            ("v1 Namespace shop", "/registry/namespaces/copy"),
            ("v1 Node a", "/registry/minions/b"),
            ("v1 Service shop/web", "/registry/services/specs/copy/web"),
            ("v1 Endpoints shop/web", "/registry/services/endpoints/copy/web"),
            ("example.com/v1 Mouse shop/m", "/registry/example.com/mice/copy/m"),
            ("v1 ConfigMap shop/conf", "/registry/core/configmaps/root/copy/conf"),
            (ENCRYPTED, "/k/secrets/shop/db /k/secrets/copy/db"),
            (ENCRYPTED, "/k/secrets/shop/db /k/secrets/shop/copy"),
        ] {
            assert!(is_refused(what, Some("1"), keys), "{what} at {keys}");
        }
    }

    #[test]
    fn the_keys_that_apiservers_and_other_programs_write_are_accepted() {
        for (what, keys) in [
            (WEB, "/registry/deployments/shop/web /tenants/staging/deployments/shop/web"),
            (WEB, "/registry/deployments/shop/web /parked/web"),
            (WEB, "/backups/deployments/2027-01-01/web.json"),
            (
                "apps/v1 Deployment deployments/web",
                "/registry/deployments/deployments/web /k/deployments/deployments/web",
            ),
            ("v1 Node a", "/registry/minions/a"),
            ("v1 Service shop/web", "/registry/services/specs/shop/web /k/services/specs/shop/web"),
            ("v1 RangeAllocation ", "/registry/ranges/serviceips"),
            ("v1 Endpoints ", "/registry/masterleases/10.0.0.1"),
            ("v1 Endpoints kubernetes", "/registry/masterleases/10.0.0.1"),
            ("example.com/v1 Mouse m", "/registry/example.com/mice/m /k/example.com/mice/m"),
            (
                "v1 ConfigMap shop/conf",
                "/registry/core/configmaps/root/shop/conf /registry/core/configmaps/b/shop/conf",
            ),
            (ENCRYPTED, "/registry/secrets/shop/db /staging/secrets/shop/db"),
            (ENCRYPTED, "/registry/minions/a /staging/minions/a"),
        ] {
            assert!(!is_refused(what, Some("1"), keys), "{what} at {keys}");
        }
        assert!(!is_refused(WEB, None, "/app/deployments/shop/web /app/deployments/staging/web"));
    }
}
