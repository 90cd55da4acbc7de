//! Tells an embedded server of a panic in its runtime. Tokio would end only the task, and the server would look healthy.
//!
//! A panic means a bug. The program exits then; an embedded server must not.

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

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn only_a_panic_of_a_covered_thread_is_told() {
        for is_covered in [false, true] {
            let watch = PanicWatch::default();
            let of_thread = watch.clone();
            let thread = std::thread::spawn(move || {
                if is_covered {
                    of_thread.cover_this_thread();
                }
                panic!("on purpose");
            });
            assert!(thread.join().is_err());

            let told = std::pin::pin!(watch.panicked()).poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(told.is_ready(), is_covered);
        }
    }
}
