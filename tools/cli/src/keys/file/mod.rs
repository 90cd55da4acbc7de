//! The file that `dump` writes and `load` reads.
//!
//! ```json
//! {
//!   "prefix": "app/",
//!   "revision": 7,
//!   "keys": [
//!     {"key": "app/colour", "value": "blue"},
//!     {"key": "app/lock", "value_base64": "AAE=", "leased": true}
//!   ]
//! }
//! ```
//!
//! `etcdctl get -w json` has the list `kvs` instead, with all keys and values in base64. Both are read as a stream.

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufReader, Read};

use base64::prelude::{BASE64_STANDARD, Engine};
use objects::escaped_json_text;
use rpc_wire::pb::mvccpb::KeyValue;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use text::TypedFile;

/// The text of one key with its value. A usual server accepts 1.5 MiB.
const ENTRY_BYTES_MAX: usize = 64 << 20;
/// The lease of each key that has one in the file. Its id means nothing in another store.
const SOME_LEASE: i64 = 1;

pub(super) const CLOSING: &str = "  ]\n}";

pub(super) fn opening(prefix: &str, revision: i64) -> String {
    format!("{{\n  {},\n  \"revision\": {revision},\n  \"keys\": [", text_member("prefix", prefix))
}

pub(super) fn line(stored: &KeyValue) -> String {
    let leased = if stored.lease == 0 { "" } else { ", \"leased\": true" };
    format!("    {{{}, {}{leased}}}", member("key", &stored.key), member("value", &stored.value))
}

fn member(name: &str, bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if !has_control(text) => text_member(name, text),
        _ => text_member(&format!("{name}_base64"), &BASE64_STANDARD.encode(bytes)),
    }
}

/// True for a control character other than a tab or the end of a line.
fn has_control(text: &str) -> bool {
    // A fold over bytes becomes vector instructions.
    let is_control = |byte: u8| byte.is_ascii_control() & (byte != b'\t') & (byte != b'\r') & (byte != b'\n');
    text.bytes().fold(false, |any, byte| any | is_control(byte))
        || (!text.is_ascii() && text.contains(|letter: char| !letter.is_ascii() && letter.is_control()))
}

fn text_member(name: &str, text: &str) -> String {
    let json = serde_json::to_string(text).expect("a string is valid JSON");
    format!("\"{name}\": {}", escaped_json_text(&json))
}

/// What a file says beside its keys and values.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct FileFacts {
    pub(super) prefix: Option<String>,
    /// The revision of the store that the keys were read from. Releases up to 0.8.0 write none.
    pub(super) revision: Option<i64>,
    /// etcdctl has left keys out, because of `--limit`.
    pub(super) is_partial: bool,
    /// etcdctl has printed keys and no value: all are empty, or it ran with `--keys-only`.
    pub(super) lacks_values: bool,
}

/// Gives each key with its value to `sink`, in the order of the file. An error names its line and column.
pub(super) fn read(input: impl Read, sink: &mut KeySink<'_>) -> serde_json::Result<FileFacts> {
    let entry_bytes = Cell::new(0);
    let text = EntryLimit { input: TypedFile::decoded(input), entry_bytes: &entry_bytes };
    let mut json = serde_json::Deserializer::from_reader(BufReader::new(text));

    let facts = json.deserialize_map(FileVisitor(&mut |stored| {
        entry_bytes.set(0);
        sink(stored)
    }))?;
    json.end().map(|()| facts)
}

/// Fails once an entry is too long, before the parser has all of it in memory.
struct EntryLimit<'a, R> {
    input: R,
    /// The bytes that were read since the last entry.
    entry_bytes: &'a Cell<usize>,
}

impl<R: Read> Read for EntryLimit<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.entry_bytes.set(self.entry_bytes.get() + count);
        if self.entry_bytes.get() > ENTRY_BYTES_MAX {
            return Err(io::Error::other(format!("an entry is too large: above {ENTRY_BYTES_MAX} bytes")));
        }
        Ok(count)
    }
}

type KeySink<'a> = dyn FnMut(KeyValue) -> io::Result<()> + 'a;

#[derive(Clone, Copy, Deserialize, PartialEq)]
#[serde(field_identifier, rename_all = "lowercase")]
enum FileMember {
    Prefix,
    Revision,
    Keys,
    Header,
    Kvs,
    More,
    Count,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = r#"a key, as in {"key": "a", "value": "b"}"#)]
struct DumpedKey {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    #[serde(default)]
    leased: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a key as etcdctl prints it")]
struct EtcdctlKey {
    key: String,
    value: Option<String>,
    lease: Option<IgnoredAny>,
    #[serde(rename = "create_revision")]
    _created: Option<IgnoredAny>,
    #[serde(rename = "mod_revision")]
    _modified: Option<IgnoredAny>,
    #[serde(rename = "version")]
    _version: Option<IgnoredAny>,
}

/// etcdctl prints a number, and the JSON gateway a string.
#[derive(Deserialize)]
struct EtcdctlHeader {
    revision: Option<serde_json::Value>,
}

/// The bytes of a key or value, which the file must give in exactly one form.
fn stored_bytes<E: Error>(name: &str, text: Option<String>, base64: Option<String>) -> Result<Vec<u8>, E> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into_bytes()),
        (None, Some(base64)) => BASE64_STANDARD
            .decode(base64)
            .map_err(|error| E::custom(format_args!("the {name} is not base64 ({error})"))),
        _ => Err(E::custom(format_args!("each entry needs either \"{name}\" or \"{name}_base64\""))),
    }
}

struct FileVisitor<'a, 'b>(&'a mut KeySink<'b>);

impl<'de> Visitor<'de> for FileVisitor<'_, '_> {
    type Value = FileFacts;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the object that `sternpost dump` or `etcdctl get -w json` prints")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<FileFacts, A::Error> {
        let mut facts = FileFacts::default();
        let mut seen = Vec::new();
        while let Some(member) = members.next_key()? {
            if seen.contains(&member) {
                return Err(Error::custom("this member stands twice in the file"));
            }
            seen.push(member);

            match member {
                FileMember::Prefix => facts.prefix = Some(members.next_value()?),
                FileMember::More => facts.is_partial = members.next_value()?,
                FileMember::Revision => facts.revision = Some(members.next_value()?),
                FileMember::Header => {
                    let EtcdctlHeader { revision } = members.next_value()?;
                    facts.revision = revision.and_then(|given| given.as_i64().or_else(|| given.as_str()?.parse().ok()));
                }
                FileMember::Count => members.next_value().map(|IgnoredAny| ())?,
                FileMember::Keys | FileMember::Kvs => {
                    members.next_value_seed(ListVisitor { member, sink: self.0, facts: &mut facts })?;
                }
            }
        }

        // For an empty range, etcdctl prints only the header.
        let is_known = [FileMember::Keys, FileMember::Kvs, FileMember::Header].iter().any(|known| seen.contains(known));
        if is_known { Ok(facts) } else { Err(Error::missing_field("keys")) }
    }
}

struct ListVisitor<'a, 'b> {
    member: FileMember,
    sink: &'a mut KeySink<'b>,
    facts: &'a mut FileFacts,
}

impl ListVisitor<'_, '_> {
    fn add<E: Error>(&mut self, entry: DumpedKey) -> Result<(), E> {
        let key = stored_bytes::<E>("key", entry.key, entry.key_base64)?;
        let value = stored_bytes::<E>("value", entry.value, entry.value_base64)?;
        if key.is_empty() {
            return Err(E::custom("a key is empty"));
        }

        let lease = if entry.leased { SOME_LEASE } else { 0 };
        (self.sink)(KeyValue { key: key.into(), value: value.into(), lease, ..KeyValue::default() }).map_err(E::custom)
    }
}

impl<'de> DeserializeSeed<'de> for ListVisitor<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, list: D) -> Result<(), D::Error> {
        list.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for ListVisitor<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of keys")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        if self.member == FileMember::Keys {
            while let Some(entry) = list.next_element()? {
                self.add::<A::Error>(entry)?;
            }
            return Ok(());
        }

        let mut has_values = false;
        while let Some(EtcdctlKey { key, value, lease, .. }) = list.next_element()? {
            has_values |= value.is_some();
            self.facts.lacks_values = !has_values;
            let value_base64 = Some(value.unwrap_or_default());
            self.add::<A::Error>(DumpedKey {
                key: None,
                key_base64: Some(key),
                value: None,
                value_base64,
                leased: lease.is_some(),
            })?;
        }
        Ok(())
    }
}
