//! A future that begins at its first poll, so that its bound of retries can be set before.

use std::pin::Pin;
use std::task::{Context, Poll};

/// The default bound. Retries need no pause, because each waits for a commit.
const RETRIES_MAX: u32 = 100;

type Running<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

pub(crate) struct Retrying<'a, T> {
    pub(crate) retries_max: u32,
    /// Makes `running` from the bound.
    start: Option<Box<dyn FnOnce(u32) -> Running<'a, T> + Send + 'a>>,
    running: Option<Running<'a, T>>,
}

impl<'a, T> Retrying<'a, T> {
    pub(crate) fn new<F: Future<Output = T> + Send + 'a>(start: impl FnOnce(u32) -> F + Send + 'a) -> Retrying<'a, T> {
        let start = move |retries_max| -> Running<'a, T> { Box::pin(start(retries_max)) };
        Retrying { retries_max: RETRIES_MAX, start: Some(Box::new(start)), running: None }
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<T> {
        if let Some(start) = self.start.take() {
            self.running = Some(start(self.retries_max));
        }
        self.running.as_mut().expect("it has started").as_mut().poll(context)
    }
}
