//! Parses the lines that `query.rs` makes a client print: columns between tabs, bytes in hexadecimal.

use std::sync::LazyLock;

use bytes::Bytes;

/// The first line: the state of the whole table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TableSummary {
    pub(super) rows: u64,
    pub(super) revision: i64,
    /// 0 if nothing was ever compacted.
    pub(super) compacted: i64,
    /// Living keys.
    pub(super) keys: u64,
}

impl TableSummary {
    pub(super) fn parse(line: &[u8]) -> Result<TableSummary, String> {
        let [rows, revision, compacted, keys] = columns(line)?;
        Ok(TableSummary {
            rows: number(rows, "the count of rows")?,
            revision: number(revision, "id")?,
            compacted: number(compacted, "prev_revision")?,
            keys: number(keys, "the count of keys")?,
        })
    }
}

/// A row of the table, with kine's names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KineRow {
    pub(super) id: i64,
    pub(super) created: bool,
    pub(super) deleted: bool,
    pub(super) create_revision: i64,
    pub(super) lease: i64,
    pub(super) name: Bytes,
    pub(super) value: Bytes,
}

impl KineRow {
    pub(super) fn parse(line: &[u8]) -> Result<KineRow, String> {
        let [id, rest @ ..] = columns::<8>(line)?;
        let id = number(id, "the id of a row")?;
        KineRow::with_id(id, rest).map_err(|why| format!("row {id}: {why}"))
    }

    fn with_id(id: i64, columns: [&[u8]; 7]) -> Result<KineRow, String> {
        let [created, deleted, create_revision, lease, length, name, value] = columns;
        let value = from_hex(value, "value")?;
        let length: usize = number(length, "the length of value")?;
        // MySQL's HEX gives NULL, and no error, if the result exceeds the server's limit.
        if value.len() != length {
            return Err(format!("{} of {length} bytes arrived (on MySQL, raise max_allowed_packet)", value.len()));
        }
        Ok(KineRow {
            id,
            created: number::<i64>(created, "created")? != 0,
            deleted: number::<i64>(deleted, "deleted")? != 0,
            create_revision: number(create_revision, "create_revision")?,
            lease: number(lease, "lease")?,
            name: from_hex(name, "name")?,
            value,
        })
    }
}

/// The last column, which may be long, is not searched for further tabs. Its parser refuses them.
fn columns<const COUNT: usize>(line: &[u8]) -> Result<[&[u8]; COUNT], String> {
    let columns: Vec<&[u8]> = line.splitn(COUNT, |byte| *byte == b'\t').collect();
    columns.try_into().map_err(|_| format!("a line does not have {COUNT} columns"))
}

/// Errors do not quote a column: it may be part of a secret.
fn number<T: std::str::FromStr>(text: &[u8], column: &str) -> Result<T, String> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or_else(|| format!("{column} is not a number"))
}

/// The value of each hexadecimal digit, and `NO_DIGIT` for any other byte.
static DIGITS: LazyLock<[u8; 256]> = LazyLock::new(|| {
    let digit = |byte: usize| u8::try_from(char::from(u8::try_from(byte).ok()?).to_digit(16)?).ok();
    std::array::from_fn(|byte| digit(byte).unwrap_or(NO_DIGIT))
});
const NO_DIGIT: u8 = 0xFF;

/// The crate `hex` branches on each digit, which would take longer than the rest of the import.
#[expect(clippy::indexing_slicing, reason = "the table has an entry for every byte")]
fn from_hex(text: &[u8], column: &str) -> Result<Bytes, String> {
    let digits = &*DIGITS;
    let (pairs, rest) = text.as_chunks::<2>();
    let mut bytes = vec![0; pairs.len()];
    let mut all_digits = 0;
    for (byte, [high, low]) in bytes.iter_mut().zip(pairs) {
        let high = digits[usize::from(*high)];
        let low = digits[usize::from(*low)];
        all_digits |= high | low;
        *byte = high << 4 | low;
    }
    if rest.is_empty() && all_digits != NO_DIGIT {
        Ok(bytes.into())
    } else {
        Err(format!("{column} is not hexadecimal"))
    }
}
