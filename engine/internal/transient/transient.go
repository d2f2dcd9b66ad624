// Package transient tells the errors of the operating system that pass from those after which something may be lost: a full
// disk is waited out, a broken one is not.
//
// It looks at the error's number alone. The same number from a sync is final, because nobody knows what a failed sync has
// left behind: that is for the caller to know.
package transient

import (
	"errors"
	"syscall"
)

// Cause is why an operation could not be done for now.
type Cause uint8

// The causes.
const (
	None      Cause = iota // it does not pass, or there is no error
	Disk                   // the disk is full
	Quota                  // a quota of the disk is used up
	Files                  // the process, or the machine, has too many files open
	Resources              // interrupted, or short of memory
)

// Of is the cause of an operation's error.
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
		return "the system has no resources for it at the moment"
	}
	return "no passing cause"
}

// Remedy is what an operator can do about it.
func (c Cause) Remedy() string {
	switch c {
	case Disk:
		return "free space on this disk, or enlarge it"
	case Quota:
		return "free space under this quota, or raise it"
	case Files:
		return "raise the limit of open files (ulimit -n, LimitNOFILE= of systemd), or close connections"
	case Resources:
		return "look for what uses up the machine's memory"
	}
	return ""
}
