//! Reads JSON as an editor or PowerShell saves it: in UTF-8 or UTF-16, with or without a byte order mark.

use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};

/// The input in UTF-8, without its mark. JSON begins with an ASCII character, so a zero beside it shows UTF-16.
pub(super) fn as_utf8<'a>(mut input: impl BufRead + 'a) -> io::Result<impl Read + 'a> {
    let mut start = Vec::new();
    input.by_ref().take(4).read_to_end(&mut start)?;
    let (mark_bytes, unit): (usize, Option<UnitDecoder>) = match start[..] {
        [0xff, 0xfe, 0, 0] | [0, 0, ..] | [_, 0, 0, 0] => return Err(invalid("it is binary or UTF-32")),
        [0xef, 0xbb, 0xbf, ..] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(u16::from_le_bytes)),
        [0xfe, 0xff, ..] => (2, Some(u16::from_be_bytes)),
        [_, 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };

    let input = Cursor::new(start.split_off(mark_bytes)).chain(input);
    let text: Box<dyn Read> = match unit {
        Some(unit) => Box::new(Utf16Reader { input, unit, letter: Cursor::default() }),
        None => Box::new(input),
    };
    Ok(BufReader::new(text))
}

type UnitDecoder = fn([u8; 2]) -> u16;

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("{why}; save it as UTF-8"))
}

struct Utf16Reader<R> {
    input: R,
    unit: UnitDecoder,
    /// The current character in UTF-8.
    letter: Cursor<Vec<u8>>,
}

impl<R: BufRead> Read for Utf16Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.letter.fill_buf()?.is_empty() && !self.input.fill_buf()?.is_empty() {
            let mut pair = [0; 2];
            let units = std::iter::from_fn(|| self.input.read_exact(&mut pair).ok().map(|()| (self.unit)(pair)));
            let letter = char::decode_utf16(units).next().and_then(Result::ok);
            self.letter = Cursor::new(letter.ok_or_else(|| invalid("its UTF-16 is broken"))?.to_string().into_bytes());
        }
        self.letter.read(buffer)
    }
}
