package offline

import (
	"fmt"
	"io/fs"
	"net"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// A file that cannot be opened must not get the remedy for lost data, whichever error wraps the failure. No error may get
// its remedy twice.
func TestRemedy(t *testing.T) {
	open := func(errno syscall.Errno) error { return &fs.PathError{Op: "open", Path: "file", Err: errno} }
	examine := func() api.Situation {
		return api.Situation{Node: 1, Members: []wire.NodeID{1, 2}, Whole: true}
	}
	for _, x := range []struct {
		err     error
		cause   remedy.Cause
		rejoins bool
	}{
		{nil, remedy.Unknown, false},
		{&api.MissingError{}, remedy.SnapshotGone, true},
		{&api.MissingError{Err: open(syscall.EACCES)}, remedy.NoAccess, false},
		{&api.MissingError{Err: open(syscall.EMFILE)}, remedy.Unknown, false},
		{&api.MissingError{Store: "state"}, remedy.StoreDamaged, false},
		{&api.MissingError{Store: "state", Err: remedy.NewSentinel(remedy.UnusableLog, "")}, remedy.UnusableLog, true},
		{&wal.CorruptError{}, remedy.CorruptLog, true},
		{&wal.CorruptError{Err: open(syscall.EPERM)}, remedy.NoAccess, false},
		{fmt.Errorf("%w: %w", api.ErrStoreFailed, open(syscall.EROFS)), remedy.NoAccess, false},
		{&net.OpError{Op: "listen", Err: syscall.EACCES}, remedy.Unknown, false},
		{wal.ErrHistory, remedy.LogGone, true},
	} {
		flags := remedy.Flags{Unattended: true}
		err := Explain(x.err, flags, examine)
		if r := Remedy(err, flags, examine); r.Case.Cause != x.cause || r.Has(remedy.Rejoin) != x.rejoins {
			t.Errorf("%v: got cause %d, want %d", err, r.Case.Cause, x.cause)
		}
		if again := Explain(err, flags, examine); again != err {
			t.Errorf("explained twice: %v", again)
		}
	}
}
