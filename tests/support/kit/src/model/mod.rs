//! A model of the etcd API, and the one test body that compares a keyspace with it.

#![allow(missing_docs, reason = "fields and variants of test code, whose names say what they are")]

pub mod apply;
pub mod check;
pub mod counting;
pub mod coverage;
pub mod driver;
pub mod expected;
pub mod generate;
pub mod generate_txn;
pub mod op;
pub mod progress;
pub mod read;
pub mod state;
pub mod static_checks;
pub mod txn;
pub mod watcher;
pub mod watching;
