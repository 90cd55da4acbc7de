//! Where the product can be made to fail, for tests.

#[cfg(feature = "failpoints")]
pub mod failpoints;
#[macro_use]
mod macros;
#[cfg(test)]
pub(crate) mod visits;
