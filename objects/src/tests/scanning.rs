//! The functions that pass over text in blocks agree with those that look at each character.

use kit::Rng;
use serde_json::{Value, json};

use crate::json::{MemberText, ObjectText, outside_strings};
use crate::text::is_unsafe;
use crate::{escaped_json, escaped_text, value_at};

/// Runs of plain letters, with a special character after each.
fn random_text(rng: &mut Rng, special: &[char]) -> String {
    let runs = rng.below(12);
    let run = |_| {
        let len = if rng.chance(50) { 0 } else { rng.below(70) };
        format!("{}{}", "a".repeat(len), special[rng.below(special.len())])
    };
    (0..runs).map(run).collect()
}

#[test]
fn strings_are_skipped_with_their_escapes_also_in_invalid_json() {
    let rng = &mut Rng::new(kit::seed());
    for _ in 0..5000 {
        let text = random_text(rng, &['"', '\\', ':']);
        let mut expected = Vec::new();
        let mut in_string = false;
        let mut letters = text.bytes().enumerate();
        while let Some((at, letter)) = letters.next() {
            match (letter, in_string) {
                (b'"', _) => in_string = !in_string,
                (b'\\', true) => drop(letters.next()),
                (_, true) => {}
                (_, false) => expected.push((at, letter)),
            }
        }

        assert_eq!(Vec::from_iter(outside_strings(text.as_bytes())), expected, "{text}");
    }
}

#[test]
fn an_unsafe_character_is_escaped_at_any_offset() {
    let rng = &mut Rng::new(kit::seed());
    for _ in 0..2000 {
        let text = random_text(rng, &['\n', '\x1b', '\x7f', '\u{9b}', '\u{202e}', 'é', '~']);

        let expected = text.replace('\x1b', r"\x1b").replace('\x7f', r"\x7f").replace('\u{9b}', r"\xc2\x9b");
        assert_eq!(escaped_text(&text), expected.replace('\u{202e}', r"\xe2\x80\xae"));

        let printed = escaped_json(&json!(text), false);
        assert!(!printed.contains(is_unsafe), "{printed:?}");
        assert_eq!(serde_json::from_str::<String>(&printed).unwrap(), text);
    }
}

#[test]
fn a_path_means_what_a_json_pointer_does() {
    let tree = json!({"a": [{"b/c": 1, "~1": 2}], "0": 3});
    for path in ["", "/a", "/0", "/a/0/b~1c", "/a/0/~01", "/a/1", "/a/b", "/0/0", "/b"] {
        assert_eq!(value_at(&tree, path), tree.pointer(path), "{path}");
    }
}

fn random_value(rng: &mut Rng, depth: usize) -> Value {
    let text = |rng: &mut Rng| random_text(rng, &['"', '\\', ':', ',', '{', '}', '[', ']', ' ']);
    match rng.below(if depth == 0 { 3 } else { 5 }) {
        0 => Value::Null,
        1 => rng.below(1000).into(),
        2 => text(rng).into(),
        3 => (0..rng.below(4)).map(|_| random_value(rng, depth - 1)).collect(),
        _ => (0..rng.below(4)).map(|_| (text(rng), random_value(rng, depth - 1))).collect(),
    }
}

#[test]
fn the_members_of_a_text_are_those_of_its_tree() {
    let rng = &mut Rng::new(kit::seed());
    for _ in 0..3000 {
        let tree = random_value(rng, 3);
        let text = if rng.chance(50) { format!("{tree}") } else { format!(" {tree:#}\n") };

        let members = ObjectText::parse(&text).map(|object| {
            let parsed =
                |member: MemberText<'_>| (member.name.into_owned(), serde_json::from_str(member.value).unwrap());
            object.members().map(parsed).collect()
        });
        assert_eq!(members.as_ref(), tree.as_object(), "{text}");
    }
}
