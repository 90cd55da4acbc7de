//! Quotes the words of every command that a message offers for pasting into a shell.

use std::ffi::OsStr;
use std::path::Path;

/// The text as one word of sh, bash, zsh or fish, on one line.
///
/// Control characters and invalid UTF-8 become `$'\n'`. A shell without that form reads another word, and runs nothing.
pub fn quoted(text: impl AsRef<OsStr>) -> String {
    let bytes = text.as_ref().as_encoded_bytes();
    let is_bare = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-:,@+".contains(byte);
    if !bytes.is_empty() && bytes.iter().all(is_bare) {
        return String::from_utf8_lossy(bytes).into_owned();
    }

    let escaped = |bytes: &[u8]| format!("'$'{}''", bytes.escape_ascii());
    let mut word = String::from("'");
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                // In fish a backslash escapes within single quotes too.
                '\'' | '\\' => word.extend(['\'', '\\', letter, '\'']),
                _ if letter.is_control() => word += &escaped(letter.to_string().as_bytes()),
                _ => word.push(letter),
            }
        }
        if !chunk.invalid().is_empty() {
            word += &escaped(chunk.invalid());
        }
    }
    word + "'"
}

/// A path as one word, which no program takes for a flag.
pub fn quoted_path(path: &Path) -> String {
    if path.as_os_str().as_encoded_bytes().starts_with(b"-") { quoted(Path::new(".").join(path)) } else { quoted(path) }
}

/// A flag such as `-n` with its value, which no program takes for another flag.
pub fn flag(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", quoted(value))
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn neither_a_backslash_nor_a_control_character_stands_within_quotes() {
        assert_eq!([quoted("/a/b-c"), quoted(""), quoted("a  $b")], ["/a/b-c", "''", "'a  $b'"]);
        assert_eq!(quoted(r"x\';y"), r"'x'\\''\'';y'");
        assert_eq!(quoted(OsStr::from_bytes(b"a\nb\xffc")), r"'a'$'\n''b'$'\xff''c'");
    }

    #[test]
    fn no_value_or_path_looks_like_a_flag() {
        assert_eq!([flag("-n", "a b"), flag("-n", "-a"), quoted_path(Path::new("-a"))], ["-n 'a b'", "-n=-a", "./-a"]);
    }
}
