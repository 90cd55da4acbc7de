//! CPU times to the microsecond. `/proc` has hundredths of a second, and many calls take less.
#![expect(unsafe_code, reason = "neither std nor rustix reads the clock of another process, or the usage of children")]

use std::io;
use std::time::Duration;

use crate::Failure;

/// The CPU time of a process so far, with that of its ended threads.
pub(super) fn of_process(pid: u32) -> Result<Duration, Failure> {
    let mut clock = 0;
    // SAFETY: the call writes only to `clock`.
    let error = unsafe { libc::clock_getcpuclockid(pid.try_into()?, &raw mut clock) };
    if error != 0 {
        return Err(io::Error::from_raw_os_error(error).into());
    }

    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`.
    if unsafe { libc::clock_gettime(clock, &raw mut time) } != 0 {
        return Err(io::Error::last_os_error().into());
    }
    Ok(Duration::new(time.tv_sec.try_into()?, time.tv_nsec.try_into()?))
}

/// The CPU time of the children that this process has waited for, and of theirs.
pub(super) fn of_ended_children() -> Result<Duration, Failure> {
    // SAFETY: the struct has only integers, so zeros are a value of it.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: the call writes only to `usage`.
    if unsafe { libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut usage) } != 0 {
        return Err(io::Error::last_os_error().into());
    }

    let mut sum = Duration::ZERO;
    for time in [usage.ru_utime, usage.ru_stime] {
        sum += Duration::from_secs(time.tv_sec.try_into()?) + Duration::from_micros(time.tv_usec.try_into()?);
    }
    Ok(sum)
}
