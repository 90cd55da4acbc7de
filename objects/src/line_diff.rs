//! The unified diff of two texts. It calls Myers' algorithm directly: `similar`'s text API compiles all algorithms several times.

use std::ops::Range;
use std::time::{Duration, Instant};

use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::{ChangeTag, DiffOp, group_diff_ops};

/// After this time a diff is still right, but no longer the shortest.
const TIMEOUT: Duration = Duration::from_millis(200);
/// The unchanged lines before and after a change.
const CONTEXT_LINES: usize = 1;

/// The hunks, line by line.
pub(crate) fn unified_diff(old: &str, new: &str) -> Vec<String> {
    let old: Vec<&str> = old.split_inclusive('\n').collect();
    let new: Vec<&str> = new.split_inclusive('\n').collect();

    let mut hook = Compact::new(Replace::new(Capture::new()), &old, &new);
    let Ok(()) =
        myers::diff_deadline(&mut hook, &old, 0..old.len(), &new, 0..new.len(), Some(Instant::now() + TIMEOUT));

    let mut lines = Vec::new();
    for hunk in group_diff_ops(hook.into_inner().into_inner().into_ops(), CONTEXT_LINES) {
        lines.push(format!("@@ -{} +{} @@", span(&hunk, DiffOp::old_range), span(&hunk, DiffOp::new_range)));
        for change in hunk.iter().flat_map(|op| op.iter_changes(&old, &new)) {
            let sign = match change.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            };
            lines.push(format!("{sign}{}", change.value().trim_end_matches('\n')));
        }
    }
    lines
}

/// The first line and the length of one side of a hunk. An empty side names the line before it.
fn span(hunk: &[DiffOp], side: fn(&DiffOp) -> Range<usize>) -> String {
    let start = hunk.first().map_or(0, |op| side(op).start);
    match hunk.iter().map(|op| side(op).len()).sum() {
        0_usize => format!("{start},0"),
        1 => format!("{}", start + 1),
        len => format!("{},{len}", start + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hunks_are_those_of_diff_u1() {
        for (old, new, expected) in [
            ("", "a\nb\n", "@@ -0,0 +1,2 @@|+a|+b"),
            ("a\n\n", "a\n", "@@ -1,2 +1 @@| a|-"),
            ("a\nb\n", "a\nb", "@@ -1,2 +1,2 @@| a|-b|+b"),
            ("a\nb\nc\nd\ne\nf\n", "A\nb\nc\nd\ne\nf\ng\n", "@@ -1,2 +1,2 @@|-a|+A| b|@@ -6 +6,2 @@| f|+g"),
            ("a\nb\n", "a\nb\n", ""),
        ] {
            assert_eq!(unified_diff(old, new).join("|"), expected);
        }
    }
}
