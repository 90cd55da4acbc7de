//! Counts the rows that a call visits, so that a test can bound the call's cost without timing it.

use std::cell::Cell;

thread_local! {
    static VISITED: Cell<usize> = const { Cell::new(0) };
}

/// Records visited rows, for `visited!`.
pub(crate) fn add(rows: usize) {
    VISITED.set(VISITED.get() + rows);
}

/// Runs `work`, and returns its result with the number of rows that it has visited on this thread.
pub(crate) fn count<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = VISITED.get();
    let result = work();
    (result, VISITED.get() - before)
}
