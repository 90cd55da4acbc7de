//! Spells the undo of deletions as a command for a shell.

use objects::escaped_line;

use super::selection::with_prefix;
use super::{Deletions, KeySelection};

/// A longer key is named by a prefix.
pub(super) const TARGET_BYTES_MAX: usize = 512;

/// The arguments of one `sternpost undo --deleted`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuggestedUndo {
    pub target: UndoTarget,
    pub since: i64,
}

/// The keys of an undo. The texts have no control characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UndoTarget {
    Namespace(String),
    Key(String),
    /// The empty prefix stands for all keys.
    Prefix(String),
}

impl SuggestedUndo {
    /// The undo for the deletions of a selection after a revision; `None` if all of them are routine.
    pub fn of(selection: &KeySelection, deletions: &Deletions, since: i64) -> Option<SuggestedUndo> {
        let missed = &deletions.missed;
        let shared = missed.shared.as_ref()?;
        let first = &selection.keys.key;
        let target = match missed.only_namespace().filter(|_| selection.has_all_dependents()) {
            Some(name) => UndoTarget::Namespace(name.to_owned()),
            None if selection.is_whole_store() => UndoTarget::Prefix(String::new()),
            None if selection.is_one_key() && plain_start(first).len() == first.len() => {
                UndoTarget::Key(plain_start(first))
            }
            None if selection.keys == with_prefix(first.clone()) => UndoTarget::Prefix(plain_start(first)),
            None => UndoTarget::Prefix(plain_start(shared)),
        };
        Some(SuggestedUndo { target, since })
    }

    /// The command, without the flags that reach the server.
    pub fn command_line(&self) -> String {
        let target = match &self.target {
            UndoTarget::Namespace(name) if !name.starts_with('-') => format!(" -n {}", quoted(name)),
            UndoTarget::Namespace(name) => format!(" --namespace={}", quoted(name)),
            UndoTarget::Prefix(prefix) if prefix.is_empty() => String::new(),
            UndoTarget::Key(key) if !key.starts_with('-') => format!(" {}", quoted(key)),
            UndoTarget::Prefix(prefix) if !prefix.starts_with('-') => format!(" --prefix {}", quoted(prefix)),
            UndoTarget::Key(prefix) | UndoTarget::Prefix(prefix) => format!(" --prefix={}", quoted(prefix)),
        };
        format!("sternpost undo --deleted --since {}{target}", self.since)
    }
}

/// The beginning of a key that prints as it is.
pub(super) fn plain_start(key: &[u8]) -> String {
    let short = key.get(..TARGET_BYTES_MAX).unwrap_or(key);
    let text = short.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    text.chars().take_while(|letter| escaped_line(letter.to_string()) == letter.to_string()).collect()
}

/// The text as one word of sh, bash, zsh or fish. In fish a backslash escapes within single quotes too.
pub fn quoted(text: &str) -> String {
    let is_bare = |letter: char| letter.is_ascii_alphanumeric() || "/._-:,@+".contains(letter);
    if !text.is_empty() && text.chars().all(is_bare) {
        return text.to_owned();
    }

    let spelt = |letter: char| if matches!(letter, '\'' | '\\') { format!(r"'\{letter}'") } else { letter.to_string() };
    format!("'{}'", text.chars().map(spelt).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_backslash_stands_within_quotes() {
        assert_eq!(quoted("/a/b-c"), "/a/b-c");
        assert_eq!(quoted("a  $b"), "'a  $b'");
        assert_eq!(quoted(r"x\';y"), r"'x'\\''\'';y'");
    }
}
