//go:build !linux

package diskkv

func mappedBytes() int64 { return 0 }

func unmapPages(uintptr, int64) error { return nil }

func prefetchPages(_, _ uintptr) {}
