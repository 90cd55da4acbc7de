//! The file system calls that differ between systems: Linux's own, or a portable fallback.
//!
//! `linux.rs` and `portable.rs` have the same functions. The feature `portable` selects the fallback on Linux too, so
//! that tests can run it.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod write_back;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(super) use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(super) use portable::*;

/// True if this build should have the fallback. Tests compare the real file system with it.
#[cfg(test)]
pub(super) const IS_PORTABLE: bool = cfg!(any(not(target_os = "linux"), feature = "portable"));
