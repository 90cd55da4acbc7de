//! Lays texts out in columns.

/// The spaces between two columns.
const GAP: &str = "  ";

/// The edge of its column that a text keeps to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Align {
    Left,
    Right,
}

/// One line for each row. Each column is as wide as its widest text.
pub(super) fn lines(aligns: &[Align], rows: &[Vec<String>]) -> Vec<String> {
    let widths: Vec<usize> = (0..aligns.len()).map(|column| column_width(rows, column)).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(aligns).zip(&widths).map(|((text, align), width)| match align {
            Align::Left => format!("{text:<width$}"),
            Align::Right => format!("{text:>width$}"),
        });
        cells.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Like `lines`, but shortens the texts of the last column until the lines fit into `width`.
pub(super) fn fitted_lines(aligns: &[Align], mut rows: Vec<Vec<String>>, width: usize) -> Vec<String> {
    let others: usize = (0..aligns.len().saturating_sub(1)).map(|column| column_width(&rows, column) + GAP.len()).sum();
    for text in rows.iter_mut().filter_map(|row| row.last_mut()) {
        *text = without_middle(text, width.saturating_sub(others));
    }
    lines(aligns, &rows)
}

fn column_width(rows: &[Vec<String>], column: usize) -> usize {
    rows.iter().filter_map(|row| row.get(column)).map(|text| text.chars().count()).max().unwrap_or(0)
}

/// Keys differ at both ends, so a long one loses its middle.
fn without_middle(text: &str, width: usize) -> String {
    let length = text.chars().count();
    let kept = width.max(12) - "..".len();
    if length <= kept + "..".len() {
        return text.to_owned();
    }
    let head: String = text.chars().take(kept / 2).collect();
    let tail: String = text.chars().skip(length - kept.div_ceil(2)).collect();
    format!("{head}..{tail}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_column_gives_way() {
        let rows = vec![vec!["7".to_owned(), "/registry/pods/shop/wéb".to_owned()], vec!["100".to_owned(), "a".into()]];
        let aligns = [Align::Right, Align::Left];
        assert_eq!(lines(&aligns, &rows), ["  7  /registry/pods/shop/wéb", "100  a"]);
        assert_eq!(fitted_lines(&aligns, rows, 20), ["  7  /regis..hop/wéb", "100  a"]);
    }
}
