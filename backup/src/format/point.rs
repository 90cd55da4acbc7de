//! A point in the life of a store: a revision with a time.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::fmt;
use storage::Revision;

/// A revision, and a time at which the store had reached it. Points are ordered by revision first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    /// The revision.
    pub revision: Revision,
    /// In milliseconds since 1970.
    pub time_ms: u64,
}

impl Point {
    /// The time to the millisecond, in a form that the commands read back.
    pub fn exact_time(self) -> String {
        let time = self.time_ms.try_into().ok().and_then(|time_ms| Timestamp::from_millisecond(time_ms).ok());
        time.map_or_else(|| format_time(self.time_ms), |time| time.to_string())
    }

    /// The same point at its next whole second. A span that begins here covers the time that is printed for it.
    pub(crate) fn rounded_up(self) -> Point {
        Point { time_ms: self.time_ms.next_multiple_of(1000), ..self }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (revision {})", format_time(self.time_ms), self.revision)
    }
}

/// A time in the user's zone, in a form that the commands read back.
pub(crate) fn format_time(time_ms: u64) -> String {
    match time_ms.try_into().ok().and_then(|time_ms| Timestamp::from_millisecond(time_ms).ok()) {
        Some(time) => time.to_zoned_datetime(TimeZone::system()).strftime("%F %T %:z").to_string(),
        None => format!("{time_ms} ms after 1970"),
    }
}
