package fileutil

import (
	"errors"
	"syscall"
)

// This file classifies operating system errors. A transient error, such as a full disk, loses no data and can
// be waited out. Any other error may have lost data.
//
// It looks only at the errno. An fsync error is always fatal, whatever its errno, because the state of the
// file is then unknown. Callers must handle that case themselves.

// Shortage is the kind of a transient error.
type Shortage uint8

// The kinds of transient error.
const (
	NoShortage         Shortage = iota // no error, or an error that is not transient
	DiskFull                           // the disk is full
	QuotaExceeded                      // a disk quota is exceeded
	FilesExhausted                     // the process, or the machine, has too many files open
	ResourcesExhausted                 // the call was interrupted, or the system is short of memory
)

// ShortageOf returns the Shortage of err, or NoShortage if err is not transient.
func ShortageOf(err error) Shortage {
	var errno syscall.Errno
	if !errors.As(err, &errno) {
		return NoShortage
	}
	switch errno {
	case syscall.ENOSPC:
		return DiskFull
	case syscall.EDQUOT:
		return QuotaExceeded
	case syscall.EMFILE, syscall.ENFILE:
		return FilesExhausted
	case syscall.EINTR, syscall.EAGAIN, syscall.ENOMEM:
		return ResourcesExhausted
	}
	return NoShortage
}

func (c Shortage) String() string {
	switch c {
	case DiskFull:
		return "the disk is full"
	case QuotaExceeded:
		return "the disk quota is used up"
	case FilesExhausted:
		return "too many files are open"
	case ResourcesExhausted:
		return "the system is temporarily out of resources"
	}
	return "not a transient error"
}

// Remedy returns advice for an operator on how to fix the cause.
func (c Shortage) Remedy() string {
	switch c {
	case DiskFull:
		return "free space on this disk, or enlarge it"
	case QuotaExceeded:
		return "free space under this quota, or raise it"
	case FilesExhausted:
		return "raise the limit of open files (ulimit -n, LimitNOFILE= of systemd), or close connections"
	case ResourcesExhausted:
		return "find out what is using the machine's memory"
	}
	return ""
}
