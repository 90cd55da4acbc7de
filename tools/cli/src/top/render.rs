//! Turns a table into lines of text.

use objects::escaped_line;
use rpc_state::traffic::WINDOW_SECONDS;
use text::size::text as bytes;
use tools_undo::pb::top_member::State;
use tools_undo::pb::{self, TopOrder};

use super::view::{self, GROUPINGS, ORDERS, name_of};
use crate::columns::{self, Align};

/// Sizes that are younger need no remark.
const FRESH_MS: u64 = 5000;
/// The rows that a small screen keeps before it shows any hot or large key.
const ROWS_MIN: usize = 5;
/// A narrower screen gives the column of written bytes to the names, unless that column orders the rows.
const WIDE_MIN: usize = 100;
/// Each list of keys has an empty line and a heading.
const LIST_FRAME_LINES: usize = 2;

/// The size of the screen area that the lines must fit into.
#[derive(Clone, Copy, Debug)]
pub(super) struct Viewport {
    pub(super) width: usize,
    pub(super) height: usize,
    /// Headings get the escape sequences of a terminal.
    pub(super) is_styled: bool,
}

impl Viewport {
    pub(super) const UNLIMITED: Viewport = Viewport { width: usize::MAX, height: usize::MAX, is_styled: false };

    /// The keys that each of so many lists shows.
    fn listed_keys(self, lists: usize) -> usize {
        let spare = self.height.saturating_sub(ROWS_MIN + 4 + lists * LIST_FRAME_LINES);
        (spare / lists).min(self.height / 7)
    }

    fn lines(self, aligns: &[Align], rows: Vec<Vec<String>>) -> Vec<String> {
        let mut lines = columns::fitted_lines(aligns, rows, self.width);
        if let Some(heading) = lines.first_mut().filter(|_| self.is_styled) {
            *heading = format!("\x1b[7m{heading:<0$}\x1b[m", self.width);
        }
        lines
    }
}

pub(super) fn lines(table: &pb::TopResponse, request: &pb::TopRequest, viewport: Viewport) -> Vec<String> {
    let head = [vec![title(table, request)], notes(table), vec![String::new()]].concat();
    let keys_max = viewport.listed_keys(if table.contended.is_empty() { 2 } else { 3 });
    let lists = [
        contended(first(&table.contended, keys_max), viewport),
        hottest(first(&table.hottest, keys_max), viewport),
        largest(first(&table.largest, keys_max), viewport),
    ]
    .concat();
    // The heading and the total take two more lines.
    let rows_max = viewport.height.saturating_sub(head.len() + lists.len() + 2).max(1);
    [head, groups(table, request, viewport, rows_max), lists].concat()
}

fn first<T>(rows: &[T], count: usize) -> &[T] {
    rows.get(..count).unwrap_or(rows)
}

fn title(table: &pb::TopResponse, request: &pb::TopRequest) -> String {
    let mut title = format!("revision {}", table.revision);
    if !request.namespace.is_empty() {
        title += &format!(", namespace {}", escaped_line(&request.namespace));
    }
    if !request.prefix.is_empty() {
        title += &format!(", prefix {}", escaped_line(&request.prefix));
    }
    let rates = if table.is_sampled { "sampled rates" } else { "rates" };
    title += &format!(", by {}; {rates} of {WINDOW_SECONDS} s", name_of(&ORDERS, view::order(request)));
    if table.members.len() > 1 {
        let counted = table.members.iter().filter(|member| member.state() == State::Counted).count();
        title += &format!(" at {counted} of {} members", table.members.len());
    }
    match table.sizes {
        Some(sizes) if sizes.age_ms >= FRESH_MS => title + &format!("; sizes of {} s ago", sizes.age_ms / 1000),
        None if table.is_counting => title + "; counting sizes",
        _ => title,
    }
}

/// What the figures lack, and what to do about a full store.
fn notes(table: &pb::TopResponse) -> Vec<String> {
    let of_members = table.members.iter().filter_map(|member| {
        let why = match member.state() {
            State::Counted => return None,
            State::Silent => "does not answer",
        };
        let name = if member.name.is_empty() { format!("{:x}", member.id) } else { escaped_line(&member.name) };
        Some(format!("note: member {name} {why}, so its clients are missing"))
    });
    let failure = Some(&table.count_failure).filter(|why| !why.is_empty());
    let full_store = Some(&table.full_store).filter(|advice| !advice.is_empty());
    let advice = full_store.into_iter().flat_map(|advice| advice.split("; ")).enumerate();
    advice
        .map(|(nth, part)| format!("{} {}", if nth == 0 { "warning:" } else { "        " }, escaped_line(part)))
        .chain(of_members)
        .chain(failure.map(|why| format!("note: the sizes could not be counted: {}", escaped_line(why))))
        .collect()
}

fn groups(table: &pb::TopResponse, request: &pb::TopRequest, viewport: Viewport, rows_max: usize) -> Vec<String> {
    let mut columns = view::columns(request);
    if viewport.width < WIDE_MIN && columns.len() == ORDERS.len() && request.order() != TopOrder::WrittenBytes {
        columns.retain(|column| column.value != TopOrder::WrittenBytes);
    }
    if table.contended.is_empty() && request.order() != TopOrder::Conflicts {
        columns.retain(|column| column.value != TopOrder::Conflicts);
    }
    let mut heading: Vec<_> = columns.iter().map(|column| heading_of(column.value).to_owned()).collect();
    heading.push(name_of(&GROUPINGS, request.by()).to_uppercase());
    let shown = first(&table.rows, rows_max);
    let name = match shown.len() as u64 {
        all if all == table.groups && table.rest.is_none() => "(total)".to_owned(),
        some => format!("(total, with {} more)", more_groups(table, some)),
    };
    let total = pb::TopRow { name, ..table.total.clone().unwrap_or_default() };
    let row = |row: &pb::TopRow| {
        columns.iter().map(|column| cell(row, column.value)).chain([escaped_line(&row.name)]).collect()
    };
    let rows = [heading].into_iter().chain(shown.iter().chain([&total]).map(row)).collect();
    viewport.lines(&[vec![Align::Right; columns.len()], vec![Align::Left]].concat(), rows)
}

fn more_groups(table: &pb::TopResponse, shown: u64) -> String {
    let more = table.groups.saturating_sub(shown);
    if table.has_unnamed_groups { format!("over {more}") } else { more.to_string() }
}

fn heading_of(column: TopOrder) -> &'static str {
    match column {
        TopOrder::Keys => "KEYS",
        TopOrder::Bytes => "   BYTES",
        TopOrder::OldBytes => "     OLD",
        TopOrder::Writes => "WRITES/s",
        TopOrder::WrittenBytes => "WRITTEN/s",
        TopOrder::Reads => "READS/s",
        TopOrder::Watchers => "WATCH",
        TopOrder::Conflicts => "CONFLICTS/s",
    }
}

fn cell(row: &pb::TopRow, column: TopOrder) -> String {
    let size = |text: fn(pb::GroupSizes) -> String| row.sizes.map_or("?".to_owned(), text);
    match column {
        TopOrder::Keys => size(|sizes| sizes.keys.to_string()),
        TopOrder::Bytes => size(|sizes| bytes(sizes.bytes)),
        TopOrder::OldBytes => size(|sizes| bytes(sizes.old_bytes)),
        TopOrder::Writes => rate(row.writes),
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
        TopOrder::WrittenBytes => bytes(row.written_bytes.ceil() as u64),
        TopOrder::Reads => rate(row.reads),
        TopOrder::Watchers => row.watchers.to_string(),
        TopOrder::Conflicts => rate(row.conflicts),
    }
}

fn contended(keys: &[pb::HotKey], viewport: Viewport) -> Vec<String> {
    let rows = keys.iter().map(|hot| vec![rate(hot.conflicts), rate(hot.writes), key_text(&hot.key, hot.is_prefix)]);
    key_list(&["CONFLICTS/s", "WRITES/s", "MOST CONTENDED KEYS"], rows, viewport)
}

fn hottest(keys: &[pb::HotKey], viewport: Viewport) -> Vec<String> {
    let rows = keys.iter().map(|hot| vec![rate(hot.writes), rate(hot.reads), key_text(&hot.key, hot.is_prefix)]);
    key_list(&["WRITES/s", "READS/s", "HOTTEST KEYS"], rows, viewport)
}

fn largest(keys: &[pb::LargeKey], viewport: Viewport) -> Vec<String> {
    let rows = keys.iter().map(|large| vec![bytes(large.bytes), key_text(&large.key, large.is_prefix)]);
    key_list(&["   BYTES", "LARGEST KEYS"], rows, viewport)
}

/// An empty line, a heading and the rows; nothing if there is no row.
fn key_list(heading: &[&str], rows: impl Iterator<Item = Vec<String>>, viewport: Viewport) -> Vec<String> {
    let aligns = [vec![Align::Right; heading.len() - 1], vec![Align::Left]].concat();
    let heading = heading.iter().map(ToString::to_string).collect();
    let rows: Vec<_> = [heading].into_iter().chain(rows).collect();
    if rows.len() == 1 { Vec::new() } else { [vec![String::new()], viewport.lines(&aligns, rows)].concat() }
}

fn key_text(key: &[u8], is_prefix: bool) -> String {
    escaped_line(key) + if is_prefix { "*" } else { "" }
}

fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 99.95 { format!("{per_second:.1}") } else { format!("{per_second:.0}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_few_digits() {
        assert_eq!([0.0, 0.11, 99.96, 50_008.4].map(rate), ["0", "0.1", "100", "50008"]);
    }

    #[test]
    fn a_picture_fits_its_room_and_keeps_the_first_row_and_the_total() {
        let long = "/a/very/long/key".repeat(10);
        let row = |nth| pb::TopRow { name: format!("{long}/{nth}/"), ..Default::default() };
        let table = pb::TopResponse {
            rows: (0..50).map(row).collect(),
            groups: 50,
            hottest: vec![pb::HotKey { key: long.clone().into(), ..Default::default() }; 10],
            largest: vec![pb::LargeKey { key: long.clone().into(), ..Default::default() }; 10],
            ..Default::default()
        };
        for height in 5..80 {
            let lines = lines(&table, &pb::TopRequest::default(), Viewport { width: 90, height, is_styled: false });
            assert!(lines.len() <= height && lines.iter().all(|line| line.len() <= 90), "{lines:#?}");
            assert!(lines.iter().any(|line| line.ends_with("/0/")) && lines.iter().any(|line| line.contains("(total")));
            assert_eq!(lines.iter().any(|line| line.contains("HOTTEST")), height >= 15, "{height}");

            let contended = pb::TopResponse { contended: table.hottest.clone(), ..table.clone() };
            let lines =
                super::lines(&contended, &pb::TopRequest::default(), Viewport { width: 90, height, is_styled: false });
            assert!(lines.len() <= height && lines.iter().all(|line| line.len() <= 90), "{lines:#?}");
            assert_eq!(lines.iter().any(|line| line.contains("CONTENDED")), height >= 18, "{height}");
        }
    }
}
