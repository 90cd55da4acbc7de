//! Reads and prints points in time, in the user's zone.

use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use super::pb::Moment;
pub(crate) use super::pb::resolve_request::When;

/// The spellings, for help and errors.
pub(crate) const FORMS: &str =
    "now; a revision; 90s, 5m, 2h30m or 3d ago; 10:05[:30]; yesterday [10:05]; 2026-12-24 [10:05]; RFC 3339";

pub(crate) fn parse(text: &str) -> Result<When, String> {
    parse_at(text.trim(), &ZonedDateTime::now()).ok_or_else(|| format!("not one of: {FORMS}"))
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Option<When> {
    if text == "now" {
        return Some(When::AgoMs(0));
    }
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok().map(When::Revision);
    }
    if let Some(ago_ms) = milliseconds(text.strip_suffix(" ago").unwrap_or(text)) {
        return Some(When::AgoMs(ago_ms));
    }
    let local = |civil: DateTime| Some(civil.to_zoned_datetime(now.time_zone().clone()).ok()?.timestamp());
    let yesterday = |time| local(now.date().yesterday().ok()?.to_datetime(time));
    let time = match (text.strip_prefix("yesterday").map(str::trim), clock(text)) {
        (Some(""), _) => yesterday(now.time()),
        (Some(rest), _) => yesterday(clock(rest)?),
        (None, Some(time)) => {
            local(now.date().to_datetime(time)).filter(|today| *today <= now.timestamp()).or_else(|| yesterday(time))
        }
        // `full` puts a space before the offset.
        (None, None) => text.replace(" +", "+").replace(" -", "-").parse().ok().or_else(|| local(text.parse().ok()?)),
    };
    Some(When::TimeMs(time?.as_millisecond().try_into().unwrap_or(0)))
}

fn milliseconds(text: &str) -> Option<u64> {
    let units = [('s', 1000), ('m', 60_000), ('h', 3_600_000), ('d', 86_400_000)];
    text.split_inclusive(char::is_alphabetic).try_fold(0, |sum: u64, part| {
        let (number, unit) = units.iter().find_map(|(letter, unit)| Some((part.strip_suffix(*letter)?, unit)))?;
        sum.checked_add(number.parse::<u64>().ok()?.checked_mul(*unit)?)
    })
}

fn clock(text: &str) -> Option<Time> {
    Time::strptime("%H:%M:%S", text).or_else(|_| Time::strptime("%H:%M", text)).ok()
}

/// A time in the notation of strftime; `None` if it is not known.
pub(crate) fn spelt(time_ms: u64, format: &str) -> Option<String> {
    let time = Timestamp::from_millisecond(time_ms.try_into().ok().filter(|ms| *ms > 0)?).ok()?;
    Some(time.to_zoned_datetime(TimeZone::system()).strftime(format).to_string())
}

pub(crate) fn full(time_ms: u64) -> String {
    spelt(time_ms, "%F %T %:z").unwrap_or_else(|| "an unknown time".to_owned())
}

pub(crate) fn moment(Moment { revision, time_ms }: Moment) -> String {
    if time_ms == 0 { format!("revision {revision}") } else { format!("{}, revision {revision}", full(time_ms)) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_means_one_moment_also_on_the_day_that_summer_time_ends() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-10-25T11:00:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(berlin);
        let utc = |rest: &str| {
            Some(When::TimeMs(
                format!("2026-10-{rest}Z").parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned(),
            ))
        };
        let good = [
            ("now", Some(When::AgoMs(0))),
            ("8123", Some(When::Revision(8123))),
            ("2h30m", Some(When::AgoMs(9_000_000))),
            ("3d ago", Some(When::AgoMs(259_200_000))),
            ("9:05", utc("25T08:05")),
            ("12:00:01", utc("24T10:00:01")),
            ("yesterday", utc("24T10:00")),
            ("yesterday 10:05", utc("24T08:05")),
            ("2026-10-20", utc("19T22:00")),
            ("2026-10-20 10:05", utc("20T08:05")),
            ("2026-10-20T10:05:00Z", utc("20T10:05")),
            ("2026-10-20 10:05:00 -03:00", utc("20T13:05")),
        ];
        let bad = [
            "",
            "m",
            "5x",
            "5m3",
            "-5m",
            "25:00",
            "yesterdays",
            "2026-02-30",
            "99999999999999999999",
            "999999999999999d",
        ];
        for (text, expected) in good.into_iter().chain(bad.map(|text| (text, None))) {
            assert_eq!(parse_at(text, &now), expected, "{text}");
            for at in 0..=text.len() {
                assert_eq!(parse_at(&format!("{}é{}", &text[..at], &text[at..]), &now), None);
            }
        }
    }
}
