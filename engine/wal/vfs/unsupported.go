package vfs

import (
	"errors"
	"fmt"
	"syscall"
)

// UnsupportedError reports that the file system lacks a feature that the log requires.
type UnsupportedError struct {
	What string // the missing feature: "locks" or "fsync of directories"
	Err  error  // the system error, which names the file
}

func (e *UnsupportedError) Error() string {
	return fmt.Sprintf("this file system has no %s (%v): keep the data on a local one, such as ext4 or XFS",
		e.What, e.Err)
}

// Unwrap returns the system's error.
func (e *UnsupportedError) Unwrap() error { return e.Err }

// wrapUnsupported wraps err in an *UnsupportedError if its errno indicates an unsupported operation. Otherwise it
// returns err unchanged.
func wrapUnsupported(what string, err error) error {
	for _, e := range []error{syscall.EINVAL, syscall.ENOSYS, syscall.EOPNOTSUPP, syscall.ENOLCK} {
		if errors.Is(err, e) {
			return &UnsupportedError{What: what, Err: err}
		}
	}
	return err
}
