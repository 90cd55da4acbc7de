//! The keys under which an apiserver stores its objects, and the folders of other keys.
//!
//! A key is `PREFIX/[GROUP/]TYPE/[NAMESPACE/]NAME`. With the prefix, [`KubeRegistry`] splits it. An object's value tells
//! the prefix ([`KubeRegistry::of_object`]). Where neither is known, a key is read from its end.

use std::net::IpAddr;

use bytes::Bytes;

use crate::identity::ObjectIdentity;

/// The folder of the namespaces.
pub const NAMESPACES: &str = "namespaces";
/// The folder of the CustomResourceDefinitions.
pub const DEFINITIONS: &str = "apiextensions.k8s.io/customresourcedefinitions";

/// Folders, each with the names that kubectl has for it and that do not follow from the folder's own.
const ALIASES: &str = "certificatesigningrequests csr, configmaps cm, controllers rc replicationcontrollers, cronjobs cj, \
    apiextensions.k8s.io/customresourcedefinitions crds, daemonsets ds, deployments deploy, events ev, \
    horizontalpodautoscalers hpa, ingress ing ingresses, ipaddresses ip, limitranges limits, minions no nodes, namespaces ns, \
    networkpolicies netpol, persistentvolumeclaims pvc, persistentvolumes pv, poddisruptionbudgets pdb, pods po, \
    priorityclasses pc, replicasets rs, resourcequotas quota, serviceaccounts sa, services/endpoints ep, \
    secrets secret, services/specs svc services, statefulsets sts, storageclasses sc, volumeattributesclasses vac";

/// The built-in folders whose objects have no namespace, as far as their names end in none of `CLUSTER_WIDE_ENDINGS`.
const CLUSTER_WIDE: &str = "certificatesigningrequests clustertrustbundles csidrivers csinodes devicetaintrules flowschemas \
    ipaddresses minions namespaces persistentvolumes resourceslices servicecidrs storageversionmigrations storageversions \
    volumeattachments clusterroles ranges";
const CLUSTER_WIDE_ENDINGS: [&str; 4] = ["classes", "configurations", "policies", "bindings"];

/// The apiserver's `--etcd-prefix`, with a slash at its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubeRegistry(String);

/// The parts of an object's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectKey<'a> {
    /// `pods`, `services/specs` or `example.com/widgets`.
    pub folder: &'a str,
    /// `None` for an object of the whole cluster.
    pub namespace: Option<&'a str>,
    /// The rest of the key.
    pub name: &'a str,
}

/// The objects that Kubernetes writes and deletes all the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ephemeral {
    /// An Event, of either API group.
    Event,
    /// A Lease, such as a node's heartbeat or a controller's lock.
    Lease,
    /// The record by which an apiserver announces its address.
    MasterLease,
}

impl KubeRegistry {
    /// The default of `--etcd-prefix`.
    pub const STANDARD: &str = "/registry";

    /// Takes a prefix with or without its slashes.
    pub fn new(prefix: &str) -> KubeRegistry {
        KubeRegistry(format!("/{}/", prefix.trim_matches('/')).replace("//", "/"))
    }

    /// The prefix under which an apiserver stores this object at this key. `None` if the key does not end with the
    /// object's namespace and name.
    pub fn of_object(key: &[u8], object: &ObjectIdentity) -> Option<KubeRegistry> {
        if object.name.is_empty() {
            return None;
        }
        let mut rest = str::from_utf8(key).ok()?;
        for segment in [&object.name, &object.namespace].into_iter().filter(|segment| !segment.is_empty()) {
            rest = rest.strip_suffix(segment.as_str())?.strip_suffix('/')?;
        }

        let (prefix, _) = rest.rsplit_once('/')?;
        let is_service = object.group().is_empty() && ["Service", "Endpoints"].contains(&object.kind.as_str());
        let group = if is_service { "services" } else { object.group() };
        let without_group = prefix.strip_suffix(group).and_then(|prefix| prefix.strip_suffix('/'));
        Some(KubeRegistry::new(without_group.unwrap_or(prefix)))
    }

    /// The key of an object; `name` includes its namespace.
    pub fn key(&self, folder: &str, name: &str) -> Bytes {
        format!("{}{folder}/{name}", self.0).into()
    }

    /// The prefix, which ends with a slash.
    pub fn prefix(&self) -> &str {
        &self.0
    }

    /// The folder of a built-in type that has further names.
    pub fn folder_of(kind: &str) -> Option<&'static str> {
        let mut folders = ALIASES.split(", ").filter_map(|line| line.split(' ').next());
        folders.find(|folder| ObjectKey { folder, namespace: None, name: "" }.has_type(&kind.to_lowercase()))
    }

    /// Empty for a key that is no object's.
    pub fn folder<'a>(&self, key: &'a [u8]) -> &'a str {
        self.parse(key).map_or("", |object| object.folder)
    }

    /// `None` for a key outside the prefix, or directly below it.
    pub fn parse<'a>(&self, key: &'a [u8]) -> Option<ObjectKey<'a>> {
        let path = str::from_utf8(key.strip_prefix(self.0.as_bytes())?).ok()?;
        let (first, mut rest) = path.split_once('/')?;
        if first.contains('.') || first == "services" {
            rest = rest.split_once('/')?.1;
        }
        let (namespace, name) = rest.split_once('/').map_or((None, rest), |(namespace, name)| (Some(namespace), name));
        Some(ObjectKey { folder: path.strip_suffix(rest)?.strip_suffix('/')?, namespace, name })
    }

    /// The folder that a key is, without its last slash. An apiserver reads such a key to learn the store's revision.
    pub fn bare_folder<'a>(&self, key: &'a [u8]) -> Option<&'a str> {
        let path = str::from_utf8(key.strip_prefix(self.0.as_bytes())?).ok()?;
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        let has_group = first.contains('.') || first == "services";

        let is_folder = if has_group { !rest.is_empty() && !rest.contains('/') } else { first == path };
        // The apiserver's health check reads the key `health`.
        (is_folder && !["", "health"].contains(&path)).then_some(path)
    }

    /// True for an object of this namespace or of none. An undo of a namespace looks at no other.
    pub fn concerns_namespace(&self, key: &[u8], namespace: &str) -> bool {
        self.parse(key).is_some_and(|object| object.namespace.is_none_or(|own| own == namespace))
    }
}

impl Ephemeral {
    /// All kinds.
    pub const ALL: [Ephemeral; 3] = [Ephemeral::Event, Ephemeral::Lease, Ephemeral::MasterLease];

    /// The folder of this kind.
    pub fn folder(self) -> &'static str {
        match self {
            Ephemeral::Event => "events",
            Ephemeral::Lease => "leases",
            Ephemeral::MasterLease => "masterleases",
        }
    }

    /// The kind of the objects in a folder.
    pub fn in_folder(folder: &str) -> Option<Ephemeral> {
        if folder == "peerserverleases" {
            return Some(Ephemeral::MasterLease);
        }
        Ephemeral::ALL.into_iter().find(|kind| kind.folder() == folder)
    }

    /// The kind of an object. A master lease is stored as Endpoints without a name.
    pub fn of_object(key: &[u8], object: &ObjectIdentity) -> Option<Ephemeral> {
        match (object.group(), object.kind.as_str()) {
            ("" | "events.k8s.io", "Event") => Some(Ephemeral::Event),
            ("" | "coordination.k8s.io", "Lease") => Some(Ephemeral::Lease),
            ("", "Endpoints") if object.name.is_empty() || is_master_lease(key) => Some(Ephemeral::MasterLease),
            _ => None,
        }
    }

    /// The kind of a key with an unknown prefix. `None` if the key could also be another object's, such as a custom
    /// resource's, or a node's in a cluster whose prefix ends with `events`.
    pub fn of_key(key: &[u8]) -> Option<Ephemeral> {
        if is_master_lease(key) {
            return Some(Ephemeral::MasterLease);
        }

        let mut segments = str::from_utf8(key).ok()?.strip_prefix('/')?.rsplit('/').skip(1);
        let namespace = segments.next()?;
        let kind = Ephemeral::in_folder(segments.next()?).filter(|kind| *kind != Ephemeral::MasterLease)?;
        let may_have_group = segments.next().is_some_and(|segment| segment.contains('.')) && segments.next().is_some();
        let may_be_folder = CLUSTER_WIDE.split_whitespace().any(|folder| folder == namespace)
            || CLUSTER_WIDE_ENDINGS.iter().any(|ending| namespace.ends_with(ending));
        if may_have_group || may_be_folder { None } else { Some(kind) }
    }
}

/// True for `PREFIX/masterleases/ADDRESS`.
fn is_master_lease(key: &[u8]) -> bool {
    let Some((folder, name)) = str::from_utf8(key).ok().and_then(|key| key.rsplit_once('/')) else { return false };
    folder.ends_with("/masterleases") && name.parse::<IpAddr>().is_ok()
}

/// True for a key below any folder `secrets`. It errs on the safe side, so ask the value where that names its kind.
pub fn may_be_secret(key: &[u8]) -> bool {
    key.split(|byte| *byte == b'/').any(|folder| folder == b"secrets")
}

/// kubectl's name for the objects of a folder: `nodes`, `widgets.example.com`.
pub fn resource_name(folder: &str) -> String {
    match (folder, folder.split_once('/')) {
        ("minions", _) => "nodes".to_owned(),
        ("controllers", _) => "replicationcontrollers".to_owned(),
        ("ingress", _) => "ingresses".to_owned(),
        ("services/specs", _) => "services".to_owned(),
        ("services/endpoints", _) => "endpoints".to_owned(),
        (_, Some((group, plural))) => format!("{plural}.{group}"),
        (_, None) => folder.to_owned(),
    }
}

/// The first `skipped` bytes of any key, and up to `depth` segments behind them. The key's last segment is no folder,
/// and neither is a separator at its very beginning.
pub fn folder_of_key(key: &[u8], skipped: usize, depth: usize, separator: u8) -> &[u8] {
    let separators = key.iter().enumerate().skip(skipped.max(1)).filter(|(_, byte)| **byte == separator);
    let end = separators.take(depth).last().map_or(skipped, |(at, _)| at + 1);
    key.get(..end).unwrap_or(key)
}

impl<'a> ObjectKey<'a> {
    /// The namespace that the object is in, or that it is.
    pub fn own_namespace(&self) -> Option<&'a str> {
        self.namespace.or((self.folder == NAMESPACES && !self.name.is_empty()).then_some(self.name))
    }

    /// The name of the CustomResourceDefinition that a custom resource has.
    pub fn definition(&self) -> Option<String> {
        self.folder
            .split_once('/')
            .filter(|(group, _)| group.contains('.'))
            .map(|(group, plural)| format!("{plural}.{group}"))
    }

    /// True if kubectl's TYPE, in lower case, means this folder: `cm`, `configmap`, `widgets.v1.example.com`.
    pub fn has_type(&self, asked: &str) -> bool {
        let (word, asked_group) = asked.split_once('.').unwrap_or((asked, ""));
        let (group, plural) = self.folder.split_once('/').unwrap_or(("", self.folder));
        let asked_group = match asked_group.split_once('.') {
            Some((version, rest)) if is_version(version) && !group.starts_with(asked_group) => rest,
            _ => asked_group,
        };
        // The keys of built-in types have no group.
        let is_built_in = !asked_group.contains('.') || asked_group.ends_with(".k8s.io");
        let aliases = ALIASES.split(", ").find_map(|line| line.strip_prefix(self.folder)?.strip_prefix(' '));
        let spellings =
            [word.to_owned(), format!("{word}s"), format!("{word}es"), format!("{}ies", word.trim_end_matches('y'))];
        let mut names = aliases.unwrap_or_default().split_whitespace().chain([plural]);
        names.any(|name| spellings.iter().any(|spelling| spelling == name))
            && if group.contains('.') { group.starts_with(asked_group) } else { is_built_in }
    }
}

/// True for `v1` and `v2beta1`.
fn is_version(word: &str) -> bool {
    word.strip_prefix('v').is_some_and(|rest| rest.starts_with(|letter: char| letter.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_names_that_kubectl_uses() {
        for (key, namespace, right, wrong) in [
            ("/k/configmaps/shop/x", Some("shop"), "cm configmap configmaps", "secret"),
            ("/k/services/specs/shop/x", Some("shop"), "svc service", "services.serving.knative.dev"),
            ("/k/minions/x", None, "no node", "ns"),
            ("/k/networkpolicies/a/x", Some("a"), "netpol networkpolicy.networking.k8s.io", "policy"),
            ("/k/example.com/shop/x", None, "shop shop.example.com", "shop.example.org"),
        ] {
            let found = KubeRegistry::new("k/").parse(key.as_bytes()).expect(key);
            assert_eq!((found.namespace, found.name), (namespace, "x"));
            assert!(right.split(' ').all(|word| found.has_type(word)) && !found.has_type(wrong), "{key}");
        }
    }
}
