//! Spells texts and durations as Go does, for output that scripts know from etcdctl.

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

/// Any bytes in double quotes, as `%q` prints them.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        chunk.valid().chars().for_each(|letter| push_escaped(&mut out, letter));
        out.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    out + "\""
}

fn push_escaped(out: &mut String, letter: char) {
    let code = u32::from(letter);
    match letter {
        '"' | '\\' | '\n' | '\r' | '\t' => out.extend(letter.escape_default()),
        '\x07' => out.push_str("\\a"),
        '\x08' => out.push_str("\\b"),
        '\x0b' => out.push_str("\\v"),
        '\x0c' => out.push_str("\\f"),
        ' '..='~' => out.push(letter),
        ..='\x7f' => out.push_str(&format!("\\x{code:02x}")),
        _ if is_printable(letter) => out.push(letter),
        ..='\u{ffff}' => out.push_str(&format!("\\u{code:04x}")),
        _ => out.push_str(&format!("\\U{code:08x}")),
    }
}

/// Rust's own escapes also cover the marks that Hindi or Thai are written with.
fn is_printable(letter: char) -> bool {
    !matches!(letter.general_category_group(), GeneralCategoryGroup::Separator | GeneralCategoryGroup::Other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_those_of_go() {
        assert_eq!(quoted(b"a'\"\\\n\0\x07\x1b\x7f\xff"), r#""a'\"\\\n\x00\a\x1b\x7f\xff""#);
        assert_eq!(quoted("ä\u{301}\u{a0}\u{202e}\u{f0000}".as_bytes()), "\"ä\u{301}\\u00a0\\u202e\\U000f0000\"");
    }
}
