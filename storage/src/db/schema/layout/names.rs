//! Names keys and rows in messages, as people read them.

use std::fmt;

use super::key::{read_revision_key, split_index_key, unescape};
use crate::model::types::{LeaseId, MemberId, RevisionPair};

/// The bytes of a key that a message shows.
const QUOTED_BYTES_MAX: usize = 1024;
const HEX_BYTES_MAX: usize = 64;

/// A key or a name in quotes. Control characters and bytes that are no UTF-8 are escaped, so it is safe for a terminal.
pub(crate) struct Quoted<'a>(pub(crate) &'a [u8]);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"")?;
        for chunk in self.0.get(..QUOTED_BYTES_MAX).unwrap_or(self.0).utf8_chunks() {
            for letter in chunk.valid().chars() {
                if letter == '\'' || letter.escape_debug().len() == 1 {
                    write!(f, "{letter}")?;
                } else {
                    write!(f, "{}", letter.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii())?;
                }
            }
            write!(f, "{}", chunk.invalid().escape_ascii())?;
        }
        f.write_str("\"")?;
        if self.0.len() > QUOTED_BYTES_MAX { write!(f, "… ({} bytes)", self.0.len()) } else { Ok(()) }
    }
}

/// The first bytes of a row's key that cannot be decoded.
pub(super) struct Hex<'a>(pub(super) &'a [u8]);

impl fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().take(HEX_BYTES_MAX).try_for_each(|byte| write!(f, "{byte:02x}"))?;
        if self.0.len() > HEX_BYTES_MAX { write!(f, "… ({} bytes)", self.0.len()) } else { Ok(()) }
    }
}

/// Names a row by its subject, as in `the row of key "a" at revision 5`; by its bytes if its key makes no sense.
pub(crate) fn row_name(table: &str, key: &[u8]) -> String {
    match subject(table, key) {
        Some(subject) => format!("the row of {subject}"),
        None => format!("the row with the bytes {}", Hex(key)),
    }
}

fn subject(table: &str, key: &[u8]) -> Option<String> {
    let number = key.split_first_chunk().map(|(number, rest)| (u64::from_be_bytes(*number), rest));
    Some(match (table, key, number) {
        ("index", ..) => {
            let (prefix, at) = split_index_key(key).ok()?;
            format!("key {} at {}", Quoted(&unescape(prefix).ok()?), revision_name(at))
        }
        ("history", ..) => match read_revision_key(key).ok()? {
            (at, 0) => revision_name(at),
            (at, chunk) => format!("piece {chunk} of {}", revision_name(at)),
        },
        ("leases", _, Some((id, []))) => format!("lease {}", LeaseId(id.cast_signed())),
        ("lease_keys", _, Some((id, key))) => format!("key {} on lease {}", Quoted(key), LeaseId(id.cast_signed())),
        ("alarms", _, Some((id, [_]))) | ("writers", _, Some((id, []))) => format!("member {}", MemberId(id)),
        ("marks", _, Some((time_ms, []))) => format!("Unix time {}.{:03}", time_ms / 1000, time_ms % 1000),
        ("access", [b'a'], _) => "the state of authentication".to_owned(),
        ("access", [b'r', name @ ..], _) => format!("role {}", Quoted(name)),
        ("access", [b'u', name @ ..], _) => format!("user {}", Quoted(name)),
        ("meta", ..) => Quoted(key).to_string(),
        _ => return None,
    })
}

/// Changes count from 1, and the first change of a revision needs no number.
fn revision_name(at: RevisionPair) -> String {
    match at.sub {
        0 => format!("revision {}", at.main),
        sub => format!("revision {} (change {})", at.main, sub.saturating_add(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{change_key, chunk_key, index_key, key_prefix};
    use super::*;
    use crate::model::types::Revision;

    #[test]
    fn a_key_is_shown_as_typed_and_cannot_steer_a_terminal() {
        let shown = |key: &[u8]| Quoted(key).to_string();
        assert_eq!(shown("/caf\u{e9}/it's".as_bytes()), "\"/caf\u{e9}/it's\"");
        assert_eq!(shown(b"a\0\n\x1b\xff\"\\"), r#""a\x00\n\x1b\xff\"\\""#);
        assert_eq!(shown("\u{202e}".as_bytes()), r#""\xe2\x80\xae""#);
        assert!(shown(&[b'k'; 5000]).ends_with("k\"… (5000 bytes)"));
    }

    #[test]
    fn a_row_is_named_by_its_subject() {
        let first = RevisionPair { main: Revision(5), sub: 0 };
        let third = RevisionPair { sub: 2, ..first };
        for (table, key, name) in [
            ("index", index_key(&key_prefix(b"a"), first), "the row of key \"a\" at revision 5"),
            ("history", change_key(third).to_vec(), "the row of revision 5 (change 3)"),
            ("history", chunk_key(first, 2).to_vec(), "the row of piece 2 of revision 5"),
            ("lease_keys", b"\0\0\0\0\0\0\0\x1fa".to_vec(), "the row of key \"a\" on lease 000000000000001f"),
            ("access", b"uroot".to_vec(), "the row of user \"root\""),
            ("index", b"ab".to_vec(), "the row with the bytes 6162"),
        ] {
            assert_eq!(row_name(table, &key), name);
        }
    }
}
