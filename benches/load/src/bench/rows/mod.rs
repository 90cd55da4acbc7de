//! The rows: what each measures. Those of a group share a server and what it was filled with.

mod catalogue;
mod cold_start;
mod etcd_benchmark;
mod idle;
mod large;
mod large_values;
mod many_keys;
mod members;
mod put;
mod slow_fsync;
mod watch;

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use crate::Failure;
use crate::bench::cell::Cell;
use crate::bench::figures::Figures;
use crate::bench::server::Kind;

/// The disk that a server gets: Sternpost's defaults are smaller on one below 13 GiB.
const DISK_MIB: u64 = 14 * 1024;

/// What the work of a row returns.
pub(crate) type Measuring<'a> = Pin<Box<dyn Future<Output = Result<Figures, Failure>> + Send + 'a>>;

/// Something that is measured.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    /// What it does, for people.
    pub(crate) about: &'static str,
    pub(crate) work: for<'a, 'b> fn(&'a mut Cell<'b>) -> Measuring<'a>,
}

/// Rows over the same data.
pub(crate) struct Group {
    pub(crate) name: &'static str,
    pub(crate) servers: &'static [Kind],
    pub(crate) rows: &'static [Row],
}

/// What a group needs with one server.
pub(crate) struct Needs {
    pub(crate) disk_mib: u64,
    /// How long each row may take.
    pub(crate) time: Duration,
}

impl Group {
    /// The servers to measure, if `named` are asked for: by default the group's own. Any build of Sternpost runs in any group.
    pub(crate) fn servers_among(&self, named: &[Kind]) -> Vec<Kind> {
        if named.is_empty() {
            return self.servers.to_vec();
        }
        named.iter().copied().filter(|kind| kind.is_sternpost() || self.servers.contains(kind)).collect()
    }

    /// The needs of the row `large` grow with its size in GB.
    pub(crate) fn needs(&self, gigabytes: u32) -> Needs {
        let gigabytes = if self.name == "large" { gigabytes } else { 0 };
        Needs {
            disk_mib: DISK_MIB + large::DISK_MIB_PER_GB * u64::from(gigabytes),
            time: Duration::from_secs(3600) + large::TIME_PER_GB * gigabytes,
        }
    }
}

/// All of them, in the order in which they are measured.
pub(crate) const GROUPS: &[Group] = catalogue::GROUPS;

/// Names and what they mean, a line each.
pub(crate) fn list() -> String {
    let mut text = String::from("Rows:\n  all                all of them\n");
    for group in GROUPS {
        if group.rows.len() > 1 {
            let names: Vec<&str> = group.rows.iter().map(|row| row.name).collect();
            text += &format!("  {:<18} {}, over the same data\n", group.name, names.join(", "));
        }
        for row in group.rows {
            text += &format!("  {:<18} {}\n", row.name, row.about);
        }
    }
    text
}
