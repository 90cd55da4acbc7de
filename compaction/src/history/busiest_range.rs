//! Finds the key or prefix that has the most bytes of kept history.
//!
//! That range loses its oldest versions first when space is needed. *Kept history* is the old versions that the store
//! retains after a compaction. A *folder* is a key prefix that ends with `/`. If no key or prefix within a folder has
//! 1/16 of all bytes, the whole folder is chosen.

/// Kept history is dropped from one key or folder alone only if it has at least `1 / BUSY_SHARE` of all kept history.
const BUSY_SHARE: u64 = 16;
/// Limits the number of *gaps*. An eviction drops the oldest kept history of one key range, and the store records that
/// range as a gap. A flush compares each key with every gap, so gaps must stay few. From this many gaps on, only ranges
/// with at least `1 / WIDE_SHARE` of the bytes are evicted, and their gap replaces the gaps inside them. From twice as
/// many on, all keys lose kept history alike.
const EVICTED_GAPS_MANY: usize = 32;
const WIDE_SHARE: u64 = 2;
/// One step drops at most `1 / STEP_SHARE` of a range's kept history. After that, another range may be the busiest.
const STEP_SHARE: u64 = 4;
/// `NameGroup::narrowed` lengthens a prefix as long as that excludes at most `1 / OUTSIDE_SHARE` of the group's bytes.
const OUTSIDE_SHARE: u64 = 8;

/// The size of the kept history of one key, or of all keys with a common prefix.
#[derive(Clone, Copy, Debug)]
pub struct NamedBytes<'a> {
    /// The key or the prefix.
    pub name: &'a [u8],
    /// True if `name` is one key, false if it is a prefix.
    pub is_whole_key: bool,
    /// The bytes of kept history of that key or prefix.
    pub bytes: u64,
}

/// The key or prefix whose kept history is dropped next.
#[derive(Debug, PartialEq, Eq)]
pub struct BusyRange {
    /// A key or a prefix; empty for all keys.
    pub name: Vec<u8>,
    /// True if `name` is one key, false if it is a prefix.
    pub is_whole_key: bool,
    /// The usual limit on the bytes that the range loses in one step: a quarter of its kept history. See `loss`.
    pub step_bytes: u64,
}

impl BusyRange {
    /// Returns how many bytes of kept history to drop from this range, if `wanted` of `all` bytes must be dropped in
    /// total. That is normally at most `step_bytes`. It is more if even all the other ranges could not free the rest of
    /// `wanted`. One large step then replaces several, each of which would count the kept history again.
    pub fn loss(&self, wanted: u64, all: u64) -> u64 {
        let of_others = all.saturating_sub(self.step_bytes * STEP_SHARE);
        wanted.min(self.step_bytes).max(wanted.saturating_sub(of_others))
    }
}

/// Chooses the range that loses kept history next. `evicted_gaps` is the number of gaps that earlier evictions left.
pub fn busiest(names: Vec<NamedBytes<'_>>, evicted_gaps: usize) -> BusyRange {
    match evicted_gaps / EVICTED_GAPS_MANY {
        0 => busiest_above(names, BUSY_SHARE),
        1 => busiest_above(names, WIDE_SHARE),
        _ => NameGroup { prefix: &[], names: &names }.as_prefix(),
    }
}

/// Descends the folders, each time into the largest range that has at least `1 / share` of all bytes. The result is a
/// key, the common prefix of keys that reach that share only together, or a folder in which no range reaches it.
fn busiest_above(mut names: Vec<NamedBytes<'_>>, share: u64) -> BusyRange {
    names.sort_unstable_by_key(|named| named.name);
    let mut folder = NameGroup { prefix: &[], names: &names };
    let least = (folder.bytes() / share).max(1);

    loop {
        let stands_out = |child: &NameGroup<'_>| child.bytes() >= least && (child.is_key() || child.is_below(&folder));
        let (heavy, light): (Vec<_>, Vec<_>) = folder.children(name_len).partition(stands_out);
        let heaviest = heavy.into_iter().max_by_key(NameGroup::bytes);

        let light: Vec<NamedBytes<'_>> = light.iter().flat_map(|child| child.names).copied().collect();
        let crowd = NameGroup { prefix: folder.prefix, names: &light }.narrowed();
        let to_beat = heaviest.map_or(least, |heaviest| heaviest.bytes());
        if crowd.prefix.len() > folder.prefix.len() && crowd.bytes() >= to_beat {
            return crowd.as_prefix();
        }

        match heaviest {
            Some(child) if child.is_key() => return child.as_key(),
            Some(child) => folder = child,
            None => return folder.as_prefix(),
        }
    }
}

/// The keys and prefixes that begin with `prefix`, sorted, each with the size of its kept history.
#[derive(Clone, Copy)]
struct NameGroup<'a> {
    prefix: &'a [u8],
    names: &'a [NamedBytes<'a>],
}

impl<'a> NameGroup<'a> {
    fn bytes(&self) -> u64 {
        self.names.iter().map(|named| named.bytes).sum()
    }

    fn is_key(&self) -> bool {
        self.names.iter().all(|named| named.is_whole_key && named.name == self.prefix)
    }

    /// True if this group is a subfolder of `folder`.
    fn is_below(&self, folder: &NameGroup<'_>) -> bool {
        self.prefix.len() > folder.prefix.len() && self.prefix.ends_with(b"/")
    }

    /// Splits the group into subgroups with longer prefixes. `more` gets the part of a name after this group's prefix,
    /// and returns how many of its bytes extend the prefix.
    fn children(self, more: fn(&[u8]) -> usize) -> impl Iterator<Item = NameGroup<'a>> {
        let len = self.prefix.len();
        let longer = move |named: &NamedBytes<'a>| named.name.split_at(len + more(named.name.split_at(len).1)).0;
        let groups = self.names.chunk_by(move |one, other| longer(one) == longer(other));
        groups.filter_map(move |names| Some(NameGroup { prefix: longer(names.first()?), names }))
    }

    /// Extends `prefix` byte by byte while it still covers most of the group's kept history. That leaves out a rarely
    /// written key beside many busy ones.
    fn narrowed(mut self) -> NameGroup<'a> {
        let most = self.bytes() - self.bytes() / OUTSIDE_SHARE;
        while let Some(child) = self.children(|rest| rest.len().min(1)).find(|child| child.bytes() >= most)
            && child.prefix.len() > self.prefix.len()
        {
            self = child;
        }
        self
    }

    fn as_key(&self) -> BusyRange {
        BusyRange { is_whole_key: true, ..self.as_prefix() }
    }

    fn as_prefix(&self) -> BusyRange {
        BusyRange { name: self.prefix.to_vec(), is_whole_key: false, step_bytes: self.bytes().div_ceil(STEP_SHARE) }
    }
}

/// The length of a path's first segment, with its slash.
fn name_len(path: &[u8]) -> usize {
    path.iter().position(|byte| *byte == b'/').map_or(path.len(), |slash| slash + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The busiest range of so many keys with so many bytes each. A `*` follows a prefix.
    fn busiest_of(groups: &[(&str, usize, u64)]) -> String {
        let numbered = |(pattern, count, bytes): &(&str, usize, u64)| -> Vec<(String, u64)> {
            (0..*count).map(|nth| (pattern.replace('#', &nth.to_string()), *bytes)).collect()
        };
        let keys: Vec<_> = groups.iter().flat_map(numbered).collect();
        let names = keys.iter().map(|(name, bytes)| NamedBytes {
            name: name.trim_end_matches('*').as_bytes(),
            is_whole_key: !name.ends_with('*'),
            bytes: *bytes,
        });
        let range = busiest(names.collect(), 0);
        format!("{}{}", range.name.escape_ascii(), if range.is_whole_key { "" } else { "*" })
    }

    #[test]
    fn the_busiest_range_is_a_key_a_folder_or_the_beginning_of_names() {
        let quiet = ("/registry/configmaps/shop/conf", 1, 5);
        assert_eq!(
            busiest_of(&[quiet, ("/registry/configmaps/shop/leader", 50, 5)]),
            "/registry/configmaps/shop/leader"
        );
        let pods = ("/registry/pods/#/web", 90, 5);
        assert_eq!(busiest_of(&[quiet, pods, ("/registry/minions/#", 30, 5)]), "/registry/pods/*");
        assert_eq!(busiest_of(&[quiet, ("/registry/pods/ci/#", 90, 5)]), "/registry/pods/ci/*");
        assert_eq!(busiest_of(&[("config", 1, 5), ("hot-#", 90, 5)]), "hot-*");
        assert_eq!(busiest_of(&[("config", 1, 5), ("hot-#*", 9, 50)]), "hot-*");
        assert_eq!(busiest_of(&[("a/", 9, 5), ("a/b", 1, 5)]), "a/");
    }

    #[test]
    fn a_crowd_goes_before_a_large_key_only_if_it_has_more_bytes() {
        assert_eq!(busiest_of(&[("config", 1, 100), ("hot-#", 90, 5)]), "hot-*");
        assert_eq!(busiest_of(&[("config", 1, 500), ("hot-#", 90, 5)]), "config");
    }

    #[test]
    fn a_range_loses_a_quarter_or_all_that_the_others_cannot_give() {
        let range = BusyRange { name: Vec::new(), is_whole_key: false, step_bytes: 200 };
        assert_eq!([50, 300, 900].map(|wanted| range.loss(wanted, 1000)), [50, 200, 700]);
    }

    #[test]
    fn among_equals_all_keys_are_the_range() {
        assert_eq!(busiest_of(&[("#", 90, 5)]), "*");
        assert_eq!(busiest_of(&[]), "*");
    }
}
