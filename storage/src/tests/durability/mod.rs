//! What was acknowledged stays, however the disk fails or the keyspace ends.

use super::*;

mod endings;
mod failures;
mod logged_values;
mod refused_starts;
mod value_places;
