//! Reads and prints points in time, in the user's zone.

use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

use crate::pb::Moment;
pub use crate::pb::resolve_request::When;
use text::duration;

/// The accepted forms of a point in time, for help texts and error messages.
pub const FORMS: &str = "now; a revision; 90s, 1.5h, 2h30m, 1w or 10 minutes [ago]; 10:05[:30]; today or yesterday [10:05]; \
    2026-12-24 [10:05]; RFC 3339. A zone may follow a time or a date: UTC, +02:00, Europe/Berlin";

pub fn parse(text: &str) -> Result<When, String> {
    parse_at(text, &ZonedDateTime::now()).ok_or_else(|| format!("not one of: {FORMS}"))
}

/// True if `text` is a time of day without a date, and its last occurrence is over 12 hours before `now`. `parse` picks
/// that occurrence, but the user has probably read a clock in another zone. For example, at 08:30 on a machine set to
/// UTC, `10:05` read from a clock in Berlin would resolve to yesterday, 22 hours ago.
pub fn has_doubtful_day(text: &str, now: &ZonedDateTime) -> bool {
    const HALF_DAY_MS: u64 = 12 * 3_600_000;
    let Some(When::TimeMs(taken_ms)) = parse_at(text, now) else { return false };
    let lacks_day = parse_at(&format!("today {text}"), now).is_some();
    lacks_day && taken_ms + HALF_DAY_MS < now.timestamp().as_millisecond().cast_unsigned()
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Option<When> {
    let typed = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let text = typed.to_ascii_lowercase();
    if text == "now" {
        return Some(When::AgoMs(0));
    }
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok().map(When::Revision);
    }
    if let Some(ago_ms) = duration::milliseconds(typed.get(..text.strip_suffix(" ago").unwrap_or(&text).len())?) {
        return Some(When::AgoMs(ago_ms));
    }
    let exact = with_close_offset(&text).parse().ok();
    let time = exact.or_else(|| in_named_zone(&text, now)).or_else(|| local(&text, now))?;
    Some(When::TimeMs(time.as_millisecond().try_into().unwrap_or(0)))
}

/// Removes the space before a UTC offset, so that the output of `full` can be parsed again.
fn with_close_offset(text: &str) -> String {
    text.replace(" +", "+").replace(" -", "-")
}

/// Parses a time that ends with its zone. The space before an offset, `z` or `[name]` may be missing.
fn in_named_zone(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    [' ', '[', '+', '-', 'z'].into_iter().find_map(|mark| {
        let (time, name) = text.split_at_checked(text.rfind(mark)?)?;
        let is_part_of_date = mark == '-' && !time.contains(':');
        let zone = zone(name.trim_matches([' ', '[', ']'])).filter(|_| !is_part_of_date)?;
        local(time, &now.timestamp().to_zoned_datetime(zone))
    })
}

fn zone(name: &str) -> Option<TimeZone> {
    // Read `UTC+2` as the offset +02:00, as people mean it. POSIX would read it as -02:00.
    let offset = name.strip_prefix("utc").or_else(|| name.strip_prefix("gmt")).unwrap_or(name);
    match offset.as_bytes() {
        [] | [b'z'] if !name.is_empty() => Some(TimeZone::UTC),
        [b'+' | b'-', _] => Offset::from_hours(offset.parse().ok()?).ok().map(TimeZone::fixed),
        [b'+' | b'-', ..] => DateTimeParser::new().parse_time_zone(offset).ok(),
        // Accept only names such as `Europe/Berlin`. Abbreviations such as `CET` and `EST` are ambiguous.
        _ => name.contains('/').then(|| TimeZone::get(name).ok())?,
    }
}

/// Parses a time in the zone of `now`. A time of day without a date means its last occurrence.
fn local(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let zoned = |civil: DateTime| Some(civil.to_zoned_datetime(now.time_zone().clone()).ok()?.timestamp());
    let today = |time| zoned(now.date().to_datetime(time));
    let yesterday = |time| zoned(now.date().yesterday().ok()?.to_datetime(time));
    if let Some(rest) = text.strip_prefix("today") {
        return today(if rest.is_empty() { Time::midnight() } else { clock(rest.trim())? });
    }
    if let Some(rest) = text.strip_prefix("yesterday") {
        return yesterday(if rest.is_empty() { now.time() } else { clock(rest.trim())? });
    }
    match clock(text) {
        Some(time) => today(time).filter(|today| *today <= now.timestamp()).or_else(|| yesterday(time)),
        // Refuse a zone in brackets, and an offset that disagrees with the zone of `now`. The `DateTime` parser would
        // silently ignore both.
        None => {
            let text = with_close_offset(text);
            let time = zoned(text.parse().ok().filter(|_| !text.contains('['))?)?;
            text.parse::<Timestamp>().ok().is_none_or(|exact| exact == time).then_some(time)
        }
    }
}

fn clock(text: &str) -> Option<Time> {
    Time::strptime("%H:%M:%S", text).or_else(|_| Time::strptime("%H:%M", text)).ok()
}

/// Formats `time_ms` in the system's zone with the strftime pattern `format`. `None` if it is 0 (unknown) or too large.
pub fn spelt(time_ms: u64, format: &str) -> Option<String> {
    let time = Timestamp::from_millisecond(time_ms.try_into().ok().filter(|ms| *ms > 0)?).ok()?;
    Some(time.to_zoned_datetime(TimeZone::system()).strftime(format).to_string())
}

pub fn full(time_ms: u64) -> String {
    spelt(time_ms, "%F %T %:z").unwrap_or_else(|| "an unknown time".to_owned())
}

pub fn moment(Moment { revision, time_ms }: Moment) -> String {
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
            ("10 Minutes  AGO", Some(When::AgoMs(600_000))),
            ("1.5h", Some(When::AgoMs(5_400_000))),
            ("1w", Some(When::AgoMs(604_800_000))),
            ("NOW", Some(When::AgoMs(0))),
            ("Today", utc("24T22:00")),
            ("today 9:05", utc("25T08:05")),
            ("today UTC", utc("25T00:00")),
            ("10:05 utc", utc("25T10:05")),
            ("10:05Z", utc("25T10:05")),
            ("10:05-03:00", utc("24T13:05")),
            ("yesterday 10:05 UTC+2", utc("24T08:05")),
            ("2026-10-20 +0530", utc("19T18:30")),
            ("2026-10-20 10:05 GMT", utc("20T10:05")),
            ("2026-10-20t10:05:00z", utc("20T10:05")),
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
            "2026-10",
            "10:05 Nowhere/City",
            "2026-10-20T10:05[Nowhere/City]",
            "10:05 EST",
            "5m UTC",
            "3M",
            "2026-10-20T10:05+02:00 UTC",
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

    #[test]
    fn a_time_without_a_day_is_doubtful_if_it_comes_within_twelve_hours() {
        let now = "2026-10-20T08:30:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(TimeZone::UTC);
        for text in ["10:05", "8:30:01", "20:29", "10:05Z", "11:05 +02:00"] {
            assert!(has_doubtful_day(text, &now), "{text}");
        }
        for text in ["0:10", "8:30", "23:50", "10:05 +02:00", "yesterday 10:05", "2026-10-19 10:05", "22h", "1005"] {
            assert!(!has_doubtful_day(text, &now), "{text}");
        }

        for text in ["2026-10-01", "2026-10-01T10:05:00Z", "2026-10-01 10:05:00 +02:00", "yesterday"] {
            assert!(!has_doubtful_day(text, &now), "{text}");
        }

        let evening = "2026-10-20T23:20:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(TimeZone::UTC);
        assert!(has_doubtful_day("0:59", &evening));
        assert!(!has_doubtful_day("today 0:59", &evening));
    }

    #[test]
    fn a_time_reads_back_in_every_zone_and_letter_case() {
        let now = Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::fixed(Offset::from_hours(7).unwrap()));
        let mut rng = kit::Rng::new(kit::seed());
        for _ in 0..3000 {
            let seconds = 1_000_000_000 + rng.below(1_000_000_000);
            let time = Timestamp::from_second(seconds.try_into().unwrap()).unwrap();
            let offset = Offset::from_seconds((i32::try_from(rng.below(97)).unwrap() - 48) * 900).unwrap();
            let mut zones = vec![(TimeZone::UTC, ["%F %T UTC", "%FT%TZ"])];
            zones.push((TimeZone::fixed(offset), ["%F %T %:z", "%FT%T UTC%z"]));
            // A machine may lack the database of zones.
            zones.extend(TimeZone::get("Asia/Tokyo").map(|zone| (zone, ["%F %T Asia/Tokyo", "%FT%T[Asia/Tokyo]"])));
            let (zone, formats) = zones.swap_remove(rng.below(zones.len()));
            let text = time.to_zoned_datetime(zone).strftime(formats[rng.below(2)]).to_string();
            let any_case = |letter: char| [letter.to_ascii_lowercase(), letter.to_ascii_uppercase()][rng.below(2)];
            let mut text: String = text.chars().map(any_case).collect();
            assert_eq!(parse_at(&text, &now), Some(When::TimeMs(seconds as u64 * 1000)), "{text}");
            text.insert(rng.below(text.len() + 1), ['é', '#', '\0'][rng.below(3)]);
            assert_eq!(parse_at(&text, &now), None, "{text}");
        }
    }
}
