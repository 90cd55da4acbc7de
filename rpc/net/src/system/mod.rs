//! The system calls that differ between platforms: `/proc`, cgroups and resource limits on Linux, and a portable
//! fallback for macOS.
//!
//! `linux.rs` and `portable.rs` have the same functions. The fallback's tests run on Linux too.

#[cfg(target_os = "linux")]
mod cgroups;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(not(target_os = "linux"), test))]
#[cfg_attr(target_os = "linux", allow(dead_code, unreachable_pub, reason = "only its tests use it"))]
mod portable;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use portable::*;

/// The CPU time and the memory that this process uses.
#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// In user and kernel mode.
    pub cpu_seconds: f64,
    pub resident_bytes: u64,
    pub virtual_bytes: u64,
    /// The start of the process, in seconds since 1970.
    pub start_seconds: f64,
}
