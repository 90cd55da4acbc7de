//! A number with a unit, the part that durations and sizes share: `1.5h`, `64 MiB`.

/// Later digits of a fraction are too small to matter.
const FRACTION_DIGITS_MAX: usize = 20;

/// Splits a number and its unit off `rest`. Returns the number times the unit's `scale`, rounded down.
pub(super) fn split_off(rest: &mut &str, scale: impl FnOnce(&str) -> Option<u128>) -> Option<u128> {
    let whole = take_while(rest, |letter| letter.is_ascii_digit());
    let has_point = rest.strip_prefix('.').map(|after| *rest = after).is_some();
    let fraction = take_while(rest, |letter| has_point && letter.is_ascii_digit());
    take_while(rest, char::is_whitespace);
    let scale = scale(take_while(rest, char::is_alphabetic)).filter(|_| whole.len() + fraction.len() > 0)?;
    take_while(rest, char::is_whitespace);
    let fraction = fraction.get(..FRACTION_DIGITS_MAX).unwrap_or(fraction);
    let scaled =
        |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse::<u128>().ok()?.checked_mul(scale) };
    scaled(whole)?.checked_add(scaled(fraction)? / 10_u128.pow(fraction.len().try_into().ok()?))
}

fn take_while<'a>(rest: &mut &'a str, wanted: impl Fn(char) -> bool) -> &'a str {
    let (taken, after) = rest.split_at(rest.find(|letter| !wanted(letter)).unwrap_or(rest.len()));
    *rest = after;
    taken
}
