//! Durations as Go and people write them: `100ms`, `1h2m`, `1.5s`, `7d`, `10 minutes`, `0`.

use std::time::Duration;

use super::amount;

const SECOND: u128 = 1_000_000_000;

/// The names of each unit, and its nanoseconds. A day has 24 hours.
const UNITS: [(&[&str], u128); 8] = [
    (&["ns", "nanosecond", "nanoseconds"], 1),
    (&["us", "µs", "μs", "microsecond", "microseconds"], 1_000),
    (&["ms", "millisecond", "milliseconds"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600 * SECOND),
    (&["d", "day", "days"], 86_400 * SECOND),
    (&["w", "week", "weeks"], 604_800 * SECOND),
];

/// Reads a duration that is not negative.
pub fn parse(text: &str) -> Result<Duration, String> {
    let nanoseconds = nanoseconds(text).ok_or_else(|| wrong(text))?;
    // Go's durations are 64-bit, so a longer one is a mistake there too.
    i64::try_from(nanoseconds)
        .map(|nanoseconds| Duration::from_nanos(nanoseconds.unsigned_abs()))
        .map_err(|_| format!("{text:?} is longer than 292 years"))
}

/// Reads a duration of any length; what is below a millisecond is dropped.
pub fn milliseconds(text: &str) -> Option<u64> {
    (nanoseconds(text)? / 1_000_000).try_into().ok()
}

/// For a flag that counts `unit`s: reads a plain number of them, or a duration.
pub fn in_units(text: &str, unit: Duration) -> Result<u64, String> {
    super::number::parse(text).or_else(|_: String| {
        let nanoseconds = parse(text)?.as_nanos();
        let whole =
            u64::try_from(nanoseconds / unit.as_nanos()).ok().filter(|_| nanoseconds.is_multiple_of(unit.as_nanos()));
        whole.ok_or_else(|| format!("{text:?} is not a multiple of {unit:?}"))
    })
}

/// As Go prints it: `0s`, `12.5ms`, `1m3.25s`.
pub fn go_text(span: Duration) -> String {
    let minutes = span.as_secs() / 60;
    let rest = span - Duration::from_secs(minutes * 60);
    let seconds = rest.as_nanos() as f64 / 1e9;
    match minutes {
        0 if rest.is_zero() => "0s".to_owned(),
        0 => format!("{rest:?}"),
        1..60 => format!("{minutes}m{seconds}s"),
        _ => format!("{}h{}m{seconds}s", minutes / 60, minutes % 60),
    }
}

/// As the value of a flag, in the largest unit that divides it: `90m`.
pub fn flag_value(span: Duration) -> String {
    let units = [("h", 3_600_000), ("m", 60_000), ("s", 1000)];
    let milliseconds = span.as_millis();
    let (unit, length) =
        units.into_iter().find(|(_, length)| milliseconds.is_multiple_of(*length)).unwrap_or(("ms", 1));
    format!("{}{unit}", milliseconds / length)
}

fn nanoseconds(text: &str) -> Option<u128> {
    let text = text.trim();
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Some(0);
    }
    let mut sum = 0_u128;
    loop {
        sum = sum.checked_add(amount::split_off(&mut rest, scale)?)?;
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

fn scale(unit: &str) -> Option<u128> {
    let found = UNITS.iter().find(|(names, _)| names.iter().any(|name| name.eq_ignore_ascii_case(unit)));
    // Many people and programs mean months by it.
    found.filter(|_| unit != "M").map(|(_, scale)| *scale)
}

fn wrong(text: &str) -> String {
    if nanoseconds(&text.to_ascii_lowercase()).is_some() {
        return format!("{text:?} is ambiguous: write m for minutes, and days for months, as in 90d");
    }
    format!("{text:?} is not a duration such as 100ms, 5s, 1h30m or 7d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Option<u64>) {
        assert_eq!(parse(text).ok(), expected.map(Duration::from_millis), "{text:?}");
    }

    #[test]
    fn a_duration_is_read_as_go_reads_it() {
        check("0", Some(0));
        check("0s", Some(0));
        check("100ms", Some(100));
        check("5s", Some(5_000));
        check("+5s", Some(5_000));
        check("1h2m", Some(3_720_000));
        check("1h2m3s4ms", Some(3_723_004));
        check("1.5s", Some(1_500));
        check(".5s", Some(500));
        check("2.s", Some(2_000));
        check("2000us", Some(2));
        check("2000µs", Some(2));
    }

    #[test]
    fn a_duration_is_printed_as_go_prints_it() {
        let spans = [0, 12_500, 63_250_000, 3_600_000_000].map(|micros| go_text(Duration::from_micros(micros)));
        assert_eq!(spans, ["0s", "12.5ms", "1m3.25s", "1h0m0s"]);
    }

    #[test]
    fn days_weeks_words_and_capitals_are_read_too() {
        check("7d", Some(604_800_000));
        check("1W", Some(604_800_000));
        check("5 s", Some(5_000));
        check("1 Hour 30 minutes", Some(5_400_000));
        let in_seconds = ["300", "0x10", "5m", "1500ms"].map(|text| in_units(text, Duration::from_secs(1)).ok());
        assert_eq!(in_seconds, [Some(300), Some(16), Some(300), None]);
    }

    #[test]
    fn what_is_not_a_duration_is_refused() {
        for text in ["", "+", "5", "s", ".s", "5x", "5 5s", "-5s", "1h2", "1.2.3s", "1 month", "3M", "9999999999999h"] {
            check(text, None);
        }
    }

    #[test]
    fn a_duration_is_the_sum_of_its_parts_and_a_stray_sign_spoils_it() {
        let mut rng = kit::Rng::new(kit::seed());
        for _ in 0..5000 {
            let mut text = String::new();
            let mut sum = 0;
            for _ in 0..=rng.below(3) {
                let (names, scale) = rng.pick(&UNITS);
                let name = rng.pick(names).to_ascii_uppercase();
                let name = if name == "M" { "m" } else { name.as_str() };
                let hundredths = rng.below(100_000);
                let space = " ".repeat(rng.below(2));
                text += &format!("{}.{:02}{space}{name}{space}", hundredths / 100, hundredths % 100);
                sum += hundredths as u128 * scale / 100;
            }
            assert_eq!(parse(&text).map(|read| read.as_nanos()), Ok(sum), "{text}");
            let (at, _) = text.char_indices().nth(rng.below(text.chars().count())).expect("a letter");
            text.insert(at, *rng.pick(&['é', '-', ':', '_']));
            check(&text, None);
        }
    }
}
