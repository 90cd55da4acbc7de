//! Takes over a terminal, and gives it back as it was.
//!
//! The program `stty` tells the size and turns the line editor off. Without it, the size comes from `COLUMNS` and
//! `LINES`, and a key needs Enter.

use std::fs::File;
use std::io::{IsTerminal, Read, Write, stdin, stdout};
use std::process::{Command, Stdio};

use tokio::sync::mpsc;

use super::picture::Room;

/// The second screen, no cursor, and no wrapping of long lines; and the way back.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
/// The keys that wait to be handled.
const KEYS_WAITING_MAX: usize = 16;

/// The terminal at stdout, until this is dropped.
pub(super) struct Terminal {
    /// Its earlier settings, as `stty` spells them.
    settings: Option<String>,
    pub(super) room: Room,
}

impl Terminal {
    pub(super) fn take() -> Terminal {
        let terminal = Terminal { settings: stty(&["-g"]), room: measure() };
        // Ctrl-Z is off: the shell would come back to a terminal in this state.
        stty(&["-icanon", "-echo", "min", "1", "time", "0", "susp", "undef"]);
        send(ENTER);
        terminal
    }

    pub(super) fn measure_again(&mut self) {
        self.room = measure();
    }

    /// Replaces the screen. `footer` is its last line.
    pub(super) fn draw(&self, lines: &[String], footer: &str) {
        let shown = lines.iter().take(self.room.height.saturating_sub(1));
        let body: String = shown.map(|line| format!("\x1b[K{line}\r\n")).collect();
        send(&format!("\x1b[H{body}\x1b[J\x1b[{};1H{footer}", self.room.height));
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        send(LEAVE);
        if let Some(settings) = &self.settings {
            stty(&[settings]);
        }
    }
}

/// The bytes that the user types. The thread that reads them ends with the process.
pub(super) fn typed_keys() -> mpsc::Receiver<u8> {
    let (sender, keys) = mpsc::channel(KEYS_WAITING_MAX);
    if stdin().is_terminal() {
        let read = move || stdin().lock().bytes().map_while(Result::ok).try_for_each(|key| sender.blocking_send(key));
        // Without the thread, Ctrl-C still ends the command.
        drop(std::thread::Builder::new().spawn(read));
    }
    keys
}

/// A terminal that is gone also sends the signal that ends the command.
fn send(text: &str) {
    drop(stdout().write_all(text.as_bytes()).and_then(|()| stdout().flush()));
}

fn measure() -> Room {
    let told = stty(&["size"]).unwrap_or_default();
    let mut numbers = told.split(' ');
    let mut next = |variable, standard| {
        let texts = numbers.next().map(str::to_owned).into_iter().chain(std::env::var(variable));
        texts.filter_map(|text| text.parse::<u16>().ok()).find(|number| *number > 0).map_or(standard, usize::from)
    };
    let height = next("LINES", 24);
    Room { height, width: next("COLUMNS", 80), is_styled: true }
}

/// The output of `stty` for this process's terminal; `None` if it fails.
fn stty(arguments: &[&str]) -> Option<String> {
    let terminal = File::open("/dev/tty").ok()?;
    let output = Command::new("stty").args(arguments).stdin(terminal).stderr(Stdio::null()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
