//! A runtime whose blocking threads are all taken.

/// Runs a test while all blocking threads of its runtime are busy.
pub fn while_threads_are_busy(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build();
    let runtime = runtime.expect("a runtime");
    let (end, ended) = std::sync::mpsc::channel::<()>();
    runtime.spawn_blocking(move || ended.recv());
    runtime.block_on(test);
    drop(end);
}
