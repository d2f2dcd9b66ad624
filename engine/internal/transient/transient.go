// Package transient classifies operating system errors. A transient error, such as a full disk, loses no data and can
// be waited out. Any other error may have lost data.
//
// The package looks only at the errno. An fsync error is always fatal, whatever its errno, because the state of the
// file is then unknown. Callers must handle that case themselves.
package transient

import (
	"errors"
	"syscall"
)

// Cause is the kind of a transient error.
type Cause uint8

// The kinds of transient error.
const (
	None      Cause = iota // no error, or an error that is not transient
	Disk                   // the disk is full
	Quota                  // a disk quota is exceeded
	Files                  // the process, or the machine, has too many files open
	Resources              // the call was interrupted, or the system is short of memory
)

// Of returns the Cause of err, or None if err is not transient.
func Of(err error) Cause {
	var errno syscall.Errno
	if !errors.As(err, &errno) {
		return None
	}
	switch errno {
	case syscall.ENOSPC:
		return Disk
	case syscall.EDQUOT:
		return Quota
	case syscall.EMFILE, syscall.ENFILE:
		return Files
	case syscall.EINTR, syscall.EAGAIN, syscall.ENOMEM:
		return Resources
	}
	return None
}

func (c Cause) String() string {
	switch c {
	case Disk:
		return "the disk is full"
	case Quota:
		return "the disk quota is used up"
	case Files:
		return "too many files are open"
	case Resources:
		return "the system is temporarily out of resources"
	}
	return "not a transient error"
}

// Remedy returns advice for an operator on how to fix the cause.
func (c Cause) Remedy() string {
	switch c {
	case Disk:
		return "free space on this disk, or enlarge it"
	case Quota:
		return "free space under this quota, or raise it"
	case Files:
		return "raise the limit of open files (ulimit -n, LimitNOFILE= of systemd), or close connections"
	case Resources:
		return "find out what is using the machine's memory"
	}
	return ""
}
