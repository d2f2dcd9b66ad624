package fileutil

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"
	"testing"
)

// TestInaccessible checks that a file counts as lost only if it is missing, fails its checksum, or the disk reports damage.
// A node would otherwise give up intact data. One inaccessible file among damaged ones may be the one that it needs.
func TestInaccessible(t *testing.T) {
	checksum := errors.New("wrong checksum")
	for want, causes := range map[bool][]error{
		true: {fs.ErrPermission, syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.ESTALE, syscall.ENOTCONN,
			syscall.ETIMEDOUT, syscall.EMFILE, syscall.ENOMEM},
		false: {nil, checksum, io.ErrUnexpectedEOF, fs.ErrNotExist, syscall.ENOENT, syscall.EIO, syscall.EBADMSG,
			syscall.EILSEQ, syscall.ENODATA, errUnclean},
	} {
		for _, cause := range causes {
			for how, err := range map[string]error{
				"alone":         cause,
				"wrapped":       fmt.Errorf("group 1: %w", fmt.Errorf("open: %w", cause)),
				"after damage":  errors.Join(syscall.EIO, cause),
				"before damage": errors.Join(cause, checksum),
			} {
				if got := Inaccessible(err); got != want {
					t.Errorf("%v, %s: got %v", cause, how, got)
				}
			}
		}
	}
}
