//! Asks for the password of `--user NAME` at the terminal.
//!
//! It reads stdin, because there is no `/dev/tty` under `su -c`.

use std::io::{self, IsTerminal, Read};
use std::sync::OnceLock;

use objects::escaped_line;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

/// A terminal passes on no longer line.
const LINE_BYTES_MAX: usize = 4096;

/// A command that reconnects does not ask again.
static TYPED: OnceLock<String> = OnceLock::new();

/// Fails without a terminal, so that a script does not wait for input.
pub(super) fn ask(user: &str) -> io::Result<&'static str> {
    if let Some(password) = TYPED.get() {
        return Ok(password);
    }
    let mut input = io::stdin();
    if !input.is_terminal() {
        return Err(io::Error::other("--user needs NAME:PASSWORD, --password or ETCDCTL_PASSWORD without a terminal"));
    }

    // Ctrl-C ends the line instead of the process, so that the echo is turned on again.
    let usual = tcgetattr(&input)?;
    let mut silent = usual.clone();
    silent.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    silent.special_codes[SpecialCodeIndex::VEOL] = usual.special_codes[SpecialCodeIndex::VINTR];
    tcsetattr(&input, OptionalActions::Now, &silent)?;
    eprint!("Password of {}: ", escaped_line(user));
    let mut line = vec![0; LINE_BYTES_MAX];
    let read = input.read(&mut line);
    eprintln!();
    tcsetattr(&input, OptionalActions::Now, &usual)?;

    line.truncate(read?);
    let line = String::from_utf8(line).map_err(io::Error::other)?;
    let password = line.strip_suffix('\n').ok_or_else(|| io::Error::other("no password was typed"))?;
    Ok(TYPED.get_or_init(|| password.trim_end_matches('\r').to_owned()))
}
