//! A store lives for a year on a set clock with constant live data, and must not grow or slow down with age.
//!
//! The test compares counts, never times, and knows no table by name. It has two rules:
//!
//! - No count is higher in the last quarter than in the second: rows and bytes of each table, files and their bytes,
//!   and the pages that each kind of call reads.
//! - After a compaction, a call reads at most 1.5 times as many pages as in a new store with the same live data. The
//!   first rule cannot see a cost of kept history, because the retention keeps that cost level.
//!
//! Every run makes the same requests at the same times. The maintenance thread runs only when the test gives it a turn.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test that panics has failed")]

mod calendar;
mod calls;
mod census;
mod report;
mod store;
mod workloads;

use kit::Size;

use store::Role;
use workloads::{Kubernetes, Queue, Registry, Workload};

fn check(role: Role, workload: impl Workload) {
    if Size::chosen() == Size::Small {
        return kit::skip("it needs STERNPOST_TEST_SIZE=long");
    }

    let report = calendar::live_a_year(role, workload);
    println!("{report}");
    assert!(report.excesses() == 0, "{} counts exceed their limits; the table marks them", report.excesses());
}

#[test]
fn a_node_of_a_calm_kubernetes_cluster_does_not_age() {
    check(Role::Node, Kubernetes::default());
}

#[test]
fn a_member_of_a_calm_kubernetes_cluster_does_not_age() {
    check(Role::Member, Kubernetes::default());
}

#[test]
fn a_node_of_a_queue_with_locks_does_not_age() {
    check(Role::Node, Queue::default());
}

#[test]
fn a_member_of_a_queue_with_locks_does_not_age() {
    check(Role::Member, Queue::default());
}

#[test]
fn a_node_of_a_registry_with_leases_does_not_age() {
    check(Role::Node, Registry::default());
}

#[test]
fn a_member_of_a_registry_with_leases_does_not_age() {
    check(Role::Member, Registry::default());
}
