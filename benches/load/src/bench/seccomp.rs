//! The seccomp notifier, which blocks a thread's fsyncs until a listener releases them.
#![expect(unsafe_code, reason = "neither std nor rustix has seccomp")]

use std::io::{self, ErrorKind};
use std::mem::offset_of;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W, c_ulong, sock_filter};

use crate::Failure;

/// Receives the blocked calls. Once it is dropped, they fail with `ENOSYS`.
pub(super) struct SyncListener(OwnedFd);

/// An fsync or fdatasync that has not begun.
pub(super) struct HeldSync(u64);

impl SyncListener {
    /// Blocks the fsyncs of the calling thread for the rest of its life, and those of the threads and processes that it
    /// starts. Errors: the kernel is older than 5.19, or forbids the filter.
    pub(super) fn install() -> Result<SyncListener, Failure> {
        let mut rules = [
            rule(BPF_LD | BPF_W | BPF_ABS, offset_of!(libc::seccomp_data, nr).try_into()?, 0)?,
            rule(BPF_JMP | BPF_JEQ | BPF_K, libc::SYS_fsync.try_into()?, 2)?,
            rule(BPF_JMP | BPF_JEQ | BPF_K, libc::SYS_fdatasync.try_into()?, 1)?,
            rule(BPF_RET | BPF_K, libc::SECCOMP_RET_ALLOW, 0)?,
            rule(BPF_RET | BPF_K, libc::SECCOMP_RET_USER_NOTIF, 0)?,
        ];
        let program = libc::sock_fprog { len: rules.len().try_into()?, filter: rules.as_mut_ptr() };
        // Without the second flag, each signal of Go's scheduler would start the delay again.
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
        let [on, unused]: [c_ulong; 2] = [1, 0];

        // SAFETY: no memory is passed.
        checked(unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, unused, unused, unused) })?;
        // SAFETY: `program` and `rules` outlive the call, which only reads them.
        let listener =
            unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program) };
        let listener: RawFd = checked(listener.try_into()?)?;
        // SAFETY: the kernel has just opened this descriptor, and nothing else owns it.
        Ok(SyncListener(unsafe { OwnedFd::from_raw_fd(listener) }))
    }

    /// Waits for the next call. `None` when all threads with the filter have ended.
    pub(super) fn receive(&self) -> io::Result<Option<HeldSync>> {
        loop {
            match self.try_receive() {
                // A signal has interrupted this thread or the caller.
                Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::NotFound) => {}
                received => return received,
            }
        }
    }

    fn try_receive(&self) -> io::Result<Option<HeldSync>> {
        let mut ready = libc::pollfd { fd: self.0.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: the pointer is to one `pollfd`, as the count says.
        checked(unsafe { libc::poll(&raw mut ready, 1, -1) })?;
        if ready.revents & libc::POLLHUP != 0 {
            return Ok(None);
        }

        let data = libc::seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
        let mut call = libc::seccomp_notif { id: 0, pid: 0, flags: 0, data };
        // SAFETY: this request writes one `seccomp_notif`.
        checked(unsafe { libc::ioctl(ready.fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) })?;
        Ok(Some(HeldSync(call.id)))
    }

    /// Lets the call run.
    pub(super) fn release(&self, HeldSync(id): HeldSync) -> Result<(), Failure> {
        let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE.try_into()?;
        let mut answer = libc::seccomp_notif_resp { id, val: 0, error: 0, flags };
        // SAFETY: this request reads one `seccomp_notif_resp`.
        match checked(unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer) }) {
            Ok(_) => Ok(()),
            // The caller was killed meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// One BPF instruction. A comparison that holds skips the next `skip` instructions.
fn rule(code: u32, operand: u32, skip: u8) -> Result<sock_filter, Failure> {
    Ok(sock_filter { code: code.try_into()?, jt: skip, jf: 0, k: operand })
}

fn checked(returned: libc::c_int) -> io::Result<libc::c_int> {
    if returned < 0 { Err(io::Error::last_os_error()) } else { Ok(returned) }
}
