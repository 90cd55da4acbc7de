//! Shows a plan to the user: the counts, then the actions that destroy data or grant access, then the other actions.

use std::fmt;

use bytes::Bytes;
use objects::{ReadableValue, escaped_line, escaped_text, has_kubernetes_magic};
use serde::Serialize;

use super::generations;
use super::key_action::{KeyAction, UndoPlan};
use super::values::ValueUse;
use crate::history::facts::{items, text};
use crate::{ApiClient, ClientError};

/// An RBAC binding's line names at most this many subjects.
const SUBJECTS_MAX: usize = 3;
/// A value that is longer than this and not UTF-8 is shown as its length and hash.
const LEGIBLE_BYTES_MAX: usize = 4096;

/// Returns the value to display for `stored`. A short value that is neither UTF-8 nor in a Kubernetes encoding becomes
/// text with escapes, as a key does. Any other value is returned unchanged.
pub fn legible(stored: &Bytes) -> Bytes {
    if stored.len() > LEGIBLE_BYTES_MAX || str::from_utf8(stored).is_ok() || has_kubernetes_magic(stored) {
        return stored.clone();
    }
    escaped_text(stored).into()
}

/// The numbers of a plan's keys, by what happens to them. They print as `restores 299, overwrites 1, deletes 2`.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct PlanCounts {
    restores: usize,
    overwrites: usize,
    deletes: usize,
    spares: usize,
    withholds: usize,
    /// The keys, and ranges of keys, whose old values are no longer kept.
    lacks: usize,
    /// The number of deleted RoleBindings and ClusterRoleBindings that the plan restores.
    bindings: usize,
}

impl fmt::Display for PlanCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PlanCounts { restores, overwrites, deletes, spares, withholds, lacks, bindings } = *self;
        write!(f, "restores {restores}, overwrites {overwrites}, deletes {deletes}")?;
        for (verb, count) in [("spares", spares), ("withholds", withholds), ("cannot restore", lacks)] {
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
            withholds: self.withheld_keys().count(),
            lacks: self.lost.len(),
            bindings: self.actions.iter().filter(|action| action.returns_binding).count(),
        }
    }

    /// Calls `visit` for each action, those with `is_risky` first, to preview the plan before it is written. Loads the
    /// values that the action's `line` and `fields` need.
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
    /// True if the action overwrites or deletes a living key. Reviving a terminating object does not count.
    fn overwrites(&self) -> bool {
        self.guard != 0 && self.revives.is_none()
    }

    /// True for an overwrite, a deletion, and a restored RBAC binding. Even a shortened plan must show these.
    pub fn is_risky(&self) -> bool {
        self.overwrites() || self.returns_binding
    }

    /// True if the preview must load the action's values: to display them, or to try adjusting `metadata.generation`,
    /// so that an error in that step comes before any write.
    pub(super) fn shows_values(&self) -> bool {
        (self.guard != 0 && !self.deletes()) || self.returns_binding || generations::needs_edit(self)
    }

    /// Returns the suffix of a restored RBAC binding's line, such as ` (grants ClusterRole view to User ann)`. It is
    /// empty for any other action.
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
