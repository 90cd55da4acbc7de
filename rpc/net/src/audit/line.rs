//! The JSON lines of the audit log.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Map, Value};
use storage::RangeEnd;

use super::facts::{CallFacts, KeyUse};
use super::{CallOrigin, Outcome};

/// A longer key or detail is cut, so that one request cannot fill the queue.
const TEXT_BYTES_MAX: usize = 4096;
/// The keys of a line share so many bytes. None is left out, or a writer could hide it behind others.
const KEYS_BYTES_MAX: usize = 256 << 10;
const KEY_BYTES_MIN: usize = 256;

pub(super) fn of_call(origin: &CallOrigin, facts: CallFacts, outcome: &Outcome) -> String {
    let (word, error) = match outcome {
        Outcome::Done => ("ok", None),
        Outcome::Denied(_, status) => ("denied", Some(status.message())),
        Outcome::Failed(status) => ("failed", Some(status.message())),
        Outcome::Unknown(status) => ("unknown", Some(status.message())),
    };

    let mut line = Line::begin();
    line.field("user", origin.user.as_deref());
    line.field("common_name", origin.common_name.as_deref());
    line.field("address", origin.address.map(|address| address.to_string()));
    line.field("call", origin.path.rsplit('.').next());
    line.keys(&facts.keys);
    for (name, value) in facts.details {
        line.field(name, value);
    }
    line.field("revision", facts.revision.map(|revision| revision.0));
    line.field("outcome", word);
    line.field("error", error);
    line.end()
}

pub(super) fn of_dropped(lines: u64) -> String {
    let mut line = Line::begin();
    line.field("dropped", lines);
    line.end()
}

/// An object whose fields keep their order.
struct Line(String);

impl Line {
    fn begin() -> Line {
        Line(format!("{{\"time\":\"{:.6}\"", jiff::Timestamp::now()))
    }

    /// Leaves out `None`.
    fn field(&mut self, name: &str, value: impl Into<Value>) {
        let value = match value.into() {
            Value::Null => return,
            Value::String(text) if text.len() > TEXT_BYTES_MAX => {
                format!("{}...", beginning(&text, TEXT_BYTES_MAX)).into()
            }
            value => value,
        };
        self.0 += &format!(",\"{name}\":{value}");
    }

    fn keys(&mut self, keys: &[KeyUse]) {
        let share = (KEYS_BYTES_MAX / keys.len().max(1)).clamp(KEY_BYTES_MIN, TEXT_BYTES_MAX);
        let listed: Vec<String> = keys.iter().map(|key| key_json(key, share)).collect();
        self.0 += &format!(",\"keys\":[{}]", listed.join(","));
    }

    /// Escapes all but printable ASCII: some readers also end a line at U+2028 or U+0085.
    fn end(self) -> String {
        let mut ascii = String::with_capacity(self.0.len() + 2);
        for unit in self.0.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte @ b' '..=b'~') => ascii.push(byte.into()),
                _ => ascii += &format!("\\u{unit:04x}"),
            }
        }
        ascii + "}\n"
    }
}

fn key_json(KeyUse { op, range, lease }: &KeyUse, bytes_max: usize) -> String {
    let mut json = Map::from_iter([("op".to_owned(), Value::from(*op))]);
    add_bytes(&mut json, "key", range.start.bytes(), bytes_max);
    match &range.end {
        RangeEnd::SingleKey => {}
        RangeEnd::Before(end) => add_bytes(&mut json, "range_end", end, bytes_max),
        RangeEnd::Open => add_bytes(&mut json, "range_end", &[0], bytes_max),
    }
    json.extend(lease.map(|lease| ("lease".to_owned(), format!("{:016x}", lease.0).into())));
    Value::from(json).to_string()
}

fn add_bytes(json: &mut Map<String, Value>, name: &str, bytes: &[u8], bytes_max: usize) {
    if bytes.len() > bytes_max {
        json.insert("truncated".to_owned(), true.into());
    }

    let (name, text) = match str::from_utf8(bytes) {
        Ok(text) => (name.to_owned(), beginning(text, bytes_max).to_owned()),
        Err(_) => (format!("{name}_base64"), BASE64_STANDARD.encode(bytes.get(..bytes_max).unwrap_or(bytes))),
    };
    json.insert(name, text.into());
}

fn beginning(text: &str, bytes_max: usize) -> &str {
    (0..=text.len().min(bytes_max)).rev().find_map(|len| text.get(..len)).unwrap_or_default()
}
