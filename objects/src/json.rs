//! Measures JSON before it becomes a tree, and reads and replaces the members of an object of any size and depth.

use std::borrow::Cow;
use std::collections::BTreeMap;

use memchr::memchr2;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::limits::{Allowance, ITEM_BYTES, MAP_BYTES, MEMBER_BYTES};
use crate::long_numbers;

/// The bytes of a text that lie outside its strings, each with its offset.
pub(crate) fn outside_strings(text: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let mut next = 0;
    std::iter::from_fn(move || {
        while *text.get(next)? == b'"' {
            next += 1 + memchr2(b'"', b'\\', text.get(next + 1..)?)?;
            while *text.get(next)? == b'\\' {
                next += 2 + memchr2(b'"', b'\\', text.get(next + 2..)?)?;
            }
            next += 1;
        }
        next += 1;
        Some((next - 1, *text.get(next - 1)?))
    })
    .fuse()
}

/// The bytes in memory that the tree of this text would take, without its strings.
pub(crate) fn tree_bytes(text: &[u8]) -> usize {
    let mut bytes = 0;
    let mut is_new_map = false;
    for (_, letter) in outside_strings(text) {
        match letter {
            b'{' => is_new_map = true,
            b':' if std::mem::take(&mut is_new_map) => bytes += MAP_BYTES + MEMBER_BYTES,
            b':' => bytes += MEMBER_BYTES - ITEM_BYTES,
            b',' => bytes += ITEM_BYTES,
            // A list begins with capacity for several items.
            b'[' => bytes += 2 * ITEM_BYTES,
            _ => {}
        }
    }
    bytes
}

/// `None` if the text is no JSON, has more than 127 levels, or exceeds the allowance.
pub(crate) fn tree(text: &[u8], allowance: &mut Allowance) -> Option<Value> {
    allowance.spend(tree_bytes(text))?;
    serde_json::from_str(str::from_utf8(&long_numbers::marked(text, allowance)?).ok()?).ok()
}

/// Like `Value::pointer`, which allocates twice for each segment of the path.
pub fn value_at<'a>(tree: &'a Value, path: &str) -> Option<&'a Value> {
    // The segments are too short for the search that a single `char` would start.
    path.split(['/']).skip(1).try_fold(tree, |parent, segment| match parent {
        Value::Array(items) => items.get(segment.parse::<usize>().ok()?),
        _ if segment.contains(['~']) => parent.get(segment.replace("~1", "/").replace("~0", "~")),
        _ => parent.get(segment),
    })
}

/// The text of a valid JSON object.
#[derive(Clone, Copy)]
pub(crate) struct ObjectText<'a>(&'a str);

/// One member of an object.
pub(crate) struct MemberText<'a> {
    pub(crate) name: Cow<'a, str>,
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
            let name = match quoted.get(1..quoted.len() - 1) {
                Some(plain) if !plain.contains('\\') => Cow::Borrowed(plain),
                _ => serde_json::from_str(quoted).map_or(Cow::Borrowed(quoted), Cow::Owned),
            };
            Some(MemberText { name, quoted, value: next_value(&mut rest)? })
        })
    }

    /// The members with these names, from one pass over the text. Of two with one name the last counts.
    pub(crate) fn pick(self, names: &[&str]) -> PickedMembers<'a> {
        let mut picked = BTreeMap::new();
        for member in self.members().filter(|member| names.contains(&&*member.name)) {
            picked.insert(member.name, member.value);
        }
        PickedMembers(picked)
    }

    pub(crate) fn get(self, name: &str) -> Option<&'a str> {
        self.pick(&[name]).get(name)
    }

    pub(crate) fn inner(self, name: &str) -> Option<ObjectText<'a>> {
        self.pick(&[name]).inner(name)
    }

    /// The object with some members set or removed. Sorted members stay sorted, as Kubernetes writes them.
    pub(crate) fn with(self, replaced: &[(&str, Option<&str>)]) -> String {
        let present = self.pick(&Vec::from_iter(replaced.iter().map(|(name, _)| *name)));
        let mut added: Vec<_> = replaced.iter().filter(|(name, _)| present.get(name).is_none()).collect();
        added.sort_unstable();
        if replaced.iter().all(|(name, value)| present.get(name) == *value) {
            return self.0.to_owned();
        }
        let mut added = added.into_iter().peekable();
        let mut out = String::with_capacity(self.0.len());
        out.push('{');
        let mut write = |quoted: &str, value: Option<&str>| {
            let comma = if out.len() > 1 { "," } else { "" };
            out.extend(value.into_iter().flat_map(|value| [comma, quoted, ":", value]));
        };
        for member in self.members() {
            while let Some((name, value)) = added.next_if(|(name, _)| *name < &*member.name) {
                write(&format!("\"{name}\""), *value);
            }
            let replacement = replaced.iter().find(|(name, _)| *name == member.name);
            write(member.quoted, replacement.map_or(Some(member.value), |(_, value)| *value));
        }
        added.for_each(|(name, value)| write(&format!("\"{name}\""), *value));
        out + "}"
    }
}

/// Some members of an object, by name.
pub(crate) struct PickedMembers<'a>(BTreeMap<Cow<'a, str>, &'a str>);

impl<'a> PickedMembers<'a> {
    pub(crate) fn get(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).copied()
    }

    pub(crate) fn inner(&self, name: &str) -> Option<ObjectText<'a>> {
        self.get(name).filter(|value| value.starts_with('{')).map(ObjectText)
    }
}

/// Splits off one of `{`, `:` and `,`, and the value behind it. The text is valid, so its brackets tell the end.
fn next_value<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let text = rest.trim_start().strip_prefix(['{', ':', ','])?;
    let mut depth = 0_usize;
    let (end, _) = outside_strings(text.as_bytes()).find(|(_, letter)| {
        match letter {
            b':' | b',' | b'}' if depth == 0 => return true,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        false
    })?;

    let (value, after) = text.split_at_checked(end)?;
    *rest = after;
    Some(value.trim()).filter(|value| !value.is_empty())
}
