package lab

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// seccompRequest and seccompResponse are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	seccompRequest struct {
		id     uint64
		thread uint32
		_      [68]byte
	}
	seccompResponse struct {
		id    uint64
		_     [12]byte
		flags uint32
	}
)

// intercept installs a seccomp filter on the calling thread, which must never run another goroutine. Each sync of the
// processes that it starts then waits for this process. Unlike a tracer, the filter slows no other system call, and
// applies from a program's first instruction. It needs Linux 5.19.
func (s *syncDelay) intercept(program string) error {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	// As on a real disk, only a fatal signal ends the wait.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return fmt.Errorf("intercept fsync with seccomp: %w", errno)
	}
	go s.serve(listener, filepath.Base(program))
	return nil
}

// serve lets each intercepted call continue, until no process has the filter any more.
func (s *syncDelay) serve(listener uintptr, program string) {
	var waiting sync.WaitGroup
	defer func() { waiting.Wait(); _ = unix.Close(int(listener)) }()
	for {
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); err != nil && !errors.Is(err, unix.EINTR) || ready[0].Revents&unix.POLLHUP != 0 {
			return
		}
		var request seccompRequest
		if ready[0].Revents&unix.POLLIN == 0 || !ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&request)) {
			continue // a signal has interrupted the poll or the call
		}
		waiting.Go(func() {
			delay := time.Duration(s.delay.Load())
			isDelayed := delay > 0 && filepath.Base(executableOf(int(request.thread))) == program
			if isDelayed {
				time.Sleep(delay)
			}
			response := seccompResponse{id: request.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			if ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response)) && isDelayed {
				s.delayed.Add(1)
			}
		})
	}
}

// ioctl reports whether the request has succeeded. It repeats one that a signal has interrupted.
func ioctl(fd, request uintptr, argument unsafe.Pointer) bool {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, request, uintptr(argument)); errno != unix.EINTR {
			return errno == 0
		}
	}
}
