//! The limits on a year's counts, and the table that shows them.

use std::collections::BTreeMap;
use std::fmt;

/// The last quarter may exceed the second by this share, and by the count's slack. A leak from the first day doubles.
const GROWTH_PERCENT: u64 = 5;
/// The cost of a call in an aged store, relative to a new one.
const COST_PERCENT: u64 = 150;

/// One number at the end of a month.
pub(crate) struct Count {
    pub(crate) name: String,
    pub(crate) value: u64,
    /// The difference between two quarters that is no growth.
    pub(crate) slack: u64,
    pub(crate) baseline: Option<Baseline>,
}

impl Count {
    pub(crate) fn new(name: String, value: u64, slack: u64) -> Count {
        Count { name, value, slack, baseline: None }
    }
}

/// The same number in a new store.
#[derive(Clone, Copy)]
pub(crate) struct Baseline {
    pub(crate) value: u64,
    /// The difference between two stores that is no cost of age.
    pub(crate) slack: u64,
}

impl Baseline {
    fn limit(self) -> u64 {
        self.value * COST_PERCENT / 100 + self.slack
    }
}

/// The highest values of one count. A table that is absent counts as 0.
#[derive(Default)]
struct Line {
    second_quarter: u64,
    last_quarter: u64,
    slack: u64,
    baseline: Option<Baseline>,
}

impl Line {
    fn growth_limit(&self) -> u64 {
        self.second_quarter + self.second_quarter * GROWTH_PERCENT / 100 + self.slack
    }

    fn grows(&self) -> bool {
        self.last_quarter > self.growth_limit()
    }

    fn pays_for_the_past(&self) -> bool {
        self.baseline.is_some_and(|baseline| self.second_quarter.max(self.last_quarter) > baseline.limit())
    }
}

#[derive(Default)]
pub(crate) struct Report {
    lines: BTreeMap<String, Line>,
}

impl Report {
    /// Adds the counts of one month of quarter 2 or 4.
    pub(crate) fn record(&mut self, quarter: u64, counts: Vec<Count>) {
        for Count { name, value, slack, baseline } in counts {
            let line = self.lines.entry(name).or_default();
            let highest = if quarter == 2 { &mut line.second_quarter } else { &mut line.last_quarter };
            *highest = value.max(*highest);
            line.slack = slack;
            line.baseline = line.baseline.into_iter().chain(baseline).max_by_key(|baseline| baseline.limit());
        }
    }

    /// The number of counts that exceed a limit.
    pub(crate) fn excesses(&self) -> usize {
        self.lines.values().filter(|line| line.grows() || line.pays_for_the_past()).count()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:48}{:>10}{:>10}{:>10}{:>10}{:>10}",
            "", "quarter 2", "quarter 4", "limit", "new store", "limit"
        )?;
        for (name, line) in &self.lines {
            write!(f, "{name:48}{:10}{:10}{:10}", line.second_quarter, line.last_quarter, line.growth_limit())?;
            if let Some(baseline) = line.baseline {
                write!(f, "{:10}{:10}", baseline.value, baseline.limit())?;
            }
            if line.grows() {
                write!(f, "  GROWS")?;
            }
            if line.pays_for_the_past() {
                write!(f, "  PAYS FOR THE PAST")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
