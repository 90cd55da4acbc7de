//! The rules of an apiserver that an undo can break, although the apiserver has accepted each version.
//!
//! Some changes are irreversible, such as making a ConfigMap immutable. Two valid versions can also merge into an
//! invalid one, for example if the undo removes a volume that a later edit has mounted.

use std::collections::HashSet;

use objects::escaped_line;
use serde_json::Value;

use super::definitions;
use crate::history::facts::{items, text};

/// Immutable fields. Each row has a space-separated list of kinds, and one of JSON pointers to their fields.
const IMMUTABLE: [(&str, &str); 14] = [
    ("DaemonSet Deployment Job ReplicaSet StatefulSet", "/spec/selector"),
    ("StatefulSet", "/spec/serviceName /spec/volumeClaimTemplates /spec/podManagementPolicy"),
    ("Job", "/spec/completionMode /spec/podFailurePolicy /spec/template/spec/containers"),
    ("Secret", "/type"),
    ("ClusterRoleBinding RoleBinding", "/roleRef"),
    ("StorageClass", "/provisioner /parameters /reclaimPolicy /volumeBindingMode"),
    ("PriorityClass", "/value /preemptionPolicy"),
    ("IngressClass", "/spec/controller"),
    ("RuntimeClass", "/handler"),
    ("ResourceQuota", "/spec/scopes"),
    ("EndpointSlice", "/addressType"),
    ("CustomResourceDefinition", "/spec/scope /spec/names/kind"),
    ("PersistentVolume", "/spec/csi /spec/hostPath /spec/local /spec/nfs /spec/volumeMode"),
    ("PersistentVolumeClaim", "/spec/accessModes /spec/selector /spec/volumeMode /spec/dataSource"),
];

/// Fields that are immutable once they are set, in the format of `IMMUTABLE`.
const SET_ONCE: [(&str, &str); 3] = [
    ("Node", "/spec/podCIDR /spec/podCIDRs /spec/providerID"),
    ("PersistentVolume", "/spec/nodeAffinity"),
    ("PersistentVolumeClaim", "/spec/storageClassName /spec/volumeName"),
];

/// Why an apiserver would refuse an update.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApiRefusal {
    #[error("{} is immutable", .0.trim_start_matches('/').replace('/', "."))]
    Immutable(&'static str),
    #[error("objects are stored in the version {}, which it would lack", escaped_line(.0))]
    StoredVersion(String),
    #[error("{0}")]
    Invalid(&'static str),
}

pub(super) fn refusal(old: &Value, new: &Value) -> Option<ApiRefusal> {
    // Skip custom resources, which may have the name of a built-in kind.
    let group = text(old, "/apiVersion").split_once('/').map_or("", |(group, _)| group);
    if group.contains('.') && !group.ends_with(".k8s.io") {
        return None;
    }

    if let Some(path) = fixed_fields(old, new).into_iter().find(|path| old.pointer(path) != new.pointer(path)) {
        return Some(ApiRefusal::Immutable(path));
    }
    if let Some(refusal) = one_way_change(old, new) {
        return Some(refusal);
    }
    contradiction(new).filter(|found| Some(*found) != contradiction(old)).map(ApiRefusal::Invalid)
}

fn fixed_fields(old: &Value, new: &Value) -> Vec<&'static str> {
    let kind = text(old, "/kind");
    let listed = |table: &[(&str, &'static str)]| -> Vec<&'static str> {
        let rows = table.iter().filter(|(kinds, _)| kinds.split(' ').any(|known| known == kind));
        rows.flat_map(|(_, paths)| paths.split(' ')).collect()
    };
    let is_true = |path| old.pointer(path) == Some(&Value::Bool(true));

    let mut paths = listed(&SET_ONCE);
    paths.retain(|path| old.pointer(path).is_some());
    paths.extend(listed(&IMMUTABLE));
    match kind {
        "ConfigMap" | "Secret" if is_true("/immutable") => paths.extend(["/data", "/binaryData", "/immutable"]),
        "Job" if !is_true("/spec/suspend") || old.pointer("/status/startTime").is_some() => {
            paths.push("/spec/template")
        }
        "Service" if [old, new].iter().all(|side| text(side, "/spec/type") != "ExternalName") => {
            paths.push("/spec/clusterIP")
        }
        _ => {}
    }
    paths
}

fn one_way_change(old: &Value, new: &Value) -> Option<ApiRefusal> {
    match text(old, "/kind") {
        "CustomResourceDefinition" => {
            let is_missing =
                |name: &&str| items(new, "/spec/versions").iter().all(|known| text(known, "/name") != *name);
            let missing = items(old, "/status/storedVersions").iter().filter_map(Value::as_str).find(is_missing)?;
            Some(ApiRefusal::StoredVersion(missing.to_owned()))
        }
        "PersistentVolumeClaim" => {
            let [had, wanted] = [old, new].map(|side| quantity(text(side, "/spec/resources/requests/storage")));
            let capacity = quantity(text(old, "/status/capacity/storage")).or(had);
            (wanted < had && wanted <= capacity).then_some(ApiRefusal::Invalid("a volume claim cannot shrink"))
        }
        "Pod" if !is_pod_update(old, new) => Some(ApiRefusal::Immutable("/spec")),
        _ => None,
    }
}

/// True if an apiserver allows a pod's `spec` to change from `old` to `new`: the only differences are other images,
/// more tolerations, fewer scheduling gates or an earlier deadline.
fn is_pod_update(old: &Value, new: &Value) -> bool {
    let includes = |all, some, path| items(some, path).iter().all(|item| items(all, path).contains(item));
    let deadline = |pod: &Value| pod.pointer("/spec/activeDeadlineSeconds").and_then(Value::as_i64).unwrap_or(i64::MAX);
    let rest = |pod: &Value| {
        let mut spec = pod.get("spec").and_then(Value::as_object).cloned().unwrap_or_default();
        spec.retain(|name, _| !["tolerations", "schedulingGates", "activeDeadlineSeconds"].contains(&name.as_str()));
        for list in ["containers", "initContainers"] {
            let containers = spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
            for container in containers.filter_map(Value::as_object_mut) {
                container.remove("image");
            }
        }
        spec
    };

    includes(new, old, "/spec/tolerations")
        && includes(old, new, "/spec/schedulingGates")
        && deadline(new) <= deadline(old)
        && rest(old) == rest(new)
}

/// Returns a message that describes fields of `object` which contradict each other; `None` if it finds none.
fn contradiction(object: &Value) -> Option<&'static str> {
    let number = |path| object.pointer(path).and_then(Value::as_i64);
    match text(object, "/kind") {
        "HorizontalPodAutoscaler" if number("/spec/minReplicas") > number("/spec/maxReplicas") => {
            Some("minReplicas would exceed maxReplicas")
        }
        "PodDisruptionBudget" if has_both(object.get("spec")?, "minAvailable", "maxUnavailable") => {
            Some("it would have both minAvailable and maxUnavailable")
        }
        "Service" => contradiction_in_service(object.get("spec")?),
        "CustomResourceDefinition" => definitions::contradiction(object.get("spec")?),
        "CronJob" => contradiction_in_workload(object.pointer("/spec/jobTemplate/spec")?),
        _ => contradiction_in_workload(object.get("spec")?),
    }
}

fn has_both(object: &Value, one: &str, other: &str) -> bool {
    object.get(one).is_some() && object.get(other).is_some()
}

fn contradiction_in_service(spec: &Value) -> Option<&'static str> {
    let ports = items(spec, "/ports");
    let numbers: HashSet<_> = ports.iter().map(|port| (port.get("port"), port.get("protocol"))).collect();
    if numbers.len() < ports.len() || (ports.len() > 1 && ports.iter().any(|port| port.get("name").is_none())) {
        return Some("each port needs its own name and number");
    }
    if ports.is_empty() && !["", "None"].contains(&text(spec, "/clusterIP")) {
        return Some("it would have no port");
    }

    let lacks_node_port = text(spec, "/type") == "NodePort" && ports.iter().any(|port| port.get("nodePort").is_none());
    lacks_node_port.then_some("a port lacks its node port, which the commands of -o patch --force would allocate")
}

fn contradiction_in_workload(spec: &Value) -> Option<&'static str> {
    let pod = spec.pointer("/template/spec")?;
    if items(pod, "/containers").is_empty() {
        return Some("it would have no container");
    }

    let claims = items(spec, "/volumeClaimTemplates").iter().map(|claim| text(claim, "/metadata/name"));
    let volumes: HashSet<&str> =
        items(pod, "/volumes").iter().map(|volume| text(volume, "/name")).chain(claims).collect();
    for container in items(pod, "/containers").iter().chain(items(pod, "/initContainers")) {
        if items(container, "/volumeMounts").iter().any(|mount| !volumes.contains(text(mount, "/name"))) {
            return Some("a container would mount a volume that is missing");
        }
        if items(container, "/env").iter().any(|variable| has_both(variable, "value", "valueFrom")) {
            return Some("a variable would have both value and valueFrom");
        }

        let requests = container.pointer("/resources/requests");
        for (name, limit) in container.pointer("/resources/limits").and_then(Value::as_object).into_iter().flatten() {
            if requests.and_then(|requests| quantity(requests.get(name)?.as_str()?)) > quantity(text(limit, "")) {
                return Some("a container would request more than its limit");
            }
        }
    }
    None
}

/// Parses a Kubernetes quantity, such as `500m` or `2Gi`. Returns `None` if it cannot parse `text`.
pub(super) fn quantity(text: &str) -> Option<f64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let unit = text.strip_prefix(digits)?;
    let power =
        |first: i32, units: &[&str]| (first..).zip(units).find(|(_, known)| **known == unit).map(|(power, _)| power);

    let number: f64 = digits.parse().ok()?;
    match power(-3, &["n", "u", "m", "", "k", "M", "G", "T", "P", "E"]) {
        Some(power) => Some(number * 1000_f64.powi(power)),
        None => Some(number * 1024_f64.powi(power(1, &["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"])?)),
    }
}
