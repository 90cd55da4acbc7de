//! Chooses the number of nodes for each step: doubles or halves it until one step holds and one fails, and then bisects.
//!
//! A load counts as failed only if it fails again in the last step. A bad minute must not decide: etcd has missed
//! 10,000 nodes twice in a row, and held 15,410 in another search.

/// The search ends when the failed number is at most so many percent above the held one.
const PRECISION_PERCENT: u64 = 10;
/// Numbers of nodes are multiples of this.
const GRID: u64 = 10;
const NODES_MIN: u64 = 100;

#[derive(Debug)]
pub(super) struct Search {
    first: u64,
    /// The most nodes that were held.
    held: Option<u64>,
    /// The numbers above it that have failed, from the highest to the lowest.
    failures: Vec<u64>,
    /// The lowest of them has failed twice.
    has_ended: bool,
}

impl Search {
    pub(super) fn starting_at(first: u64) -> Search {
        Search { first, held: None, failures: Vec::new(), has_ended: false }
    }

    /// The fewest nodes that were not held.
    pub(super) fn failed(&self) -> Option<u64> {
        self.failures.last().copied()
    }

    /// `None` at the end.
    pub(super) fn next_nodes(&self) -> Option<u64> {
        if self.has_ended {
            return None;
        }
        self.untried_nodes().or(self.failed())
    }

    /// `None` if no step is left below the lowest failure.
    fn untried_nodes(&self) -> Option<u64> {
        match (self.held, self.failed()) {
            (None, None) => Some(self.first),
            (Some(held), None) => Some(held * 2),
            (None, Some(failed)) => Some(failed / 2).filter(|nodes| *nodes >= NODES_MIN),
            (Some(held), Some(failed)) if failed * 100 <= held * (100 + PRECISION_PERCENT) => None,
            (Some(held), Some(failed)) => Some((held * failed).isqrt() / GRID * GRID).filter(|nodes| *nodes > held),
        }
    }

    pub(super) fn record(&mut self, nodes: u64, is_held: bool) {
        assert_eq!(Some(nodes), self.next_nodes(), "the search chooses each step");
        if is_held {
            self.held = Some(nodes);
            self.failures.retain(|failed| *failed > nodes);
        } else if self.failed() == Some(nodes) {
            self.has_ended = true;
        } else {
            self.failures.push(nodes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result for a store with this capacity, and the number of steps.
    fn search_for(capacity: u64) -> (Option<u64>, usize) {
        search_with(|_| capacity)
    }

    /// The same for a capacity that depends on the number of steps so far.
    fn search_with(capacity: impl Fn(usize) -> u64) -> (Option<u64>, usize) {
        let mut search = Search::starting_at(10_000);
        let mut steps = 0;
        while let Some(nodes) = search.next_nodes() {
            search.record(nodes, nodes <= capacity(steps));
            steps += 1;
        }
        (search.held, steps)
    }

    #[test]
    fn it_finds_any_capacity_to_a_tenth() {
        for capacity in (2500..40_000).step_by(37) {
            let (found, steps) = search_for(capacity);
            assert!(found.is_some_and(|found| found <= capacity && capacity * 10 < found * 11), "{capacity}");
            assert!(steps <= 7, "{capacity} takes {steps} steps");
        }
    }

    #[test]
    fn weak_first_steps_do_not_decide() {
        for capacity in (2500..40_000).step_by(37) {
            let (found, _) = search_with(|steps| if steps < 4 { capacity * 3 / 4 } else { capacity });
            assert!(found.is_some_and(|found| found <= capacity && capacity * 10 < found * 11), "{capacity}");
        }
    }

    #[test]
    fn it_ends_if_nothing_is_held() {
        assert_eq!(search_for(0).0, None);
    }
}
