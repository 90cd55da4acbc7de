//! The table of `get -o table`, printed in blocks so that a long list needs little memory.

use objects::{ReadableValue, escaped_json, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::Value;
use tools_undo::is_secret;

use super::output::{KeyPrinter, Shown};
use crate::columns::{self, Align};
use crate::error::CommandError;

/// After this many rows a new block begins, with its own heading and widths.
const BLOCK_ROWS: usize = 1000;
/// Longer keys and values are cut.
const KEY_CHARS_MAX: usize = 256;
const VALUE_CHARS_MAX: usize = 100;

const COLUMNS: [(&str, Align); 6] = [
    ("KEY", Align::Left),
    ("CREATE_REV", Align::Right),
    ("MOD_REV", Align::Right),
    ("VERSION", Align::Right),
    ("LEASE", Align::Left),
    ("VALUE", Align::Left),
];

pub(super) struct KeyTable {
    shown: Shown,
    rows: Vec<Vec<String>>,
}

impl KeyTable {
    pub(super) fn new(shown: Shown) -> KeyTable {
        KeyTable { shown, rows: Vec::new() }
    }

    pub(super) fn add(&mut self, stored: &KeyValue, printer: &mut KeyPrinter) -> Result<(), CommandError> {
        let mut row = vec![
            cut(&escaped_line(&stored.key), KEY_CHARS_MAX),
            stored.create_revision.to_string(),
            stored.mod_revision.to_string(),
            stored.version.to_string(),
            if stored.lease == 0 { "-".to_owned() } else { format!("{:x}", stored.lease) },
        ];
        if self.shown == Shown::KeysAndValues {
            row.push(cut(&value_line(stored), VALUE_CHARS_MAX));
        }

        self.rows.push(row);
        if self.rows.len() < BLOCK_ROWS { Ok(()) } else { self.print_block(printer) }
    }

    /// Prints the rows that are not printed yet.
    pub(super) fn print_block(&mut self, printer: &mut KeyPrinter) -> Result<(), CommandError> {
        let Some(width) = self.rows.first().map(Vec::len) else { return Ok(()) };
        let (heading, aligns): (Vec<String>, Vec<Align>) =
            COLUMNS.iter().take(width).map(|(name, align)| ((*name).to_owned(), *align)).unzip();

        let mut rows = vec![heading];
        rows.append(&mut self.rows);
        columns::lines(&aligns, &rows).iter().try_for_each(|line| printer.line(line))
    }
}

/// A Kubernetes object is its kind, followed by its content. The key names it already.
fn value_line(stored: &KeyValue) -> String {
    let value = ReadableValue::of(&stored.value);
    let hides_content = is_secret(&stored.key, Some(&value));

    match value {
        ReadableValue::Object(mut object) => {
            let kind = escaped_line(object.get("kind").and_then(Value::as_str).unwrap_or_default());
            if hides_content {
                return format!("{kind} (-o json prints it)");
            }
            if let Some(fields) = object.as_object_mut() {
                fields.retain(|name, _| !["apiVersion", "kind", "metadata"].contains(&name.as_str()));
            }
            format!("{kind} {}", escaped_json(&object, false))
        }
        ReadableValue::Json(_, text) | ReadableValue::Text(text) | ReadableValue::Opaque(text) => escaped_line(text),
    }
}

fn cut(text: &str, chars_max: usize) -> String {
    let mut letters = text.chars();
    let kept: String = letters.by_ref().take(chars_max).collect();
    if letters.next().is_some() { format!("{kept}..") } else { kept }
}
