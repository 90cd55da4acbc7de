//! Distinguishes deliberate edits of a Kubernetes object from status updates and the bookkeeping of controllers.
//!
//! A bad edit is rarely an object's last write. After `kubectl set image`, a controller numbers the rollout in an
//! annotation and writes the status several times, and an autoscaler may change the replicas. None of these is the
//! change that a user wants undone.
//!
//! A protobuf field that is missing from our Kubernetes schemas can be an edit too. If it is `false` or 0, it is shown
//! only when no other field changed, because a newer apiserver adds such fields to every object that it writes.

use objects::{FieldChange, ReadableValue, ValueChanges};
use serde_json::Value;

pub(crate) const UNDO_MANAGER: &str = "sternpost-undo";
pub(crate) const REPLICAS: &str = "spec.replicas";
pub(crate) const MANAGERS: &str = "/metadata/managedFields";

/// The name prefixes of the annotations that only record or describe other changes.
const ANNOTATIONS: [&str; 13] = [
    "autoscaling.alpha.kubernetes.io/conditions",
    "autoscaling.alpha.kubernetes.io/current-metrics",
    "control-plane.alpha.kubernetes.io/leader",
    "csi.volume.kubernetes.io/nodeid",
    "deployment.kubernetes.io/",
    "deprecated.daemonset.template.generation",
    "endpoints.kubernetes.io/",
    "kopf.zalando.org/last-handled-configuration",
    "kubectl.kubernetes.io/last-applied-configuration",
    "kubernetes.io/change-cause",
    "node.alpha.kubernetes.io/ttl",
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
];

/// The field managers of Kubernetes' own controllers; `k3s` runs them in one program.
const CONTROLLERS: [&str; 6] =
    ["cloud-controller-manager", "k3s", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet"];

/// The key prefixes of the taints that controllers add and remove. The exception is `MANUAL_TAINT`, which people set.
const TAINTS: [&str; 4] = [
    "DeletionCandidateOfClusterAutoscaler",
    "ToBeDeletedByClusterAutoscaler",
    "node.cloudprovider.kubernetes.io/",
    "node.kubernetes.io/",
];
const MANUAL_TAINT: &str = "node.kubernetes.io/out-of-service";

/// The finalizers that controllers remove in normal operation, from objects that are not being deleted.
const FINALIZERS: [&str; 2] = ["batch.kubernetes.io/job-tracking", "service.kubernetes.io/load-balancer-cleanup"];

/// The path prefixes of the fields that change in the course of a deletion.
const DELETION_FIELDS: [&str; 5] = [
    "metadata.deletionGracePeriodSeconds",
    "metadata.deletionTimestamp",
    "metadata.finalizers",
    "metadata.ownerReferences",
    "spec.finalizers",
];

pub(crate) fn is_of_deletion(field: &FieldChange) -> bool {
    DELETION_FIELDS.iter().any(|known| field.path.starts_with(known))
}

pub(crate) fn is_taint(field: &FieldChange) -> bool {
    field.path.split('[').next() == Some("spec.taints")
}

/// True if `field` is in the `rules` of an aggregated ClusterRole, which a controller collects from other roles.
pub(crate) fn is_aggregated(field: &FieldChange, role: &ReadableValue) -> bool {
    field.path.split('[').next() == Some("rules")
        && role.object().is_some_and(|role| role.get("aggregationRule").is_some())
}

/// Returns the taints of `node` that no controller maintains. The list of taints has a single field manager, so only a
/// taint's key tells who set it.
pub(crate) fn manual_taints(node: &ReadableValue) -> Vec<&Value> {
    let taints = node.object().and_then(|node| node.pointer("/spec/taints")).and_then(Value::as_array);
    let mut taints: Vec<&Value> = taints.into_iter().flatten().collect();
    taints.retain(|taint| {
        let key = taint.get("key").and_then(Value::as_str).unwrap_or_default();
        key == MANUAL_TAINT || !TAINTS.iter().any(|known| key.starts_with(known))
    });
    taints
}

pub(crate) fn is_status(field: &FieldChange) -> bool {
    field.path.split(['.', '[']).next() == Some("status")
}

/// True for a field whose change is never an edit, whoever wrote it: the status, the generation, or one of
/// `ANNOTATIONS`.
pub(crate) fn is_bookkeeping(field: &FieldChange) -> bool {
    match field.path.strip_prefix("metadata.annotations.") {
        Some(name) => ANNOTATIONS.iter().any(|known| name.starts_with(known)),
        None => is_status(field) || field.path == "metadata.generation",
    }
}

/// True if `changes` are a deliberate edit. False if only controllers wrote them, or if they only touch bookkeeping
/// fields, add an owner or a program's finalizer, or add or remove one of `FINALIZERS`.
pub(crate) fn is_edit(changes: &ValueChanges) -> bool {
    let is_edited = |field| !is_bookkeeping(field) && !is_adoption(field, &changes.authors) && !is_release(field);
    changes.fields.iter().any(is_edited) && !are_controllers(&changes.authors)
}

/// True if all `authors` are controllers of Kubernetes or wrote through the `status` subresource. False without any
/// author.
pub(crate) fn are_controllers(authors: &[impl AsRef<str>]) -> bool {
    let is_controller =
        |author: &str| author.ends_with("/status") || CONTROLLERS.contains(&author.trim_end_matches("/scale"));
    !authors.is_empty() && authors.iter().all(|author| is_controller(author.as_ref()))
}

/// True for the field managers of the tools that people run: kubectl, Helm and `sternpost undo`.
pub(crate) fn is_manual(manager: &str) -> bool {
    manager.starts_with("kubectl") || manager.eq_ignore_ascii_case("helm") || manager == UNDO_MANAGER
}

/// True if all `authors` are tools that people run. False without any author.
pub(crate) fn are_manual(authors: &[String]) -> bool {
    !authors.is_empty() && authors.iter().all(|author| is_manual(author))
}

/// True if one of `authors` wrote through the `scale` subresource, and is not kubectl, Helm or the undo.
pub(crate) fn has_autoscaler(authors: &[String]) -> bool {
    authors.iter().any(|author| author.ends_with("/scale") && !is_manual(author))
}

/// True if `field` adds an owner reference, or a finalizer that a program wrote. That happens when a controller first
/// sees an object.
fn is_adoption(field: &FieldChange, authors: &[String]) -> bool {
    let count = |side: &Option<Value>| side.as_ref().and_then(Value::as_array).map_or(0, Vec::len);
    if field.path == "metadata.finalizers" {
        return !authors.is_empty() && !are_manual(authors) && count(&field.new) > count(&field.old);
    }
    field.path.starts_with("metadata.ownerReferences") && field.old.is_none()
}

/// True if `field` is `metadata.finalizers`, and differs only in the finalizers of `FINALIZERS`.
fn is_release(field: &FieldChange) -> bool {
    if field.path != "metadata.finalizers" {
        return false;
    }

    let [old, new] = [&field.old, &field.new].map(|side| {
        let mut names = side.as_ref().and_then(Value::as_array).cloned().unwrap_or_default();
        names.retain(|name| !FINALIZERS.contains(&name.as_str().unwrap_or_default()));
        names
    });
    old == new
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path that begins with `+` is added, and one with `-` removed.
    fn changes(paths: &str, authors: &str) -> ValueChanges {
        let field = |path: &str| {
            let side = |sign: char| if path.starts_with(sign) { None } else { Some(Value::from(vec![path])) };
            FieldChange { path: path.trim_start_matches(['+', '-']).to_owned(), old: side('+'), new: side('-') }
        };
        ValueChanges {
            fields: paths.split(' ').map(field).collect(),
            authors: authors.split_whitespace().map(str::to_owned).collect(),
        }
    }

    #[test]
    fn controllers_make_no_edits() {
        for (paths, authors) in [
            ("status.replicas metadata.annotations.deployment.kubernetes.io/revision", ""),
            ("status.phase", "operator"),
            ("spec.replicas", "kube-controller-manager/scale"),
            ("+spec.taints[0].key", "kube-controller-manager"),
            ("+metadata.annotations.example.com/seen", "operator/status"),
            ("+metadata.finalizers +metadata.ownerReferences[db].uid", "operator"),
        ] {
            assert!(!is_edit(&changes(paths, authors)), "{paths}");
        }
    }

    #[test]
    fn people_tools_and_undos_make_edits() {
        for (paths, authors) in [
            ("spec.replicas", "kubectl/scale"),
            ("spec.replicas", ""),
            ("metadata.annotations.nginx.ingress.kubernetes.io/rewrite-target", "argocd-controller"),
            ("-metadata.finalizers", ""),
            ("+metadata.finalizers", "kubectl-patch"),
            ("statusPage", "helm"),
            ("-metadata.labels.tier status.replicas", "sternpost-undo"),
            ("+metadata.finalizers", "sternpost-undo"),
        ] {
            assert!(is_edit(&changes(paths, authors)), "{paths}");
        }
    }
}
