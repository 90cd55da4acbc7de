//! Asks for the password of `--user NAME` at the terminal.

use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal};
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
    if !io::stdin().is_terminal() {
        return Err(io::Error::other("--user needs NAME:PASSWORD, --password or ETCDCTL_PASSWORD without a terminal"));
    }

    let prompt = format!("Password of {}: ", escaped_line(user));
    let typed = if File::open("/dev/tty").is_ok() { rpassword::prompt_password(prompt) } else { ask_at_stdin(&prompt) };
    match typed {
        Ok(password) => Ok(TYPED.get_or_init(|| password)),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
            eprintln!();
            Err(io::Error::other("no password was typed"))
        }
        Err(error) => Err(error),
    }
}

/// Under `su -c` or `setsid`, stdin is a terminal, but there is no `/dev/tty` for rpassword to open.
fn ask_at_stdin(prompt: &str) -> io::Result<String> {
    let input = io::stdin();
    let usual = tcgetattr(&input)?;
    let mut silent = usual.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    silent.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(&input, OptionalActions::Now, &silent)?;

    eprint!("{prompt}");
    let line = input.lines().next();
    tcsetattr(io::stdin(), OptionalActions::Now, &usual)?;
    line.unwrap_or_else(|| Err(ErrorKind::UnexpectedEof.into()))
}
