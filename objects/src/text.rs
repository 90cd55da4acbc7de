//! Escapes the characters with which a stored text could steer a terminal or reorder a line.

use serde::Serialize;
use serde_json::Value;

use crate::limits::can_be_indented;
use crate::long_numbers::unmarked;

/// The bytes that are tested together, with vector instructions.
const BLOCK_BYTES: usize = 32;

/// Control characters, separators of lines, marks of direction, and the characters that YAML forbids.
pub(crate) fn is_unsafe(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        || matches!(letter, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Any bytes as one line of text: `\n`, `\x1b`, `\xff`.
pub fn escaped_line(bytes: impl AsRef<[u8]>) -> String {
    escaped(bytes.as_ref(), "")
}

/// The same, but lines and tabs stay.
pub fn escaped_text(bytes: impl AsRef<[u8]>) -> String {
    escaped(bytes.as_ref(), "\n\t")
}

fn escaped(bytes: &[u8], kept: &str) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        push_escaped(&mut out, chunk.valid(), kept, |letter| letter.to_string().as_bytes().escape_ascii().to_string());
        out.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    out
}

/// JSON, on one line or indented, with every unsafe character as `\uXXXX`. Megabytes of indentation are left out.
pub fn escaped_json(value: &Value, indented: bool) -> String {
    if indented && can_be_indented(value) {
        with_json_escapes(&unmarked(format!("{value:#}")))
    } else {
        escaped_json_line(value)
    }
}

/// The same on one line, for a tree or a structure that contains trees.
pub fn escaped_json_line(value: &impl Serialize) -> String {
    with_json_escapes(&unmarked(serde_json::to_string(value).expect("the names of members are strings")))
}

/// The same for the text of valid JSON, on one line. Its numbers and the order of its members stay as they are.
pub fn escaped_json_text(json: &str) -> String {
    // No JSON string contains these three.
    with_json_escapes(&json.split(['\n', '\r', '\t']).map(str::trim_ascii).collect::<String>())
}

fn with_json_escapes(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    push_escaped(&mut out, json, "\n", |letter| format!("\\u{:04x}", u32::from(letter)));
    out
}

/// Appends a text, with `escape` for each unsafe character that is not `kept`.
fn push_escaped(out: &mut String, text: &str, kept: &str, escape: fn(char) -> String) {
    let is_printable = |block: &&[u8]| block.iter().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    let mut rest = text;
    while !rest.is_empty() {
        let printable_len = rest.as_bytes().chunks(BLOCK_BYTES).take_while(is_printable).map(<[u8]>::len).sum();
        let (printable, doubtful) = rest.split_at(printable_len);
        out.push_str(printable);

        let mut letters = doubtful.chars();
        for letter in letters.by_ref().take(BLOCK_BYTES) {
            if is_unsafe(letter) && !kept.contains(letter) {
                out.push_str(&escape(letter));
            } else {
                out.push(letter);
            }
        }
        rest = letters.as_str();
    }
}
