//! Finds the deepest prefix that has most of the bytes, among keys in ascending order.

use rpc_state::metrics::LargestPrefix;

/// A prefix ends with one of these.
const SEPARATORS: &[u8] = b"/:";
/// Deeper prefixes are not told apart.
const DEPTH_MAX: usize = 16;
/// Nobody deletes these as a whole, so their largest part is named if it has `1 / ROOT_PART_SHARE` of their bytes.
const ROOTS: [&[u8]; 3] = [b"", b"/", b"/registry/"];
const ROOT_PART_SHARE: u64 = 8;

/// The prefixes of the last key, outermost first.
pub(crate) struct PrefixWalk(Vec<OpenPrefix>);

#[derive(Default)]
struct OpenPrefix {
    own: LargestPrefix,
    /// The bytes of the largest finished prefix within it, and the answer for that one.
    largest_part: Option<(u64, LargestPrefix)>,
}

impl Default for PrefixWalk {
    fn default() -> PrefixWalk {
        PrefixWalk(vec![OpenPrefix::default()])
    }
}

impl PrefixWalk {
    pub(crate) fn add(&mut self, key: &[u8], bytes: u64) {
        while self.0.last().is_some_and(|open| !key.starts_with(&open.own.prefix)) {
            self.finish_innermost();
        }

        let ends = key.iter().enumerate().filter(|(_, byte)| SEPARATORS.contains(byte)).map(|(at, _)| at + 1);
        for end in ends.take(DEPTH_MAX).skip(self.0.len() - 1) {
            let own = LargestPrefix { prefix: key.split_at(end).0.to_vec(), keys: 0, bytes: 0 };
            self.0.push(OpenPrefix { own, largest_part: None });
        }

        for open in &mut self.0 {
            open.own.keys += 1;
            open.own.bytes += bytes;
        }
    }

    pub(crate) fn largest(mut self) -> LargestPrefix {
        while self.0.len() > 1 {
            self.finish_innermost();
        }
        self.0.pop().unwrap_or_default().answer()
    }

    fn finish_innermost(&mut self) {
        let (Some(inner), Some(outer)) = (self.0.pop(), self.0.last_mut()) else { return };
        if outer.largest_part.as_ref().is_none_or(|(bytes, _)| *bytes < inner.own.bytes) {
            outer.largest_part = Some((inner.own.bytes, inner.answer()));
        }
    }
}

impl OpenPrefix {
    fn answer(self) -> LargestPrefix {
        let share = if ROOTS.contains(&self.own.prefix.as_slice()) { ROOT_PART_SHARE } else { 2 };
        let part = self.largest_part.filter(|(bytes, _)| *bytes > self.own.bytes / share);
        part.map_or(self.own, |(_, answer)| answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer for so many keys of each pattern, with so many bytes each.
    fn largest(groups: &[(&str, u64, u64)]) -> (String, u64) {
        let numbered = groups.iter().flat_map(|(pattern, count, bytes)| {
            (0..*count).map(move |nth| (pattern.replace('#', &nth.to_string()), *bytes))
        });
        let mut keys: Vec<_> = numbered.collect();
        keys.sort();

        let mut walk = PrefixWalk::default();
        keys.iter().for_each(|(key, bytes)| walk.add(key.as_bytes(), *bytes));
        let found = walk.largest();
        (found.prefix.escape_ascii().to_string(), found.keys)
    }

    #[test]
    fn the_deepest_prefix_with_most_of_the_bytes_is_named() {
        let config = ("/config/gateway/#", 20, 10);
        assert_eq!(largest(&[config, ("/users/#/profile", 900, 20)]), ("/users/".to_owned(), 900));
        assert_eq!(largest(&[config, ("/a/b/c/d/e/#", 90, 20), ("/a/b/#", 9, 20)]), ("/a/b/c/d/e/".to_owned(), 90));
        assert_eq!(largest(&[config, ("session:#", 90, 20)]), ("session:".to_owned(), 90));
        assert_eq!(largest(&[config, ("key#", 900, 20)]), (String::new(), 920));
        assert_eq!(largest(&[]), (String::new(), 0));
    }

    #[test]
    fn under_kubernetes_the_largest_resource_is_named_without_a_majority() {
        let groups = [("/registry/events/#/e", 30, 1), ("/registry/pods/#/p", 40, 1), ("/registry/secrets/#/s", 30, 1)];
        assert_eq!(largest(&groups), ("/registry/pods/".to_owned(), 40));
    }
}
