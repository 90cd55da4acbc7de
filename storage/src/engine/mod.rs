//! The engine: the write queue, and the two threads that make writes durable.
//!
//! ```text
//! write ──> queue ──> committer ──> WAL (fsync) ──> active memtable ──> reply
//!                                                        │ freeze
//!                                                  frozen memtable ──> maintenance thread ──> database file
//! ```
//!
//! | module | does |
//! |---|---|
//! | `queue` | keeps commands until the committer takes them, many at a time (group commit) |
//! | `commit` | the committer: persists, applies and publishes each frame, and replies |
//! | `shared` | the published state, from which readers take their views |
//! | `maintain` | the maintenance thread: flushes, deletes compacted versions, defragments and scrubs |
//! | `retention`, `pins` | decide which old versions may be deleted |
//! | `space` | the quota, free disk space and the alarm NOSPACE |
//! | `lease_clock` | the deadlines of leases |
//! | `sequencer` | the difference between a single node and a member of a cluster |
//!
//! # A stalled disk, a paused process, a wrong clock
//!
//! `fs/running_io.rs` lists the disk operations that have not returned. Four times a second, the *watchdog*
//! (`watchdog.rs`) checks the oldest one, and wakes the writes that may have timed out.
//!
//! A long time between two of those checks means that the process was paused. That time does not count against leases
//! (`pauses.rs`), and neither does a jump of the wall clock (`commit/frame_time.rs`). If the clock was set back,
//! `mvcc/apply/time.rs` corrects the recorded times of revisions. `wall_clock.rs` keeps a jump ahead from ageing them.
//!
//! # A corrupt database file
//!
//! A logged frame cannot be refused, so `commit/preread.rs` refuses a write to a corrupt row before it is logged. If
//! the file takes no more commits, `corruption.rs` turns a single node read-only.

pub(crate) mod commit;
pub(crate) mod corruption;
pub(crate) mod fingerprints;
pub(crate) mod history_losses;
pub(crate) mod lease_checkpoints;
pub(crate) mod lease_clock;
pub(crate) mod maintain;
mod meter_updates;
pub(crate) mod pauses;
pub(crate) mod pins;
pub(crate) mod queue;
mod reports;
pub(crate) mod retention;
mod running_lists;
pub(crate) mod sequencer;
pub(crate) mod shared;
pub(crate) mod slow_writes;
pub(crate) mod space;
pub(crate) mod wall_clock;
pub(crate) mod watch;
pub(crate) mod watchdog;
