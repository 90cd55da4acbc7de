//! Asks for the password of `--user NAME` at the terminal.

use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use objects::escaped_line;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

/// A command that reconnects does not ask again.
static TYPED: OnceLock<String> = OnceLock::new();

/// Fails without a terminal, so that a script does not wait for input.
pub(super) fn ask(user: &str) -> io::Result<&'static str> {
    if let Some(password) = TYPED.get() {
        return Ok(password);
    }
    let input = io::stdin();
    if !input.is_terminal() {
        return Err(io::Error::other("--user needs NAME:PASSWORD, --password or ETCDCTL_PASSWORD without a terminal"));
    }

    let usual = tcgetattr(&input)?;
    let mut silent = usual.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Now, &silent)?;
    eprint!("Password of {}: ", escaped_line(user));
    let mut line = String::new();
    let read = input.read_line(&mut line);
    eprintln!();
    tcsetattr(&input, OptionalActions::Now, &usual)?;

    if read? == 0 {
        return Err(io::Error::other("no password was typed"));
    }
    Ok(TYPED.get_or_init(|| line.trim_end_matches(['\r', '\n']).to_owned()))
}
