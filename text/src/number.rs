//! Whole numbers as Go writes them: `1000`, `1_000`, `0x3e8`.

/// Reads a number.
pub fn parse<N: TryFrom<i128>>(text: &str) -> Result<N, String> {
    let number = read(text).ok_or_else(|| format!("{text:?} is not a whole number"))?;
    N::try_from(number).map_err(|_| format!("{text:?} is out of range"))
}

fn read(text: &str) -> Option<i128> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1, digits),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    let (radix, digits) = match digits.get(..2).map(str::to_ascii_lowercase).as_deref() {
        Some("0x") => (16, digits.get(2..)?),
        Some("0o") => (8, digits.get(2..)?),
        Some("0b") => (2, digits.get(2..)?),
        _ if digits.len() > 1 && digits.starts_with('0') => (8, digits.get(1..)?),
        _ => (10, digits),
    };
    let bare = digits.replace('_', "");
    let misplaced = bare.is_empty() || digits.ends_with('_') || digits.contains("__") || bare.starts_with(['+', '-']);
    if misplaced || (radix == 10 && digits.starts_with('_')) {
        return None;
    }
    i128::from_str_radix(&bare, radix).ok().map(|number| sign * number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_go_reads_them() {
        let texts = ["0", "-1", "+7", "1_000", "0x10", "0X1f", "0b101", "0o17", "017", "0x_1"];
        let expected = [0, -1, 7, 1000, 16, 31, 5, 15, 15, 1];
        assert_eq!(texts.map(parse::<i64>), expected.map(Ok));
        for text in ["", "-", "_1", "1_", "1__0", "09", "1e3", "0x", "--1", "ten"] {
            parse::<i64>(text).expect_err(text);
        }
        parse::<u64>("-1").expect_err("a count is not negative");
    }
}
