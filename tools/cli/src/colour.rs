//! Colours text for a terminal.

use std::env::var_os;
use std::io::{IsTerminal, stdout};
use std::sync::LazyLock;

use clap::builder::styling::{AnsiColor, Style};

pub(crate) const GREEN: Style = AnsiColor::Green.on_default();
pub(crate) const YELLOW: Style = AnsiColor::Yellow.on_default();
pub(crate) const RED: Style = AnsiColor::Red.on_default();

static IS_WANTED: LazyLock<bool> = LazyLock::new(|| {
    stdout().is_terminal()
        && var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && var_os("TERM").is_none_or(|kind| kind != "dumb")
});

/// The text for standard output. It must be escaped already, since nothing may escape the result.
pub(crate) fn paint(style: Style, text: &str) -> String {
    if *IS_WANTED { format!("{style}{text}{style:#}") } else { text.to_owned() }
}
