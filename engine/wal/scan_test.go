package wal

import (
	"errors"
	"io"
	"syscall"
	"testing"
)

// TestWhichReadErrorIsCorruption checks that a log is called corrupt only if its file is at fault. An unattended node gives
// up a corrupt log.
func TestWhichReadErrorIsCorruption(t *testing.T) {
	for cause, corrupt := range map[error]bool{
		syscall.EIO: true, syscall.EBADMSG: true, io.ErrUnexpectedEOF: true,
		syscall.EACCES: false, syscall.ESTALE: false, syscall.ENOMEM: false,
	} {
		m, c := tornLog(t)
		failOp(m, "readat", segmentFile(1), cause)
		if _, _, err := openReplay(c); !errors.Is(err, cause) || errors.As(err, new(*CorruptError)) != corrupt {
			t.Errorf("%v: got %T: %v", cause, err, err)
		}
	}
}
