package fileutil

import (
	"io/fs"
	"slices"
	"syscall"
)

// errUnclean is Linux's EUCLEAN, with which a file system reports damage to its own structures.
const errUnclean = syscall.Errno(117)

// lossErrnos say that a file is gone or damaged.
var lossErrnos = []syscall.Errno{syscall.ENOENT, syscall.EIO, syscall.EBADMSG, syscall.EILSEQ, syscall.ENODATA, errUnclean}

// Inaccessible reports whether err, or any error that it wraps, has kept a file from being read without saying anything
// about its content. Examples are a denied permission and a stale mount. The file may be intact.
func Inaccessible(err error) bool {
	switch e := err.(type) {
	case syscall.Errno:
		return !slices.Contains(lossErrnos, e)
	case interface{ Unwrap() error }:
		return Inaccessible(e.Unwrap())
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), Inaccessible)
	}
	return err == fs.ErrPermission
}
