//! Builds the rows of one answer from traffic and sizes.

use std::collections::HashMap;

use objects::escaped_line;
use rpc_state::traffic::{KeySpan, KeyTraffic, TrafficRates};

use super::census::Census;
use super::pb::{self, GroupSizes, TopGrouping, TopOrder};
use super::scope::{KeyGrouping, TopScope};
use super::size_table::SizeTable;
use super::viewer::Viewer;

const ROWS_STANDARD: usize = 20;
const ROWS_MAX: usize = 1000;
/// The hottest keys that are named.
const HOTTEST_KEYS: usize = 10;
/// A key with fewer samples may have been drawn by chance, so an estimate does not call it hot.
const HOT_SAMPLES_MIN: u64 = 4;

/// The sums of one answer.
pub(super) struct TopTable<'a> {
    scope: &'a TopScope,
    /// `None` groups by client.
    by: Option<KeyGrouping>,
    census: Option<&'a Census>,
    groups: HashMap<Vec<u8>, TrafficRates>,
    keys: HashMap<&'a KeySpan, TrafficRates>,
}

/// A row before its name is escaped.
#[derive(Clone, Copy, Default)]
struct GroupSums<'a> {
    name: &'a [u8],
    sizes: Option<GroupSizes>,
    rates: TrafficRates,
}

impl<'a> TopTable<'a> {
    pub(super) fn new(scope: &'a TopScope, by: TopGrouping, census: Option<&'a Census>) -> TopTable<'a> {
        let by = match by {
            TopGrouping::Resource => Some(KeyGrouping::Resource),
            TopGrouping::Namespace => Some(KeyGrouping::Namespace),
            TopGrouping::Prefix => Some(KeyGrouping::Prefix),
            TopGrouping::Client => None,
        };
        TopTable { scope, by, census, groups: HashMap::new(), keys: HashMap::new() }
    }

    /// Adds traffic, if it is in the scope and the viewer may see it.
    pub(super) fn add(&mut self, traffic: &'a KeyTraffic, viewer: &Viewer) {
        let KeyTraffic { keys, client, rates } = traffic;
        if !self.scope.has(&keys.bytes) || !viewer.sees(keys) {
            return;
        }
        let name = match self.by {
            Some(by) => self.scope.group(by, &keys.bytes, keys.is_prefix).name(),
            None if viewer.knows(client) => client.to_string().into_bytes(),
            None => b"(other users)".to_vec(),
        };
        *self.groups.entry(name).or_default() += *rates;
        *self.keys.entry(keys).or_default() += *rates;
    }

    /// The fields of the answer that follow from the sums.
    pub(super) fn response(&self, order: TopOrder, limit: u32) -> pb::TopResponse {
        let limit = if limit == 0 { ROWS_STANDARD } else { ROWS_MAX.min(limit as usize) };
        let sizes = self.census.zip(self.by).map(|(census, by)| census.table(by));
        let mut groups = self.joined_with(sizes);
        let count = groups.len();
        groups.sort_unstable_by(|one, other| {
            let by_columns = other.rank(order).partial_cmp(&one.rank(order));
            by_columns.unwrap_or(std::cmp::Ordering::Equal).then(one.name.cmp(other.name))
        });
        let mut hidden = groups.split_off(limit.min(count));
        hidden.extend(
            sizes.and_then(|table| table.rest).map(|rest| GroupSums { sizes: Some(rest), ..Default::default() }),
        );
        let sum =
            |name: &'static [u8]| GroupSums { name, sizes: sizes.map(|_| GroupSizes::default()), ..Default::default() };
        let total = groups.iter().chain(&hidden).fold(sum(b"(total)"), GroupSums::plus);
        pb::TopResponse {
            rows: groups.iter().map(GroupSums::row).collect(),
            rest: (!hidden.is_empty()).then(|| hidden.iter().fold(sum(b"(rest)"), GroupSums::plus).row()),
            total: Some(total.row()),
            groups: count as u64,
            has_unnamed_groups: sizes.is_some_and(|table| table.rest.is_some()),
            hottest: self.hottest(order),
            contended: self.contended(),
            largest: self.census.map(|census| census.largest.clone()).unwrap_or_default(),
            is_sampled: total.rates.is_estimate,
            ..pb::TopResponse::default()
        }
    }

    /// Every group that has traffic or sizes.
    fn joined_with(&'a self, sizes: Option<&'a SizeTable>) -> Vec<GroupSums<'a>> {
        // A group that the count lacks had no keys, unless the count has dropped groups.
        let sizes_of = |name: &Vec<u8>| {
            let table = sizes?;
            table.groups.get(name).copied().or(table.rest.is_none().then(GroupSizes::default))
        };
        let busy = self.groups.iter().map(|(name, rates)| GroupSums { name, sizes: sizes_of(name), rates: *rates });
        let idle = sizes.iter().flat_map(|table| &table.groups).filter(|(name, _)| !self.groups.contains_key(*name));
        busy.chain(idle.map(|(name, sizes)| GroupSums { name, sizes: Some(*sizes), ..Default::default() })).collect()
    }

    /// By the rate that orders the rows, or else by all requests.
    fn hottest(&self, order: TopOrder) -> Vec<pb::HotKey> {
        let heat = |rates: &TrafficRates| match order {
            TopOrder::Reads => [rates.reads, rates.writes],
            TopOrder::WrittenBytes => [rates.written_bytes, rates.reads],
            _ => [rates.writes + rates.reads, rates.writes],
        };
        let is_known = |rates: &TrafficRates| rates.samples >= if rates.is_estimate { HOT_SAMPLES_MIN } else { 1 };
        self.first_keys(is_known, heat)
    }

    fn contended(&self) -> Vec<pb::HotKey> {
        self.first_keys(|rates| rates.conflicts > 0.0, |rates| [rates.conflicts, rates.writes])
    }

    fn first_keys(
        &self,
        counts: impl Fn(&TrafficRates) -> bool,
        heat: impl Fn(&TrafficRates) -> [f64; 2],
    ) -> Vec<pb::HotKey> {
        let mut keys: Vec<_> = self.keys.iter().filter(|(_, rates)| counts(rates)).collect();
        keys.sort_unstable_by(|(one, its_rates), (other, rates)| {
            heat(rates).partial_cmp(&heat(its_rates)).unwrap_or(std::cmp::Ordering::Equal).then(one.cmp(other))
        });
        let hot = keys.into_iter().take(HOTTEST_KEYS).map(|(keys, rates)| pb::HotKey {
            key: keys.bytes.clone().into(),
            is_prefix: keys.is_prefix,
            writes: rates.writes,
            reads: rates.reads,
            conflicts: rates.conflicts,
        });
        hot.collect()
    }
}

impl<'a> GroupSums<'a> {
    /// The column of the order, then those that break a tie.
    fn rank(&self, order: TopOrder) -> [f64; 4] {
        let sizes = self.sizes.unwrap_or_default();
        let first = match order {
            TopOrder::Writes => self.rates.writes,
            TopOrder::WrittenBytes => self.rates.written_bytes,
            TopOrder::Reads => self.rates.reads,
            TopOrder::Watchers => self.rates.watchers as f64,
            TopOrder::Conflicts => self.rates.conflicts,
            TopOrder::Keys => sizes.keys as f64,
            TopOrder::Bytes => sizes.bytes as f64,
            TopOrder::OldBytes => sizes.old_bytes as f64,
        };
        [
            first,
            self.rates.writes + self.rates.reads,
            (sizes.bytes + sizes.old_bytes) as f64,
            self.rates.watchers as f64,
        ]
    }

    fn plus(mut self, more: &GroupSums<'_>) -> GroupSums<'a> {
        self.rates += more.rates;
        if let Some((sizes, more)) = self.sizes.as_mut().zip(more.sizes) {
            *sizes += more;
        }
        self
    }

    fn row(&self) -> pb::TopRow {
        pb::TopRow {
            name: escaped_line(self.name),
            sizes: self.sizes,
            writes: self.rates.writes,
            written_bytes: self.rates.written_bytes,
            reads: self.rates.reads,
            watchers: self.rates.watchers,
            conflicts: self.rates.conflicts,
        }
    }
}
