//! The request for an undo.

use super::{ChosenChanges, KeySelection};

/// The request for an undo.
#[derive(Clone, Debug)]
pub struct UndoScope {
    pub selection: KeySelection,
    pub kind: UndoKind,
    /// Empty unless the kind is `Changes`. All are later than `to`.
    pub changes: ChosenChanges,
    /// The revision of the moment, and the one that the plan starts from.
    pub to: i64,
    pub now: i64,
    /// Also put living keys back.
    pub changed: bool,
    /// Also delete keys that did not exist.
    pub delete_new: bool,
    pub dependents: Dependents,
    /// Also write what may harm a running cluster, or cannot be checked.
    pub force: bool,
}

/// The values that an undo writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndoKind {
    /// The living ones without the chosen changes.
    Changes,
    /// Those at the moment.
    Moment,
    /// The last ones of the keys that were deleted since the moment.
    Deletions,
}

/// What an undo does about the dependents that were deleted with a restored object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependents {
    Restore,
    /// Warns of those that contain data.
    Warn,
    /// Does not look for them, which reads a whole namespace.
    Unchecked,
}
