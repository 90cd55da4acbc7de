//! The watches of one key or range: most have one, some a hundred thousand.

use std::collections::BTreeSet;

/// Items in order, at least one. A single one takes no memory of its own.
#[derive(Debug)]
pub(super) enum WatcherSet<T> {
    One(T),
    Many(BTreeSet<T>),
}

impl<T: Copy + Ord> WatcherSet<T> {
    pub(super) fn insert(&mut self, item: T) {
        match self {
            WatcherSet::One(first) => *self = WatcherSet::Many(BTreeSet::from([*first, item])),
            WatcherSet::Many(items) => {
                items.insert(item);
            }
        }
    }

    /// True if the set is empty now.
    pub(super) fn remove(&mut self, item: &T) -> bool {
        match self {
            WatcherSet::One(last) => last == item,
            WatcherSet::Many(items) => {
                items.remove(item);
                items.is_empty()
            }
        }
    }

    /// In ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        let (one, many) = match self {
            WatcherSet::One(item) => (Some(item), None),
            WatcherSet::Many(items) => (None, Some(items)),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_in_order_and_the_last_says_so() {
        let mut items = WatcherSet::One(5);
        assert!(!items.remove(&4));
        for item in [9, 1, 5, 7] {
            items.insert(item);
        }
        assert_eq!(items.iter().copied().collect::<Vec<i32>>(), [1, 5, 7, 9]);
        assert!(!items.remove(&2));
        let emptied = [5, 1, 9, 7].map(|item| items.remove(&item));
        assert_eq!(emptied, [false, false, false, true]);
        assert!(WatcherSet::One(5).remove(&5));
    }
}
