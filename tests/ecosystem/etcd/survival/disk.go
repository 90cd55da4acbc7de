// A disk that is slow or hangs: seccomp hands each fsync of a server to this process, which lets it go on later.
package main

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// delay is a length of time. A change also applies to those who wait already.
type delay struct{ length atomic.Int64 }

func (d *delay) set(length time.Duration) { d.length.Store(int64(length)) }

func (d *delay) wait(ctx context.Context, since time.Time) {
	for ctx.Err() == nil && int64(time.Since(since)) < d.length.Load() {
		time.Sleep(20 * time.Millisecond)
	}
}

type disk struct {
	delay delay
	// A process inherits the filter of the thread that starts it, so one thread runs all of these.
	starts chan func()
}

func newDisk(ctx context.Context) (*disk, error) {
	d := &disk{starts: make(chan func())}
	ready := make(chan error)
	go func() {
		// Never unlocked, so the thread ends with this function.
		runtime.LockOSThread()
		listener, err := interceptSyncs()
		ready <- err
		if err != nil {
			return
		}

		go d.serve(ctx, listener)
		for start := range d.starts {
			start()
		}
	}()
	return d, <-ready
}

func interceptSyncs() (uintptr, error) {
	const isEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: isEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: isEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}

	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("seccomp, which needs Linux 5.19: %w", errno)
	}
	return listener, nil
}

// serve leaves the descriptor open, because a late answer must not meet another file.
func (d *disk) serve(ctx context.Context, listener uintptr) {
	for ctx.Err() == nil {
		var call struct {
			id uint64
			_  [72]byte
		}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call)))
		if errno != 0 {
			continue
		}

		go func() {
			d.delay.wait(ctx, time.Now())
			answer := struct {
				id    uint64
				_     [12]byte
				flags uint32
			}{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			// Any other error says that the caller was killed.
			for errno := unix.EINTR; errno == unix.EINTR; {
				_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
			}
		}()
	}
}
