//! Asks for the password of `--user NAME` at the terminal.

use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use objects::escaped_line;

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

    let password = rpassword::prompt_password(format!("Password of {}: ", escaped_line(user)))?;
    Ok(TYPED.get_or_init(|| password))
}
