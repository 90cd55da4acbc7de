//! Keeps every digit of the JSON numbers that a tree would round.
//!
//! A tree stores a number in 64 bits. So a longer one enters the tree as a string with a mark in front, and whatever
//! prints a tree removes mark and quotes. The mark is random for each process, so no stored string can pass for a
//! number.

use std::borrow::Cow;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::LazyLock;

use serde::de::IgnoredAny;
use serde_json::{Number, Value};

use crate::json::outside_strings;
use crate::limits::Allowance;

/// A float keeps any number with so many digits.
const EXACT_DIGITS: usize = 15;

static MARK: LazyLock<String> = LazyLock::new(|| format!("number-{:016x}:", RandomState::new().hash_one(0)));

/// The text with its long numbers as marked strings. `None` if they exceed the allowance, or stand in invalid JSON.
pub(crate) fn marked<'a>(json: &'a [u8], allowance: &mut Allowance) -> Option<Cow<'a, [u8]>> {
    let mut out = Vec::new();
    let mut copied = 0;
    for span in numbers(json) {
        let number = json.get(span.clone())?;
        if !str::from_utf8(number).is_ok_and(would_be_rounded) {
            continue;
        }

        // Once in the text, and once in the tree.
        allowance.spend(2 * (MARK.len() + number.len()))?;
        for part in [json.get(copied..span.start)?, b"\"", MARK.as_bytes(), number, b"\""] {
            out.extend_from_slice(part);
        }
        copied = span.end;
    }
    if out.is_empty() {
        return Some(Cow::Borrowed(json));
    }

    // The quotes would make a malformed number valid, and one that stands for a name.
    serde_json::from_slice::<IgnoredAny>(json).ok()?;
    out.extend_from_slice(json.get(copied..)?);
    Some(Cow::Owned(out))
}

/// The byte ranges of the numbers outside of strings.
fn numbers(json: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut letters = outside_strings(json).peekable();
    std::iter::from_fn(move || {
        let (start, _) = letters.find(|(_, letter)| matches!(letter, b'-' | b'0'..=b'9'))?;
        let mut end = start + 1;
        while letters.next_if(|(at, letter)| *at == end && b"0123456789+-.eE".contains(letter)).is_some() {
            end += 1;
        }
        Some(start..end)
    })
}

fn would_be_rounded(number: &str) -> bool {
    // A tree's integers have no negative zero, so this one would become a float.
    if number == "-0" {
        return true;
    }
    if number.len() <= EXACT_DIGITS && !number.contains(['e', 'E']) {
        return false;
    }
    if !number.contains(['.', 'e', 'E']) {
        return number.parse::<i64>().is_err() && number.parse::<u64>().is_err();
    }

    let printed = number.parse().ok().and_then(Number::from_f64).map(|float| float.to_string());
    printed.is_none_or(|printed| significant_digits(&printed) != significant_digits(number))
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
}

/// The digits, if this string of a tree stands for a number.
pub(crate) fn digits(text: &str) -> Option<&str> {
    text.strip_prefix(MARK.as_str())
}

/// The text of a value that was stored as a string.
pub(crate) fn stored_string(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| digits(text).is_none())
}

/// The JSON of a tree, with its long numbers as they were stored.
pub(crate) fn unmarked(json: String) -> String {
    if !json.contains(MARK.as_str()) {
        return json;
    }

    let opening = format!("\"{}", *MARK);
    let mut parts = json.split(&opening);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |out, part| out + &part.replacen('"', "", 1))
}

#[cfg(test)]
mod tests {
    use crate::{ReadableValue, ValueChanges, escaped_json};

    fn printed(stored: &str) -> String {
        escaped_json(&ReadableValue::of(stored.as_bytes()).json(), false)
    }

    #[test]
    fn json_yaml_and_differences_have_every_digit() {
        let object = |number| format!(r#"{{"apiVersion":"v1","kind":"A","metadata":{{"name":"a"}},"n":{number}}}"#);
        for number in
            ["12345678901234567890123", "-9223372036854775809", "0.10000000000000000001", "1e999", "1E-999", "-0"]
        {
            let stored = object(number);
            let [old, new] = [&object("1"), &stored].map(|text| ReadableValue::of(text.as_bytes()));

            assert_eq!(printed(&stored), stored);
            assert!(new.yaml().ends_with(&format!(": {number}")), "{}", new.yaml());
            let lines: Vec<_> =
                ValueChanges::between(Some(&old), &new).fields.iter().flat_map(|one| one.lines()).collect();
            assert_eq!(lines, [format!("n: 1 -> {number}")]);
        }
    }

    #[test]
    fn strings_and_invalid_json_stay_what_they_are() {
        let in_string = r#"["\"12345678901234567890123",0.30000000000000004]"#;
        assert_eq!(printed(in_string), in_string);
        for invalid in ["{12345678901234567890123:1}", "[012345678901234567890123]", "[12345678901234567890123-]"] {
            assert_eq!(ReadableValue::of(invalid.as_bytes()), ReadableValue::Text(invalid.to_owned()));
        }
    }

    #[test]
    fn no_random_number_loses_a_digit() {
        let mut rng = kit::Rng::new(kit::seed());
        for _ in 0..2000 {
            let mut digits = |most| (0..=rng.below(most)).map(|_| (1 + rng.below(9)).to_string()).collect::<String>();
            let whole = digits(25);
            let fraction = digits(12);
            for number in [format!("-{whole}"), format!("{whole}.{fraction}")] {
                assert_eq!(printed(&format!("[{number}]")), format!("[{number}]"));
            }
        }
    }
}
