//! The commits that change the database file.
//!
//! | file | does |
//! |---|---|
//! | `flush.rs` | writes a memtable. `drop_plan.rs` chooses the versions to drop, `value_form.rs` the form of each value, and `flush_size.rs` bounds the disk space |
//! | `sweep.rs` | deletes the versions that a compaction has made unreadable, in three passes: expire, retire, evict. `visits.rs` finds the changes of a step |
//! | `retire.rs`, `review.rs`, `fates.rs` | take old versions into the kept history, as far as a server's rule keeps them |
//! | `index_rows.rs`, `change_rows.rs` | build the rows of the two main tables |
//! | `move_rows.rs` | moves the rows of kept history from `index` to `kept_index` |
//! | `deltas.rs`, `recode.rs`, `encoded_value.rs` | store values as deltas or compressed, or decode them again |
//! | `relocation.rs` | copies the values of a value file into `changes` |

pub(super) mod change_rows;
pub(super) mod commit_size;
mod deltas;
mod drop_plan;
pub(super) mod encoded_value;
mod fates;
pub(super) mod flush;
pub(super) mod flush_size;
pub(super) mod index_rows;
pub(super) mod move_rows;
pub(super) mod recode;
pub(super) mod relocation;
mod retire;
mod review;
pub(super) mod sweep;
mod value_form;
mod visits;
