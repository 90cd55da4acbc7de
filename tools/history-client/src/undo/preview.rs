//! A plan as its reader gets it: the counts, then the steps that destroy data or grant access, then the rest.

use std::fmt;

use bytes::Bytes;
use objects::{ReadableValue, escaped_line, escaped_text, has_kubernetes_magic};
use serde::Serialize;

use super::generations;
use super::key_action::{KeyAction, UndoPlan};
use super::values::ValueUse;
use crate::history::facts::{items, text};
use crate::{ApiClient, ClientError};

/// A binding's line names this many subjects.
const SUBJECTS_MAX: usize = 3;
/// A longer value that is not UTF-8 shows as length and hash.
const LEGIBLE_BYTES_MAX: usize = 4096;

/// The value to show: a short one that is not UTF-8 becomes text with escapes, as a key does.
pub fn legible(stored: &Bytes) -> Bytes {
    if stored.len() > LEGIBLE_BYTES_MAX || str::from_utf8(stored).is_ok() || has_kubernetes_magic(stored) {
        return stored.clone();
    }
    escaped_text(stored).into()
}

/// The numbers of keys in a plan. They print as `restores 299, overwrites 1, deletes 2`.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct PlanCounts {
    restores: usize,
    overwrites: usize,
    deletes: usize,
    spares: usize,
    withholds: usize,
    /// The RBAC bindings that return.
    bindings: usize,
}

impl fmt::Display for PlanCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PlanCounts { restores, overwrites, deletes, spares, withholds, bindings } = *self;
        write!(f, "restores {restores}, overwrites {overwrites}, deletes {deletes}")?;
        for (verb, count) in [("spares", spares), ("withholds", withholds)] {
            if count > 0 {
                write!(f, ", {verb} {count}")?;
            }
        }
        if bindings > 0 {
            write!(f, "; grants access through {bindings} RBAC binding{}", if bindings > 1 { "s" } else { "" })?;
        }
        Ok(())
    }
}

impl UndoPlan {
    pub fn counts(&self) -> PlanCounts {
        let deletes = self.actions.iter().filter(|action| action.deletes()).count();
        let overwrites = self.actions.iter().filter(|action| !action.deletes() && action.overwrites()).count();
        PlanCounts {
            restores: self.key_count() - deletes - overwrites,
            overwrites,
            deletes,
            spares: self.spared_keys().count(),
            withholds: self.withheld_keys().count() + self.lost.len(),
            bindings: self.actions.iter().filter(|action| action.returns_binding).count(),
        }
    }

    /// Visits each action of a plan that is not written yet, the risky ones first, for its line and its fields.
    pub async fn each_step<E: From<ClientError>>(
        &self,
        client: &ApiClient,
        mut visit: impl FnMut(&KeyAction) -> Result<(), E>,
    ) -> Result<(), E> {
        self.each_chosen(client, KeyAction::is_risky, ValueUse::Preview, &mut visit).await?;
        self.each_chosen(client, |action| !action.is_risky(), ValueUse::Preview, visit).await
    }
}

impl KeyAction {
    /// False for the revival of a terminating object.
    fn overwrites(&self) -> bool {
        self.guard != 0 && self.revives.is_none()
    }

    /// True for an overwrite, a deletion, and an RBAC binding that returns. No view of a plan may cut these off.
    pub fn is_risky(&self) -> bool {
        self.overwrites() || self.returns_binding
    }

    /// True if its step needs the values. An edit that fails must do so before anything is written.
    pub(super) fn shows_values(&self) -> bool {
        (self.guard != 0 && !self.deletes()) || self.returns_binding || generations::needs_edit(self)
    }

    /// The end of the line of a binding that returns, as in ` (grants ClusterRole view to User ann)`.
    pub(super) fn grant(&self) -> String {
        if !self.returns_binding {
            return String::new();
        }
        let value = ReadableValue::of(self.value().map_or(&[], |value| value));
        let Some(binding) = value.object() else { return " (grants access again)".to_owned() };

        let name = |part| format!("{} {}", text(part, "/kind"), text(part, "/name"));
        let role = binding.get("roleRef").map(name).unwrap_or_default();
        let subjects = items(binding, "/subjects");
        let mut names: Vec<String> = subjects.iter().take(SUBJECTS_MAX).map(name).collect();
        if subjects.len() > SUBJECTS_MAX {
            names.push(format!("{} more", subjects.len() - SUBJECTS_MAX));
        }
        escaped_line(format!(
            " (grants {role} to {})",
            if names.is_empty() { "nobody".to_owned() } else { names.join(", ") }
        ))
    }
}
