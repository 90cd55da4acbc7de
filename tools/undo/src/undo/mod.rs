//! Plans, writes and checks an undo. Steps 1 to 5 plan, and write nothing: there, a function that takes an `ApiClient`
//! reads from the store, and a function without one decides. Steps 6 and 7 write to the store.
//!
//! 1. `scope.rs` is the request: reverse the changes that `chosen.rs` has selected, or go back to a past revision.
//! 2. `dependents.rs` adds the objects that were removed as part of each deletion (see `deletion.rs`). `strays.rs`
//!    reports related changes that the plan does not cover.
//! 3. `reversal.rs` finds what each key would be without the changes, and `findings.rs` what it was at that revision.
//!    `merge.rs` reverses the edit of an object field by field.
//! 4. `verdict.rs` decides about one key: write it, or leave it out. `plan.rs` makes each write a `KeyAction`.
//!    A large plan does not hold all its values in memory, so `values.rs` reads them again.
//! 5. `surroundings.rs` reads related objects, such as owners and volumes, and drops writes that could harm a cluster.
//!    `left_out.rs` lists the reasons to leave a key out, and `tests/reasons.rs` has an example of each.
//! 6. `preview.rs` shows the plan, and `writing.rs` writes it in transactions, guarded by each key's `mod_revision`.
//!    If the plan restores a terminating namespace, `running_deletions.rs` first waits for the deletion to end.
//! 7. `verification.rs` watches whether Kubernetes deletes or changes the written objects again.

mod addresses;
pub(crate) mod chosen;
mod claims;
mod data_owners;
mod definitions;
mod deletion;
mod dependents;
mod encryption;
mod families;
mod findings;
mod gaps;
mod generations;
mod helm;
pub(crate) mod key_action;
mod kubectl;
pub(crate) mod last_change;
mod late_owners;
mod late_rollouts;
pub(crate) mod leased;
pub(crate) mod left_out;
mod managers;
mod merge;
mod opaque;
mod own_revisions;
mod owners;
mod plan;
pub(crate) mod preview;
mod rebase;
mod references;
pub(crate) mod reversal;
mod running_deletions;
pub(crate) mod scope;
mod strays;
mod surroundings;
#[cfg(test)]
mod tests;
pub(crate) mod undo_command;
mod update;
mod validation;
mod values;
mod verdict;
pub(crate) mod verification;
mod writing;
