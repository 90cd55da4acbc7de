//! Requests that change a keyspace: their rights, sizes, leases and races.

use super::*;

mod access;
mod answering;
mod deletions;
mod effort;
mod hostile;
mod large_commands;
mod leases;
mod misuse;
mod races;
