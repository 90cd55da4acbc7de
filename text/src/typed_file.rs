//! Reads the files that people write with an editor: passwords, keys, recipients, PEM and configuration.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

/// A larger file is taken for a wrong path and refused.
const BYTES_MAX: u64 = 16 << 20;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The content of such a file.
pub struct TypedFile(Vec<u8>);

/// Why a file cannot be used. No message shows any of its content.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TypedFileError {
    /// The file cannot be read.
    #[error(transparent)]
    Io(io::Error),
    /// It is above 16 MiB.
    #[error("above {BYTES_MAX} bytes")]
    TooLarge,
    /// It is in another encoding, or binary.
    #[error("the file is not text in UTF-8")]
    NotUtf8,
    /// A password has a second line.
    #[error("the file has several lines; keep only the password")]
    SeveralLines,
    /// A password begins or ends with a character that an editor does not show.
    #[error("the password begins or ends with white space or an invisible character; remove it")]
    InvisibleEdge,
    /// Every PEM block is indented, as after a copy from a YAML file.
    #[error("the PEM lines begin with white space; remove the indentation")]
    IndentedPem,
}

impl TypedFile {
    /// Errors: `Io`, `TooLarge`.
    pub fn read(path: &Path) -> Result<TypedFile, TypedFileError> {
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
        if read.map_err(TypedFileError::Io)? as u64 > BYTES_MAX {
            return Err(TypedFileError::TooLarge);
        }
        Ok(TypedFile(bytes))
    }

    /// Reads any typed input without its byte order mark, and in UTF-8 if that mark says UTF-16.
    pub fn decoded(input: impl Read) -> impl Read {
        DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input)
    }

    /// The bytes as they are, for binary content.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// The content with LF line ends and without byte order marks. Files that were joined with `cat` may have a mark
    /// on any line. Text around a PEM block may be in any 8-bit encoding.
    pub fn plain_bytes(&self) -> Result<Vec<u8>, TypedFileError> {
        let mut bytes = Vec::new();
        TypedFile::decoded(self.0.as_slice()).read_to_end(&mut bytes).map_err(TypedFileError::Io)?;
        bytes.dedup_by(|byte, before| {
            let is_crlf = [*before, *byte] == *b"\r\n";
            if is_crlf {
                *before = b'\n';
            }
            is_crlf
        });

        let lines = bytes.split(|byte| matches!(byte, b'\n' | b'\r'));
        let lines: Vec<&[u8]> = lines.map(|line| line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line)).collect();
        Ok(lines.join(&b'\n'))
    }

    /// The same for a file with PEM blocks. Errors: `IndentedPem`.
    pub fn pem(&self) -> Result<Vec<u8>, TypedFileError> {
        let bytes = self.plain_bytes()?;
        let lines = || bytes.split(|byte| *byte == b'\n');
        let begins_block = |line: &[u8]| line.starts_with(b"-----BEGIN ");

        if !lines().any(begins_block) && lines().map(<[u8]>::trim_ascii_start).any(begins_block) {
            return Err(TypedFileError::IndentedPem);
        }
        Ok(bytes)
    }

    /// The same as text. Errors: `NotUtf8`.
    pub fn text(&self) -> Result<String, TypedFileError> {
        String::from_utf8(self.plain_bytes()?).map_err(|_| TypedFileError::NotUtf8)
    }

    /// The only line that is not blank; empty if there is none. Errors: those of `text`, `SeveralLines`, `InvisibleEdge`.
    pub fn password(&self) -> Result<String, TypedFileError> {
        let text = self.text()?;
        let mut lines = text.lines().filter(|line| !line.trim().is_empty());
        let password = lines.next().unwrap_or_default();
        if lines.next().is_some() {
            return Err(TypedFileError::SeveralLines);
        }

        let is_invisible = |letter: char| {
            letter.is_whitespace()
                || letter.is_control()
                || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
        };
        if password.starts_with(is_invisible) || password.ends_with(is_invisible) {
            return Err(TypedFileError::InvisibleEdge);
        }
        Ok(password.to_owned())
    }
}

impl fmt::Debug for TypedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TypedFile(..)")
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
mod tests {
    use super::*;

    fn password(bytes: &[u8]) -> Result<String, TypedFileError> {
        TypedFile(bytes.to_vec()).password()
    }

    #[test]
    fn a_password_is_what_an_editor_shows() {
        for text in ["a b", "a b\n", "a b\r\n", "a b\r", "\u{feff}a b\r\n", "a b\n  \n\n", "\na b\n"] {
            assert_eq!(password(text.as_bytes()).unwrap(), "a b", "{text:?}");
        }
        for text in ["ab \n", " ab", "ab\t\r\n", "ab\u{a0}", "ab\u{200b}", "ab\0"] {
            assert!(matches!(password(text.as_bytes()), Err(TypedFileError::InvisibleEdge)), "{text:?}");
        }
        for bytes in [b"\xff\xfea\0b\0\r\0\n\0", b"\xfe\xff\0a\0b\0\r\0\n"] {
            assert_eq!(password(bytes).unwrap(), "ab", "{bytes:?}");
        }
        for without_mark in [b"a\0b\0", b"\0a\0b"] {
            assert!(matches!(password(without_mark), Err(TypedFileError::InvisibleEdge)), "{without_mark:?}");
        }
        assert!(matches!(password(b"a\nb\n"), Err(TypedFileError::SeveralLines)));
        assert!(matches!(password(b"caf\xe9"), Err(TypedFileError::NotUtf8)));
    }

    #[test]
    fn pem_is_refused_only_if_every_block_is_indented() {
        let pem = |text: &str| TypedFile(text.as_bytes().to_vec()).pem();
        assert!(matches!(pem("key: |\n  -----BEGIN X-----\n"), Err(TypedFileError::IndentedPem)));
        assert!(pem("  -----BEGIN X-----\n-----BEGIN Y-----\n").is_ok() && pem("").is_ok());
    }

    #[test]
    fn marks_and_line_ends_do_not_change_the_lines() {
        let mut rng = kit::Rng::new(kit::seed());
        for _ in 0..1000 {
            let mut typed = String::new();
            let mut plain = String::new();
            for _ in 0..rng.below(5) {
                let line = ["-----BEGIN X-----", "# é", " a "][rng.below(3)];
                typed.extend([["", "\u{feff}"][rng.below(2)], line, ["\n", "\r\n", "\r"][rng.below(3)]]);
                plain.extend([line, "\n"]);
            }
            assert_eq!(TypedFile(typed.into_bytes()).text().unwrap(), plain);
        }
    }
}
