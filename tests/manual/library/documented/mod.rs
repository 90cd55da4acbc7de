//! The programs that the manual of 0.9.0 shows, which must keep compiling and running.
//!
//! `examples/` and `pages/` are word for word those of commit f11b7c91. If one fails, mend the library, not the copy.

#[rustfmt::skip]
#[allow(dead_code, clippy::all, reason = "the copies cannot follow new lints, and some are only compiled")]
pub(crate) mod examples;
mod named_in_prose;
#[rustfmt::skip]
#[allow(dead_code, clippy::all, reason = "the copies cannot follow new lints, and some are only compiled")]
mod pages;
