//! Prints keys and values as etcdctl does.

use std::io::{self, BufWriter, ErrorKind, IsTerminal, Stdout, Write};
use std::os::fd::AsFd;

use objects::{escaped_line, escaped_text};
use rpc_wire::pb::mvccpb::KeyValue;
use tokio::io::Interest;
use tokio::net::unix::pipe;

use crate::error::CommandError;

const BUFFER_BYTES: usize = 64 << 10;

/// Whether a key is printed with its value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shown {
    KeysAndValues,
    KeysOnly,
}

/// Buffered standard output. A terminal gets stored bytes escaped, and a pipe or file gets them as they are.
pub(super) struct KeyPrinter {
    out: BufWriter<Stdout>,
    is_terminal: bool,
}

impl KeyPrinter {
    pub(super) fn new() -> KeyPrinter {
        KeyPrinter {
            out: BufWriter::with_capacity(BUFFER_BYTES, io::stdout()),
            is_terminal: io::stdout().is_terminal(),
        }
    }

    /// Prints bytes that need no escaping.
    pub(super) fn line(&mut self, line: impl AsRef<[u8]>) -> Result<(), CommandError> {
        self.out.write_all(line.as_ref()).and_then(|()| self.out.write_all(b"\n")).map_err(CommandError::Output)
    }

    /// Like `line`, without the newline.
    pub(super) fn part(&mut self, part: impl AsRef<[u8]>) -> Result<(), CommandError> {
        self.out.write_all(part.as_ref()).map_err(CommandError::Output)
    }

    pub(super) fn key(&mut self, key: &[u8]) -> Result<(), CommandError> {
        if self.is_terminal { self.line(escaped_line(key)) } else { self.line(key) }
    }

    pub(super) fn key_and_value(&mut self, stored: &KeyValue) -> Result<(), CommandError> {
        self.key(&stored.key)?;
        self.value(stored)
    }

    pub(super) fn value(&mut self, stored: &KeyValue) -> Result<(), CommandError> {
        if self.is_terminal { self.line(escaped_text(&stored.value)) } else { self.line(&stored.value) }
    }

    /// Only a terminal gets a newline.
    pub(super) fn raw(&mut self, stored: &KeyValue) -> Result<(), CommandError> {
        if self.is_terminal {
            self.value(stored)
        } else {
            self.out.write_all(&stored.value).map_err(CommandError::Output)
        }
    }

    pub(super) fn flush(&mut self) -> Result<(), CommandError> {
        self.out.flush().map_err(CommandError::Output)
    }
}

/// Waits until the reader of stdout has left. A file cannot be polled, and has no reader to wait for.
pub(super) async fn closed_pipe() -> CommandError {
    // Nothing is written through this copy, so stdout may stay blocking.
    if let Ok(stdout) = io::stdout().as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked)
        && stdout.ready(Interest::ERROR).await.is_ok()
    {
        return CommandError::Output(ErrorKind::BrokenPipe.into());
    }
    std::future::pending().await
}
