//! Tells an embedded server of a panic in its runtime. Tokio would end only the task, and the server would look healthy.
//!
//! A panic means a bug or a corrupt database file. The program exits then; an embedded server must not.

use std::cell::OnceCell;
use std::panic::{set_hook, take_hook};
use std::sync::{Arc, Once};

use tokio::sync::Notify;

thread_local! {
    /// The watch of the server that owns this thread.
    static WATCH: OnceCell<PanicWatch> = const { OnceCell::new() };
}

/// Clones share their threads.
#[derive(Clone, Debug, Default)]
pub(super) struct PanicWatch(Arc<Notify>);

impl PanicWatch {
    /// Watches the calling thread from now on.
    pub(super) fn cover_this_thread(&self) {
        static HOOK: Once = Once::new();
        HOOK.call_once(add_hook);

        WATCH.with(|watch| _ = watch.set(self.clone()));
    }

    /// Resolves once a watched thread has panicked.
    pub(super) async fn panicked(&self) {
        self.0.notified().await;
    }
}

fn add_hook() {
    let earlier = take_hook();
    set_hook(Box::new(move |panic| {
        // A thread that is exiting has no watch any more.
        _ = WATCH.try_with(|watch| watch.get().map(|watch| watch.0.notify_one()));
        earlier(panic);
    }));
}
