//! Starts and owns a running member's background tasks, and the listener at its peer URLs.

use std::sync::Arc;

use cluster::TICKS_PER_HEARTBEAT;
use rpc_net::edge::Listener;
use storage::SystemClock;
use storage::fs::FileSystem;
use tokio::task::JoinSet;

use super::membership::Membership;
use crate::protocol::PeerAnswer;
use crate::start::remains::{expire_remains, report_diverged};
use crate::transport::listener::PeerListener;
use crate::transport::peers::return_questions::Answerer;

/// Spawns the tasks, and returns without waiting for them. They run until their work is done or the runtime ends.
pub(crate) fn start(member: &Arc<Membership>, fs: &Arc<dyn FileSystem>, sockets: Vec<Listener>) {
    let own = || Arc::clone(member);
    let settings = &member.peers.settings;
    let mut tasks = JoinSet::new();

    // The member owns `peers`, so a strong reference from `peers` would form a cycle.
    let answering = Arc::downgrade(member);
    member.peers.answerer.get_or_init(|| {
        Answerer(Box::new(move |question| match answering.upgrade() {
            Some(member) => Box::pin(async move { member.answer(question).await }),
            None => Box::pin(std::future::ready(PeerAnswer::NotNow)),
        }))
    });

    tasks
        .spawn(member.handle.clone().keep_time(Arc::new(SystemClock::new()), settings.heartbeat / TICKS_PER_HEARTBEAT));
    tasks.spawn(own().report());
    tasks.spawn(Arc::clone(&member.peers).probe_all(member.dir.clone()));
    tasks.spawn(own().follow_health_rules());
    tasks.spawn(own().await_callers());
    tasks.spawn(own().ask_listed_members());
    tasks.spawn(own().compare_states());
    tasks.spawn(own().share_used_tokens());
    tasks.spawn(own().claim_vote());
    tasks.spawn(expire_remains(Arc::clone(fs), own()));
    tasks.spawn(report_diverged(Arc::clone(fs), member.dir.clone(), Arc::clone(&member.peers.metrics)));
    if settings.checkpoints_leases {
        tasks.spawn(own().checkpoint_leases());
    } else {
        tasks.spawn(own().track_grace_period());
    }
    if settings.sizes_log_by_volume {
        tasks.spawn(own().size_absence_log(Arc::clone(fs)));
    }
    if let Some(interval) = settings.compare_interval {
        tasks.spawn(own().compare_hashes_every(interval));
    }

    let listener = PeerListener::serve(sockets, settings, own());
    tokio::spawn(async move {
        let _owned = (tasks, listener);
        std::future::pending::<()>().await;
    });
}
