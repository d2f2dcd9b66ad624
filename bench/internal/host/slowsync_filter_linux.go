//go:build !portable

package host

import (
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A rule selects a system call. If flags is not 0, one of its bits must be set in the argument with the index arg.
type rule struct{ call, arg, flags uint32 }

// durableCalls leaves out sync_file_range, which promises no durability. O_SYNC includes the bit of O_DSYNC.
var durableCalls = []rule{
	{call: unix.SYS_FSYNC},
	{call: unix.SYS_FDATASYNC},
	{call: unix.SYS_SYNC},
	{call: unix.SYS_SYNCFS},
	{unix.SYS_MSYNC, 2, unix.MS_SYNC},
	{unix.SYS_PWRITEV2, 5, unix.RWF_SYNC | unix.RWF_DSYNC},
	{unix.SYS_OPENAT, 2, unix.O_DSYNC},
}

// architectures lists only little-endian ones, because the filter reads the first half of an argument.
var architectures = map[string]struct {
	id   uint32
	open []rule // the older call, which not every architecture has
}{
	"amd64":   {unix.AUDIT_ARCH_X86_64, []rule{{2, 1, unix.O_DSYNC}}},
	"386":     {unix.AUDIT_ARCH_I386, []rule{{5, 1, unix.O_DSYNC}}},
	"arm":     {unix.AUDIT_ARCH_ARM, []rule{{5, 1, unix.O_DSYNC}}},
	"arm64":   {id: unix.AUDIT_ARCH_AARCH64},
	"riscv64": {id: unix.AUDIT_ARCH_RISCV64},
}

// Offsets in struct seccomp_data.
const (
	callOffset = 0
	archOffset = 4
	argsOffset = 16
)

// compile returns a BPF program that reports the selected calls. It reads no argument of any other call, so the kernel
// can cache its verdict on those.
func compile(arch uint32, rules []rule) []unix.SockFilter {
	const ifEqual, ifSet = unix.BPF_JMP | unix.BPF_JEQ, unix.BPF_JMP | unix.BPF_JSET
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	allow := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}
	notify := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF}

	program := []unix.SockFilter{load(archOffset), {Code: ifEqual, K: arch, Jt: 1}, allow, load(callOffset)}
	for _, r := range rules {
		body := []unix.SockFilter{notify}
		if r.flags != 0 {
			body = []unix.SockFilter{load(argsOffset + 8*r.arg), {Code: ifSet, K: r.flags, Jf: 1}, notify, allow}
		}
		program = append(program, unix.SockFilter{Code: ifEqual, K: r.call, Jf: uint8(len(body))})
		program = append(program, body...)
	}
	return append(program, allow)
}

// installFilter filters the calling thread, and returns the descriptor on which its calls are reported.
func installFilter() (listener int, err error) {
	arch, ok := architectures[runtime.GOARCH]
	if !ok {
		return 0, fmt.Errorf("%w on %s", ErrSlowDiskRefused, runtime.GOARCH)
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("%w (no_new_privs: %w)", ErrSlowDiskRefused, err)
	}
	// Without WAIT_KILLABLE_RECV, each signal would restart the delay. Without SPEC_ALLOW, some kernels would slow the
	// whole process with mitigations against speculative execution.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	code := compile(arch.id, append(arch.open, durableCalls...))
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("%w (%w)", ErrSlowDiskRefused, errno)
	}
	return int(fd), nil
}
