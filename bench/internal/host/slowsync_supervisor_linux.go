//go:build !portable

package host

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// supervisorName is the only argument of a supervisor.
const supervisorName = "paxbench-slow-sync"

// The supervisor is a process of its own. As a goroutine it would wait for the load generator and the proxies, and thus
// longer for some systems than for others. It starts here, so that any program that imports this package can be one.
func init() {
	if len(os.Args) != 1 || os.Args[0] != supervisorName {
		return
	}
	signal.Ignore(unix.SIGINT, unix.SIGTERM, unix.SIGHUP) // the nodes still sync while a whole cgroup is being stopped
	shortenSlices()
	ended := make(chan error)
	go func() { ended <- supervise() }() // init is locked to its thread, which makes each preemption slow
	if err := <-ended; !errors.Is(err, io.EOF) {
		fmt.Fprintf(os.Stderr, "%s: %v\n", supervisorName, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// shortenSlices asks for the shortest time slice for all threads. Since Linux 6.12, they then preempt a busy node when
// they wake, instead of waiting for the end of its slice. Older kernels ignore the request.
func shortenSlices() {
	threads, _ := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		id, _ := strconv.Atoi(t.Name())
		if attr, err := unix.SchedGetAttr(id, 0); err == nil {
			attr.Runtime = uint64(100 * time.Microsecond)
			_ = unix.SchedSetAttr(id, attr, 0)
		}
	}
}

// notification is struct seccomp_notif.
type notification struct {
	id uint64
	_  [72]byte
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     [12]byte
	flags uint32
}

// heldCall is a system call that waits for its release.
type heldCall struct {
	listener      int32
	id            uint64
	received, due time.Time
}

type supervisor struct {
	polled []unix.PollFd // the parent's socket, the timer, and then the listeners
	held   []heldCall    // in the order of arrival; each thread of a child has at most one
	delay  time.Duration
	counts SyncCounts
}

// Indexes in supervisor.polled.
const (
	parentIndex = iota
	timerIndex
	firstListener
)

// supervise serves the parent on standard input, and returns io.EOF when that is closed. It makes raw system calls,
// because the runtime's monitor would otherwise wake many times for each sync.
func supervise() error {
	timer, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, 0) // unlike the timeout of ppoll, it has no slack
	if err != nil {
		return os.NewSyscallError("timerfd_create", err)
	}
	s := &supervisor{polled: []unix.PollFd{{Fd: int32(unix.Stdin), Events: unix.POLLIN}, {Fd: int32(timer), Events: unix.POLLIN}}}
	for {
		if err := s.wait(); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil {
			return err
		}
		s.receive()
		s.release()
		if s.polled[parentIndex].Revents != 0 {
			if err := s.answerParent(); err != nil {
				return err
			}
		}
	}
}

// wait blocks until a descriptor is ready or a call is due.
func (s *supervisor) wait() error {
	var next unix.ItimerSpec // the zero value disarms the timer
	if len(s.held) > 0 {
		next.Value = unix.NsecToTimespec(max(int64(time.Until(s.held[0].due)), 1))
	}
	if err := unix.TimerfdSettime(int(s.polled[timerIndex].Fd), 0, &next, nil); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&s.polled[0])), uintptr(len(s.polled)), 0, 0, 0, 0)
	if errno != 0 {
		return os.NewSyscallError("ppoll", errno)
	}
	return nil
}

// receive takes a call from each listener that has one, and closes the listeners whose processes have all exited.
func (s *supervisor) receive() {
	now := time.Now()
	for i := len(s.polled) - 1; i >= firstListener; i-- {
		switch p := s.polled[i]; {
		case p.Revents&unix.POLLIN != 0:
			var n notification
			if ioctl(p.Fd, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) {
				s.held = append(s.held, heldCall{p.Fd, n.id, now, now.Add(s.delay)})
			}
		case p.Revents&unix.POLLHUP != 0:
			s.held = slices.DeleteFunc(s.held, func(c heldCall) bool { return c.listener == p.Fd })
			s.polled = slices.Delete(s.polled, i, i+1)
			unix.Close(int(p.Fd))
		}
	}
}

// release lets the calls that are due continue.
func (s *supervisor) release() {
	s.held = slices.DeleteFunc(s.held, func(c heldCall) bool {
		now := time.Now()
		if now.Before(c.due) {
			return false
		}
		r := response{id: c.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		if ioctl(c.listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r)) && c.due.After(c.received) {
			s.counts.Calls++
			s.counts.Held += now.Sub(c.received)
		}
		return true
	})
}

// ioctl makes a request to a listener. It returns false if a signal has meanwhile interrupted or killed the child.
func ioctl(listener int32, request uintptr, arg unsafe.Pointer) bool {
	for {
		if _, _, errno := unix.RawSyscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(arg)); errno != unix.EINTR {
			return errno == 0
		}
	}
}

// answerParent is the other end of SlowDisk.request.
func (s *supervisor) answerParent() error {
	var delay [8]byte
	rights := make([]byte, unix.CmsgSpace(4))
	n, rightsLen, _, _, err := unix.Recvmsg(unix.Stdin, delay[:], rights, 0)
	if err != nil {
		return os.NewSyscallError("recvmsg", err)
	}
	if n == 0 {
		return io.EOF
	}
	s.delay = time.Duration(binary.NativeEndian.Uint64(delay[:]))
	if rightsLen > 0 {
		listener := int32(binary.NativeEndian.Uint32(rights[unix.CmsgLen(0):]))
		s.polled = append(s.polled, unix.PollFd{Fd: listener, Events: unix.POLLIN})
		// Since Linux 6.6, this makes the two sides wake each other without waking another core.
		_ = unix.IoctlSetInt(int(listener), unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP)
	}
	return binary.Write(os.Stdin, binary.NativeEndian, s.counts)
}
