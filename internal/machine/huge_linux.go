//go:build !portable

package machine

import "syscall"

// These madvise calls never change the memory's contents. If the kernel rejects them, the memory keeps normal pages.

func advise(at, size uintptr) {
	_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, at, size, syscall.MADV_HUGEPAGE)
}

// renew drops any normal pages that still back p, so that a huge page can replace them. p must be all zeros.
func renew(p []byte) {
	_ = syscall.Madvise(p, syscall.MADV_HUGEPAGE)
	_ = syscall.Madvise(p, syscall.MADV_DONTNEED)
}
