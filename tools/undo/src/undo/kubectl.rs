//! Prints the actions of a plan as kubectl commands, which go through admission control and Kubernetes' audit log.
//!
//! A patch tests each value that it replaces, so it fails if that field has changed since.

use std::collections::BTreeSet;

use objects::keys::resource_name;
use objects::{ReadableValue, escaped_json, escaped_line};
use serde_json::{Value, json};
use storage::shell::quoted;

use super::definitions::convert_to_served;
use super::key_action::KeyAction;
use super::update::{GENERATION, TEMPLATE_GENERATION};
use crate::KubeRegistry;
use crate::history::bookkeeping::MANAGERS;
use crate::history::facts::{ObjectFacts, text};
use crate::history::story::UNKNOWN_FIELD;

/// Linux limits an argument to 128 KiB, so a patch above this size goes through a pipe.
const ARGUMENT_BYTES_MAX: usize = 100 << 10;

/// Why an action cannot be expressed as a kubectl command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoCommand {
    #[error("it is no readable Kubernetes object")]
    Unreadable,
    #[error("kubectl cannot stop a deletion")]
    Terminating,
    #[error("it has owners, and kubectl cannot restore their uids")]
    Owned,
    #[error("its volume is bound to a uid that kubectl cannot restore")]
    Bound,
    #[error("this program does not know the name of a changed field")]
    UnknownField,
}

impl KeyAction {
    /// Builds a one-line shell command that performs the action with kubectl, or returns why there is none.
    pub fn kubectl_command(&self, registry: &KubeRegistry) -> Result<String, NoCommand> {
        let key = registry.parse(&self.key).ok_or(NoCommand::Unreadable)?;
        let mut resource = resource_name(key.folder);
        if escaped_line(&self.key).as_bytes() != self.key || !resource.starts_with(char::is_alphanumeric) {
            return Err(NoCommand::Unreadable);
        }
        let namespace = key.namespace.map(|name| format!(" --namespace={}", quoted(name))).unwrap_or_default();
        let target = |resource: &str| quoted(escaped_line(format!("{resource}/{}", key.name))) + &namespace;

        let Some(value) = self.value() else {
            let target = target(&resource);
            let tests = quoted(escaped_json(&self.tests_before_deletion(), false));
            // `|| false` makes `sh -e` stop, which it does not do for a failure before `&&`.
            return Ok(format!("kubectl patch {target} --type=json -p {tests} && kubectl delete {target} || false"));
        };
        let new = readable(value)?;
        let old = self.replaced().map(|living| readable(living)).transpose()?;
        if let Some((group, version)) = text(&new, "/apiVersion").split_once('/') {
            // Name the stored API version, because the patch has that version's paths.
            resource = format!("{}.{version}.{group}", resource.split('.').next().unwrap_or_default());
        }

        let Some(old) = old else { return creation(new) };
        if self.revives.is_some() {
            return Err(NoCommand::Terminating);
        }
        if self.fields().iter().any(|field| field.path.contains(UNKNOWN_FIELD)) {
            return Err(NoCommand::UnknownField);
        }
        let mut operations = Vec::new();
        add_operations(&mut operations, "", Some(&old), Some(&new));

        let patch = quoted(escaped_json(&operations.into(), false));
        let command = format!("kubectl patch {} --type=json", target(&resource));
        if patch.len() > ARGUMENT_BYTES_MAX {
            return Ok(format!("printf %s {patch} | {command} --patch-file=/dev/stdin"));
        }
        Ok(format!("{command} -p {patch}"))
    }

    /// Builds a JSON Patch that changes nothing, and fails if the object has changed since the plan. It tests the uid
    /// and the generation, so that a status update does no harm. Without a generation, it tests `resourceVersion`.
    fn tests_before_deletion(&self) -> Value {
        let living = ObjectFacts::of(self.replaced().map_or(&[], |living| living));
        if living.generation == 0 {
            return json!([test("/metadata/resourceVersion", &self.guard.to_string().into())]);
        }
        json!([test("/metadata/uid", &living.uid.into()), test(GENERATION, &living.generation.into())])
    }
}

fn readable(stored: &[u8]) -> Result<Value, NoCommand> {
    match ReadableValue::of(stored) {
        ReadableValue::Object(mut object) if !text(&object, "/apiVersion").ends_with("(abridged)") => {
            convert_to_served(&mut object);
            Ok(object)
        }
        _ => Err(NoCommand::Unreadable),
    }
}

fn creation(mut object: Value) -> Result<String, NoCommand> {
    if text(&object, "/kind") == "PersistentVolumeClaim" && !text(&object, "/spec/volumeName").is_empty() {
        return Err(NoCommand::Bound);
    }
    let metadata = object.get_mut("metadata").and_then(Value::as_object_mut).ok_or(NoCommand::Unreadable)?;
    if metadata.contains_key("ownerReferences") {
        return Err(NoCommand::Owned);
    }

    metadata.retain(|name, _| !["uid", "creationTimestamp", "generation", "managedFields"].contains(&name.as_str()));
    Ok(format!("printf %s {} | kubectl create -f -", quoted(escaped_json(&object, false))))
}

fn test(path: &str, value: &Value) -> Value {
    json!({"op": "test", "path": path, "value": value})
}

/// Appends to `patch` the JSON Patch (RFC 6902) operations that turn `old` into `new` at `path`.
fn add_operations(patch: &mut Vec<Value>, path: &str, old: Option<&Value>, new: Option<&Value>) {
    if old == new || [MANAGERS, GENERATION, TEMPLATE_GENERATION].contains(&path) {
        return;
    }
    let is_same_item = |(old, new): (&Value, &Value)| old.get("name").is_some() && old.get("name") == new.get("name");

    match (old, new) {
        (Some(Value::Object(old)), Some(Value::Object(new))) => {
            for name in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
                let path = format!("{path}/{}", name.replace('~', "~0").replace('/', "~1"));
                add_operations(patch, &path, old.get(name), new.get(name));
            }
        }
        (Some(Value::Array(old)), Some(Value::Array(new)))
            if old.len() == new.len() && old.iter().zip(new).all(is_same_item) =>
        {
            for (nth, (old, new)) in old.iter().zip(new).enumerate().filter(|(_, (old, new))| old != new) {
                patch.extend(old.get("name").map(|name| test(&format!("{path}/{nth}/name"), name)));
                add_operations(patch, &format!("{path}/{nth}"), Some(old), Some(new));
            }
        }
        _ => {
            // Do not test an old value that is an empty list, because an apiserver may serve it as null. A missing
            // field is tested against null, which an apiserver treats as equal.
            if old != Some(&json!([])) {
                patch.push(test(path, old.unwrap_or(&Value::Null)));
            }
            patch.push(match new {
                Some(new) => json!({"op": "add", "path": path, "value": new}),
                None => json!({"op": "remove", "path": path}),
            });
        }
    }
}
