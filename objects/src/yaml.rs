//! Writes YAML that parsers of versions 1.1 and 1.2 read alike. A string is quoted unless it is plainly a word.

use serde_json::Value;

use crate::text::{escaped_json, is_unsafe};

/// YAML 1.1, which kubectl reads, takes these for booleans and null.
const RESERVED: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

pub(crate) fn document(value: &Value) -> String {
    lines(value).join("\n")
}

fn lines(value: &Value) -> Vec<String> {
    let indented = |line: String| if line.is_empty() { line } else { format!("  {line}") };
    let behind = |head: String, value| {
        let mut lines = lines(value).into_iter();
        lines.next().map(|first| head + &first).into_iter().chain(lines.map(indented)).collect::<Vec<_>>()
    };
    match value {
        Value::Array(items) if !items.is_empty() => items.iter().flat_map(|item| behind("- ".into(), item)).collect(),
        Value::Object(fields) if !fields.is_empty() => {
            let mut out = Vec::new();
            for (name, value) in fields {
                let head = word(name) + ":";
                match value {
                    Value::Array(items) if !items.is_empty() => out.extend([head].into_iter().chain(lines(value))),
                    Value::Object(inner) if !inner.is_empty() => {
                        out.extend([head].into_iter().chain(lines(value).into_iter().map(indented)));
                    }
                    Value::String(text) if fits_a_block(text) => {
                        out.push(head + if text.ends_with('\n') { " |" } else { " |-" });
                        out.extend(text.lines().map(|line| indented(line.to_owned())));
                    }
                    _ => out.extend(behind(head + " ", value)),
                }
            }
            out
        }
        Value::String(text) => vec![word(text)],
        other => vec![other.to_string()],
    }
}

fn fits_a_block(text: &str) -> bool {
    let inner = text.strip_suffix('\n').unwrap_or(text);
    inner.contains('\n') && inner.trim() == inner && !inner.contains(|letter| letter != '\n' && is_unsafe(letter))
}

fn word(text: &str) -> String {
    let is_plain = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_./:=@+".contains(letter))
        && !text.ends_with(':')
        && !RESERVED.iter().any(|reserved| text.eq_ignore_ascii_case(reserved));
    if is_plain { text.to_owned() } else { escaped_json(&text.into(), false) }
}
