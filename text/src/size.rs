//! Sizes: a whole number of bytes, or `64MiB`, `1.5G`, `8 gb`. Every unit is a power of 1024.

use bytesize::ByteSize;

use super::{amount, number};

/// Reads a size in bytes.
pub fn parse<N: TryFrom<i128>>(text: &str) -> Result<N, String> {
    let bytes = number::parse::<i128>(text).ok().or_else(|| with_unit(text));
    let bytes = bytes.ok_or_else(|| format!("{text:?} is not a size such as 1048576, 64MiB or 1.5G"))?;
    N::try_from(bytes).map_err(|_| format!("{text:?} is out of range"))
}

fn with_unit(text: &str) -> Option<i128> {
    let text = text.trim().to_ascii_lowercase();
    let mut rest = text.as_str();
    let bytes = amount::split_off(&mut rest, |unit| match unit {
        "b" => Some(1),
        "k" | "kb" | "ki" | "kib" => Some(1 << 10),
        "m" | "mb" | "mi" | "mib" => Some(1 << 20),
        "g" | "gb" | "gi" | "gib" => Some(1 << 30),
        "t" | "tb" | "ti" | "tib" => Some(1 << 40),
        _ => None,
    })?;
    bytes.try_into().ok().filter(|_| rest.is_empty())
}

/// A size for people, such as `1.5 MiB`.
pub fn text(bytes: u64) -> String {
    ByteSize::b(bytes).display().iec().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_a_number_of_bytes_or_has_a_unit() {
        let texts = ["-1", "010", "0x1b", "0b1", "0b", "8G", "512MiB", "1.5 kb"];
        assert_eq!(texts.map(parse::<i64>), [-1, 8, 27, 1, 0, 8 << 30, 512 << 20, 1536].map(Ok));
        for text in ["", "G", "1.5", "09", "-1G", "8 apples", "1G1M", "99999999999T"] {
            parse::<i64>(text).expect_err(text);
        }
    }

    #[test]
    fn a_size_is_its_number_times_its_unit_and_a_stray_sign_spoils_it() {
        let mut rng = kit::Rng::new(kit::seed());
        for _ in 0..5000 {
            let power = rng.below(4);
            let letter = ["K", "m", "G", "t"].get(power).expect("a letter");
            let ending = rng.pick(&["", "B", "i", "iB"]);
            let tenths = rng.below(100_000);
            let mut text = format!("{}.{}{}{letter}{ending}", tenths / 10, tenths % 10, " ".repeat(rng.below(2)));
            assert_eq!(parse::<u64>(&text), Ok(((tenths as u64) << (10 * power + 10)) / 10), "{text}");
            text.insert(rng.below(text.len() + 1), *rng.pick(&['é', '-', '.', '_']));
            parse::<i64>(&text).expect_err(&text);
        }
    }
}
