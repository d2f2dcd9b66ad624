package datadir

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

func (d *testDir) logLengthPath() string { return filepath.Join(d.SnapDir(), logLengthFile) }

// TestLogIsOlderOnlyIfShorter checks that a single missing record makes a node recover, and that nothing else does.
func TestLogIsOlderOnlyIfShorter(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	length := d.expect(Loader{}, remedy.Intact).length
	d.NoteLogLength(length)
	d.expect(Loader{}, remedy.Intact)
	d.must(os.WriteFile(d.logLengthPath(), []byte("1"+logLengthText(length)[1:]), 0o600))
	d.expect(Loader{}, remedy.Intact)
	d.NoteLogLength(length + 1)
	d.expect(Loader{}, remedy.Damaged)
}

// TestInaccessibleLogLength checks that a node does not vote from an older log because it cannot read the evidence.
func TestInaccessibleLogLength(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.NoteLogLength(1000)
	for _, errno := range []error{syscall.EACCES, syscall.EMFILE, syscall.ESTALE} {
		d.failOpen(d.logLengthPath(), errno)
		if err := d.start(Loader{}).err; !errors.Is(err, errno) || IsLoss(err) {
			t.Errorf("%v: the start returns %v", errno, err)
		}
	}
	d.SnapshotFS = nil
	d.expect(Loader{}, remedy.Damaged)

	d.must(os.Mkdir(d.logLengthPath(), 0o700)) // it can be opened, but neither read nor written
	d.NoteLogLength(1000)
	if err := d.start(Loader{}).err; !errors.Is(err, syscall.EISDIR) {
		t.Errorf("a failed read: the start returns %v", err)
	}
}

// TestVouchingForAShortLog checks that an operator can vouch for a log that known damage has shortened.
func TestVouchingForAShortLog(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.mark("a sector is gone")
	d.NoteLogLength(1000)
	d.expect(Loader{AcceptTornTail: true}, remedy.Vouched)
}

// TestVotesOfAnOlderBuild checks that a node offers its peers the votes below a snapshot only if no older build can have
// written the last records. Such a build's votes may not be the chosen values.
func TestVotesOfAnOlderBuild(t *testing.T) {
	for name, c := range map[string]struct {
		level   int
		noted   bool
		trimmed wire.Slot
	}{
		"any build may have run":   {trimmed: 1},
		"this build ran last":      {noted: true},
		"older builds are refused": {level: 1},
	} {
		inEachGroup(t, name, func(t *testing.T, d *testDir, g wire.GroupID) {
			d.setLevel(c.level)
			d.append(recordOf(wire.KindAccept, g, 1, 1, 0, emptyBatch()), wire.PromiseRecord(7, g, 1, wire.NewBallot(1, 1), 1, nil))
			_, _, err := snapshot.Write(nil, d.SnapDir(), snapshot.Meta{Cluster: 7, Group: g, Slot: 1, Checksum: 9},
				func(io.Writer) error { return nil })
			d.must(err)
			if c.noted {
				d.NoteLogLength(d.start(Loader{}).length)
			}
			if got := d.expect(Loader{}, remedy.Intact).replicas[g-1].Trimmed; got != c.trimmed {
				t.Errorf("the log is trimmed up to slot %d, want %d", got, c.trimmed)
			}
		})
	}
}
