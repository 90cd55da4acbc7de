//! Takes over a terminal, and gives it back as it was.
//!
//! Without `/dev/tty`, the size comes from `COLUMNS` and `LINES`, and a key needs Enter.

use std::fs::File;
use std::io::{IsTerminal, Read, Write, stdin, stdout};

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::sync::mpsc;

use super::render::Viewport;

/// The second screen, no cursor, and no wrapping of long lines; and the way back.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
/// The value of a special code that no key has.
const DISABLED: u8 = 0;
/// The keys that wait to be handled.
const KEYS_WAITING_MAX: usize = 16;

/// The terminal at stdout, until this is dropped.
pub(super) struct Terminal {
    /// Its earlier settings.
    settings: Option<Termios>,
    pub(super) viewport: Viewport,
}

impl Terminal {
    pub(super) fn take() -> Terminal {
        let terminal = Terminal { settings: device().and_then(|device| tcgetattr(device).ok()), viewport: measure() };

        if let Some(mut settings) = terminal.settings.clone() {
            settings.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
            settings.special_codes[SpecialCodeIndex::VMIN] = 1;
            settings.special_codes[SpecialCodeIndex::VTIME] = 0;
            // Ctrl-Z is off: the shell would come back to a terminal in this state.
            settings.special_codes[SpecialCodeIndex::VSUSP] = DISABLED;
            apply(&settings);
        }

        send(ENTER);
        terminal
    }

    pub(super) fn measure_again(&mut self) {
        self.viewport = measure();
    }

    /// Replaces the screen. `footer` is its last line.
    pub(super) fn draw(&self, lines: &[String], footer: &str) {
        let shown = lines.iter().take(self.viewport.height.saturating_sub(1));
        let body: String = shown.map(|line| format!("\x1b[K{line}\r\n")).collect();
        send(&format!("\x1b[H{body}\x1b[J\x1b[{};1H{footer}", self.viewport.height));
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        send(LEAVE);
        if let Some(settings) = &self.settings {
            apply(settings);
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

fn measure() -> Viewport {
    let size = device().and_then(|device| tcgetwinsize(device).ok());
    let length = |reported: Option<u16>, variable, standard| {
        let given = std::env::var(variable).ok().and_then(|text| text.parse().ok());
        reported.into_iter().chain(given).find(|number| *number > 0).map_or(standard, usize::from)
    };

    let height = length(size.map(|size| size.ws_row), "LINES", 24);
    Viewport { height, width: length(size.map(|size| size.ws_col), "COLUMNS", 80), is_styled: true }
}

/// A terminal that refuses its settings still shows the picture.
fn apply(settings: &Termios) {
    device().and_then(|device| tcsetattr(device, OptionalActions::Drain, settings).ok());
}

/// This process's terminal.
fn device() -> Option<File> {
    File::open("/dev/tty").ok()
}
