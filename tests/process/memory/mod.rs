//! Reads that nobody waits for, and requests that would take more memory than there is: others are served all the same.

mod abandoned;
mod deletions;
mod heavy;
mod large_replies;
mod limits;
mod previous_values;
