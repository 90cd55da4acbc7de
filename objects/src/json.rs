//! Measures JSON before it becomes a tree, and reads and replaces the members of an object of any size and depth.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

use crate::limits::{Allowance, ITEM_BYTES, MAP_BYTES, MEMBER_BYTES};
use crate::long_numbers;

/// The bytes in memory that the tree of this text would take, without its strings.
pub(crate) fn tree_bytes(text: &[u8]) -> usize {
    let mut bytes = 0;
    let mut in_string = false;
    let mut is_new_map = false;
    let mut letters = text.iter();
    while let Some(letter) = letters.next() {
        match (letter, in_string) {
            (b'"', _) => in_string = !in_string,
            (b'\\', true) => drop(letters.next()),
            (b'{', false) => is_new_map = true,
            (b':', false) if std::mem::take(&mut is_new_map) => bytes += MAP_BYTES + MEMBER_BYTES,
            (b':', false) => bytes += MEMBER_BYTES - ITEM_BYTES,
            (b',', false) => bytes += ITEM_BYTES,
            // A list begins with capacity for several items.
            (b'[', false) => bytes += 2 * ITEM_BYTES,
            _ => {}
        }
    }
    bytes
}

/// `None` if the text is no JSON, has more than 127 levels, or exceeds the allowance.
pub(crate) fn tree(text: &[u8], allowance: &mut Allowance) -> Option<Value> {
    allowance.spend(tree_bytes(text))?;
    serde_json::from_slice(&long_numbers::marked(text, allowance)?).ok()
}

/// The text of a valid JSON object.
#[derive(Clone, Copy)]
pub(crate) struct ObjectText<'a>(&'a str);

/// One member of an object.
pub(crate) struct MemberText<'a> {
    pub(crate) name: String,
    /// The name as it was written, with its quotes.
    quoted: &'a str,
    pub(crate) value: &'a str,
}

impl<'a> ObjectText<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<ObjectText<'a>> {
        // Skipping a value needs no recursion, so it has no limit of depth.
        (text.trim_start().starts_with('{') && serde_json::from_str::<IgnoredAny>(text).is_ok())
            .then_some(ObjectText(text.trim()))
    }

    pub(crate) fn members(self) -> impl Iterator<Item = MemberText<'a>> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let quoted = next_value(&mut rest)?;
            let name = serde_json::from_str(quoted).unwrap_or_else(|_| quoted.to_owned());
            Some(MemberText { name, quoted, value: next_value(&mut rest)? })
        })
    }

    /// Of two members with one name the last counts.
    pub(crate) fn get(self, name: &str) -> Option<&'a str> {
        self.members().filter(|member| member.name == name).last().map(|member| member.value)
    }

    pub(crate) fn inner(self, name: &str) -> Option<ObjectText<'a>> {
        self.get(name).filter(|value| value.starts_with('{')).map(ObjectText)
    }

    /// The object with some members set or removed. Sorted members stay sorted, as Kubernetes writes them.
    pub(crate) fn with(self, replaced: &[(&str, Option<&str>)]) -> String {
        let mut added: Vec<_> = replaced.iter().filter(|(name, _)| self.get(name).is_none()).collect();
        added.sort_unstable();
        if replaced.iter().all(|(name, value)| self.get(name) == *value) {
            return self.0.to_owned();
        }
        let mut added = added.into_iter().peekable();
        let mut out = String::from("{");
        let mut write = |quoted: &str, value: Option<&str>| {
            let comma = if out.len() > 1 { "," } else { "" };
            out.extend(value.into_iter().flat_map(|value| [comma, quoted, ":", value]));
        };
        for member in self.members() {
            while let Some((name, value)) = added.next_if(|(name, _)| *name < member.name.as_str()) {
                write(&format!("\"{name}\""), *value);
            }
            let replacement = replaced.iter().find(|(name, _)| *name == member.name);
            write(member.quoted, replacement.map_or(Some(member.value), |(_, value)| *value));
        }
        added.for_each(|(name, value)| write(&format!("\"{name}\""), *value));
        out + "}"
    }
}

/// Splits off one of `{`, `:` and `,`, and the value behind it.
fn next_value<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let text = rest.trim_start().strip_prefix(['{', ':', ','])?.trim_start();
    let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, after) = text.split_at_checked(values.byte_offset())?;
    *rest = after;
    Some(value)
}
