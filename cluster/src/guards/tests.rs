//! The guards, one rule at a time.
