//! The *reluctant* members: those that avoid the leadership, because they have `--avoid-leadership` or are stopping.
//!
//! Such a member cannot refuse to lead. If `a` and the reluctant `c` commit a write while `b` lags, and `a` dies, only
//! `c` can win. So it campaigns late, is a leader's last choice for a transfer, and hands the leadership on if it wins.
//!
//! - It asks for no votes for two election timeouts after it has noticed the loss of the leader, or has started. The
//!   wait ends early if it must refuse a candidate with a worse log.
//! - A leader that steps down chooses it only if no other voter keeps up.
//! - If it does win, it transfers the leadership to a voter that serves, has caught up and is not reluctant.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::MemberId;

/// The members known to avoid the leadership. The set includes this member if it is reluctant, and each other member
/// that said so in its last heartbeat response. A member also says so for a while after it has resigned as leader
/// (`node/resignation.rs`). Clones share the set, so that the health rules need not wait for the Raft thread.
#[derive(Clone, Debug, Default)]
pub struct ReluctantMembers(Arc<Mutex<BTreeSet<MemberId>>>);

impl ReluctantMembers {
    /// Records whether the member `id` avoids being the leader.
    pub fn set(&self, id: MemberId, is_reluctant: bool) {
        if is_reluctant {
            self.0.lock().insert(id);
        } else {
            self.0.lock().remove(&id);
        }
    }

    pub(crate) fn contains(&self, id: MemberId) -> bool {
        self.0.lock().contains(&id)
    }
}
