package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// A log looks the same whether or not it holds everything that its node has acknowledged. lastRunFile tells the two apart:
//
//	stopped LSN      the node has stopped cleanly, so a copy of the directory is complete
//	unsynced BOOT    the node runs with relaxed fsync in this boot of the machine, so a reboot loses votes
//	empty            the same in an unknown boot, because the disk was full; a damaged file counts too
//	no file          the node syncs every vote, and is running or has crashed
const lastRunFile = "last-run"

const (
	stoppedPrefix  = "stopped "
	unsyncedPrefix = "unsynced "
)

func stoppedText(lsn wire.LSN) string { return fmt.Sprintf("%s%d\n", stoppedPrefix, lsn) }

// A Machine is a simulated Settings.FS that names its current boot. Other custom file systems get no lastRunFile, because
// nothing says when they lose unsynced data.
type Machine interface{ BootID() string }

func (c *Settings) recordsRuns() bool {
	_, simulated := c.FS.(Machine)
	return c.FS == nil || simulated
}

// unsyncedText names the machine's current boot. On a system without boot IDs, every crash counts as a reboot.
func (c *Settings) unsyncedText() (text string, known bool) {
	if m, ok := c.FS.(Machine); ok {
		return unsyncedPrefix + m.BootID(), true
	}
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return unsyncedPrefix + string(id), err == nil
}

// NoteCleanStop records that the node has lost no vote since its last clean stop or recovery, and has closed its log at lsn.
// It ignores errors, which only make the next start more careful.
func (c *Settings) NoteCleanStop(lsn wire.LSN) {
	if c.recordsRuns() {
		_ = vfs.ReplaceSmall(c.DirFS(), filepath.Join(c.Dir, lastRunFile), []byte(stoppedText(lsn)))
	}
}

// checkLastRun finds out how the last run has ended, and records this one. The log must have been replayed.
func (l *Loader) checkLastRun() error {
	if !l.recordsRuns() {
		return nil
	}
	path := filepath.Join(l.Dir, lastRunFile)
	data, err := vfs.ReadSmall(l.DirFS(), path, 4096)
	if fileutil.Inaccessible(err) { // the file may say that votes are lost
		return err
	}
	missing := errors.Is(err, fs.ErrNotExist)
	last := string(data)
	now, known := l.unsyncedText()
	l.StoppedCleanly = last == stoppedText(l.log.Durable())
	l.Evidence |= remedy.SawMove.If(l.Copied && l.StoppedCleanly)
	unsynced := !missing && !strings.HasPrefix(last, stoppedPrefix)
	// AcceptTornTail covers a reboot only if it also ends a recovery from damage. A node that ignores a reboot takes its
	// missing votes for a rollback, from which a majority cannot recover.
	waived := l.AcceptTornTail && l.damaged()
	asks := !l.Bootstrap && !waived
	rebooted := last != now || !known
	if asks && unsynced && rebooted {
		l.Evidence |= remedy.SawReboot
		return nil // the file stays until a clean stop, so that a crash cannot cut the recovery short
	}
	relaxed := l.Tuning.Policy.Mode != wal.Always
	if !missing && (!relaxed || !unsynced) {
		if err := l.DirFS().Remove(path); err != nil {
			return err
		}
	}
	if relaxed && last != now {
		if err := l.WriteMarker(lastRunFile, now); err != nil {
			return fmt.Errorf("engine: with relaxed fsync, a node needs this file to notice a reboot: %w: free some space, "+
				"or sync every write (--fsync always)", err)
		}
	}
	return nil
}
