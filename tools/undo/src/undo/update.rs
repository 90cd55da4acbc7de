//! Treats a new version of a living object as an apiserver's update would: validates it, and raises its generation.

use bytes::Bytes;
use objects::internal::{encoded_like, exact_tree};
use objects::{ObjectEdit, edited, value_at};
use serde_json::Value;

use super::validation::{self, ApiRefusal};
use crate::history::bookkeeping::MANAGERS;
use crate::history::facts::{items, text};

/// The annotation that numbers a DaemonSet's pod templates. The controller considers every pod with the current number
/// up to date, so an undo must never reuse an old number.
pub(super) const TEMPLATE_GENERATION: &str = "/metadata/annotations/deprecated.daemonset.template.generation";
pub(super) const GENERATION: &str = "/metadata/generation";

/// The value that an apiserver would store, and its reason to refuse the update, if any.
pub(super) struct ObjectUpdate {
    pub(super) value: Bytes,
    pub(super) refusal: Option<ApiRefusal>,
}

impl ObjectUpdate {
    /// Builds the update that reverts `living` to the version `old`. `generation` is the generation of `living`.
    /// Returns `None` if the types or encodings of the two versions differ.
    pub(super) fn back_to(old: &[u8], living: &[u8], generation: i64) -> Option<ObjectUpdate> {
        let generation = (generation > 0).then_some(generation.saturating_add(1));
        Some(ObjectUpdate::of(living, edited(old, ObjectEdit { generation, living: Some(living) })?))
    }

    /// Builds the update that replaces `living` with `value`: sets the generation, adjusts a Service's node ports and
    /// cluster IPs, and validates the result. If either cannot be decoded exactly, `value` is neither changed nor
    /// validated.
    pub(super) fn of(living: &[u8], value: Vec<u8>) -> ObjectUpdate {
        let Some((old, mut new)) = exact_tree(living).zip(exact_tree(&value)) else {
            return ObjectUpdate { value: value.into(), refusal: None };
        };

        let planned = new.clone();
        drop_node_ports(&mut new);
        keep_cluster_ips(&old, &mut new);

        let differs = |path: &str| value_at(&old, path) != value_at(&new, path);
        let has_new_template = differs("/spec/template");
        let has_new_generation = !content(&old).eq(content(&new))
            || (text(&old, "/kind") == "Deployment" && differs("/metadata/annotations"));

        let mut counters = Vec::<(&str, Value)>::new();
        if let Some(number) = value_at(&old, GENERATION).and_then(Value::as_i64) {
            counters.push((GENERATION, number.saturating_add(has_new_generation.into()).into()));
        }
        if let Ok(number) = text(&old, TEMPLATE_GENERATION).parse::<i64>() {
            counters.push((TEMPLATE_GENERATION, number.saturating_add(has_new_template.into()).to_string().into()));
        }

        for (path, number) in counters {
            if let Some(counter) = new.pointer_mut(path) {
                *counter = number;
            }
        }

        let value = if new == planned { value } else { encoded_like(&new, &value).unwrap_or(value) };
        ObjectUpdate { value: value.into(), refusal: validation::refusal(&old, &new) }
    }
}

/// Removes all node ports from a Service of the type ClusterIP. If an undo restores that type, ports that later edits
/// added may still have a `nodePort`, which the type does not allow.
fn drop_node_ports(object: &mut Value) {
    if ["/apiVersion", "/kind", "/spec/type"].map(|path| text(object, path)) == ["v1", "Service", "ClusterIP"]
        && let Some(Value::Array(ports)) = object.pointer_mut("/spec/ports")
    {
        for port in ports.iter_mut().filter_map(Value::as_object_mut) {
            port.remove("nodePort");
        }
    }
}

/// Copies a Service's cluster IPs from the living version `old` into the version to write, `new`. They differ if the
/// Service was recreated. `new` keeps its own IPs if a user had set them explicitly, or if the IP families differ.
fn keep_cluster_ips(old: &Value, new: &mut Value) {
    let has_address = |object: &Value| {
        ["/apiVersion", "/kind"].map(|path| text(object, path)) == ["v1", "Service"]
            && !["", "None"].contains(&text(object, "/spec/clusterIP"))
    };
    let was_pinned = items(new, MANAGERS).iter().any(|entry| entry.pointer("/fieldsV1/f:spec/f:clusterIP").is_some());
    if was_pinned
        || !has_address(old)
        || !has_address(new)
        || old.pointer("/spec/ipFamilies") != new.pointer("/spec/ipFamilies")
    {
        return;
    }

    for path in ["/spec/clusterIP", "/spec/clusterIPs"] {
        if let Some((living, planned)) = old.pointer(path).zip(new.pointer_mut(path)) {
            planned.clone_from(living);
        }
    }
}

fn content(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten().filter(|(name, _)| !["metadata", "status"].contains(&name.as_str()))
}
