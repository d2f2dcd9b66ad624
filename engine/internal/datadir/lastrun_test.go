package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/remedy"
)

// A node that has rebooted with an unsynced log must ask its peers, even if it crashes before it has heard from them.
func TestRebootOutlivesCrash(t *testing.T) {
	d := newTestDir(t, 3)
	d.FS = nil
	d.bootstrap()
	if err := (identity.Stored{Level: identity.Level}).Write(d.DirFS(), d.Dir); err != nil {
		t.Fatal(err)
	}
	sample, err := os.ReadFile("testdata/last-run-1")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(d.Dir, lastRunFile), sample, 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if recovering, err := start(d.Settings, Loader{}); !recovering || err != nil {
			t.Fatalf("recovering: %v, error: %v", recovering, err)
		}
	}
}

// TestLastRun checks what a start in the boot "now" concludes from the file last-run, and what it leaves there. A missed
// reboot loses votes, and so does a clean stop that stays on record while the node runs.
func TestLastRun(t *testing.T) {
	const none, stopped, now, earlier = "no file", "stopped 1\n", "unsynced now\n", "unsynced earlier\n"
	for name, c := range map[string]struct {
		before string
		l      Loader
		want   remedy.Verdict
		after  string
	}{
		"crash":                 {before: none, after: none},
		"clean stop":            {before: stopped, after: none},
		"crash, now relaxed":    {before: none, l: relaxedFsync, after: now},
		"clean stop, relaxed":   {before: stopped, l: relaxedFsync, after: now},
		"same boot, relaxed":    {before: now, l: relaxedFsync, after: now},
		"same boot, now synced": {before: now, after: none},
		"reboot, relaxed":       {before: earlier, l: relaxedFsync, want: remedy.Rebooted, after: earlier},
		"reboot, now synced":    {before: earlier, want: remedy.Rebooted, after: earlier},
		"unknown boot":          {before: "", want: remedy.Rebooted, after: ""},
		"damaged file":          {before: "unsynce$ earlier\n", want: remedy.Rebooted, after: "unsynce$ earlier\n"},
		"reboot, vouched":       {before: earlier, l: Loader{AcceptTornTail: true}, want: remedy.Rebooted, after: earlier},
		"reboot, new log":       {before: earlier, l: Loader{Bootstrap: true}, after: none},
	} {
		t.Run(name, func(t *testing.T) {
			d := newTestDir(t, 3)
			if !c.l.Bootstrap {
				d.bootstrap()
			}
			if c.before != none {
				d.mem.WriteFile(d.lastRunPath(), []byte(c.before))
			}
			d.boot("now")
			d.expect(c.l, c.want)
			after, err := vfs.ReadSmall(d.mem, d.lastRunPath(), 4096)
			if errors.Is(err, fs.ErrNotExist) {
				after = []byte(none)
			}
			if string(after) != c.after {
				t.Errorf("the file holds %q, want %q", after, c.after)
			}
		})
	}
}

func (d *testDir) lastRunPath() string { return filepath.Join(d.Dir, lastRunFile) }

// TestUnreadableLastRun checks that only damage to the file counts as a reboot. A reboot excuses missing votes, so a node
// must not assume one because it cannot open the file.
func TestUnreadableLastRun(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.boot("now")
	d.NoteCleanStop(1)
	for _, errno := range []error{syscall.EMFILE, syscall.EACCES, syscall.ESTALE} {
		d.fail("openread", d.lastRunPath(), errno)
		if err := d.start(Loader{}).err; !errors.Is(err, errno) {
			t.Errorf("%v: the start returns %v", errno, err)
		}
	}
	d.fail("openread", d.lastRunPath(), syscall.EIO)
	d.expect(Loader{}, remedy.Rebooted)
}

// TestLastRunOnAFullDisk checks that a clean stop does not stay on record if there is no room for the boot ID. The next
// reboot would go unnoticed.
func TestLastRunOnAFullDisk(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.boot("first")
	d.mem.WriteFile(d.lastRunPath(), []byte(stoppedText(1)))
	d.fail("create", d.lastRunPath()+".tmp", syscall.ENOSPC)
	d.expect(relaxedFsync, remedy.Intact)
	d.boot("second")
	d.expect(relaxedFsync, remedy.Rebooted)
}

// TestCustomFSRecordsNoRuns checks that the machine's boot ID is not applied to a file system that does not depend on it.
func TestCustomFSRecordsNoRuns(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.NoteCleanStop(d.expect(relaxedFsync, remedy.Intact).length)
	if has, err := d.HasMarker(lastRunFile); has || err != nil {
		t.Errorf("the file exists: %v, %v", has, err)
	}
}
