//! The signals that ask the server to end.

use std::fmt;
use std::fs::File;
use std::io;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use tokio::signal::unix::{self, SignalKind};
use tracing::info;

/// A request to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// Ctrl-C.
    Interrupt,
    /// The stop signal of supervisors.
    Terminate,
}

impl Signal {
    /// The exit code of a process that the signal ended at once: 128 and the signal's number.
    pub(crate) fn exit_code(self) -> ExitCode {
        ExitCode::from(self.code())
    }

    fn code(self) -> u8 {
        match self {
            Signal::Interrupt => 130,
            Signal::Terminate => 143,
        }
    }
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Signal::Interrupt => "SIGINT",
            Signal::Terminate => "SIGTERM",
        })
    }
}

/// The signals of this process, from the moment they are installed.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    /// The exit code of the last signal, or zero. The handler itself stores it; tokio hears of a signal only later.
    last_code: Arc<AtomicUsize>,
    /// While it is true, the handler ends the process.
    is_restarting: Arc<AtomicBool>,
}

impl Signals {
    /// Takes the signals over. Needs a runtime.
    pub(crate) fn install() -> io::Result<Signals> {
        let last_code = Arc::default();
        let is_restarting = Arc::default();
        for (number, signal) in [(SIGINT, Signal::Interrupt), (SIGTERM, Signal::Terminate)] {
            flag::register_usize(number, Arc::clone(&last_code), signal.code().into())?;
            flag::register_conditional_shutdown(number, signal.code().into(), Arc::clone(&is_restarting))?;
        }
        outlast_hangups()?;

        Ok(Signals {
            interrupt: unix::signal(SignalKind::interrupt())?,
            terminate: unix::signal(SignalKind::terminate())?,
            last_code,
            is_restarting,
        })
    }

    /// Restarts in place, unless a signal asks for the end before: the new program would not know of it.
    pub(crate) fn end_or(&self, restart: impl FnOnce() -> io::Error) -> ExitCode {
        self.is_restarting.store(true, Ordering::SeqCst);
        match u8::try_from(self.last_code.load(Ordering::SeqCst)) {
            Ok(code @ 1..) => ExitCode::from(code),
            _ => super::refuse(restart()),
        }
    }

    /// The next signal.
    pub(crate) async fn next(&mut self) -> Signal {
        tokio::select! {
            Some(()) = self.interrupt.recv() => Signal::Interrupt,
            Some(()) = self.terminate.recv() => Signal::Terminate,
            else => std::future::pending().await,
        }
    }
}

/// At a terminal, SIGHUP says that the terminal has closed, and ends the server like any program. Without one, it comes
/// from logrotate or from an operator who expects a reload, and must not cause an outage.
fn outlast_hangups() -> io::Result<()> {
    let has_terminal = File::open("/dev/tty").is_ok();
    if has_terminal {
        return Ok(());
    }

    let mut hangups = unix::signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            info!("SIGHUP is ignored; certificates and the audit log are reopened when their files change");
        }
    });
    Ok(())
}
