//! Plans, writes and checks an undo. Functions with a client only read; functions without one decide.
//! That rule holds for the planning, in steps 1 to 5. Steps 6 and 7 also write to the store.
//!
//! 1. `scope.rs` is the request: the changes that `chosen.rs` has selected, or a moment.
//! 2. `dependents.rs` adds the objects that were removed as part of each deletion (see `deletion.rs`). `strays.rs`
//!    reports the changes that may belong to the undo, but cannot be proven to.
//! 3. `reversal.rs` finds what each key would be without those changes, and `findings.rs` what it was at the moment.
//!    `merge.rs` reverses the edit of an object field by field.
//! 4. `verdict.rs` decides about one key: write it, or leave it out. `plan.rs` makes each write a `KeyAction`.
//!    A large plan keeps only facts about its values, and `values.rs` reads them again.
//! 5. `surroundings.rs` reads the facts around those keys once, and then withholds what could harm a cluster.
//!    `left_out.rs` lists the reasons to leave a key out, and `tests/reasons.rs` has an example of each.
//! 6. `preview.rs` shows the plan, and `writing.rs` writes it in transactions, guarded by each key's `mod_revision`.
//!    If the plan would stop a namespace's deletion, `running_deletions.rs` first waits for its end.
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
