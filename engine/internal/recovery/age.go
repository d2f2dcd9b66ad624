package recovery

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// The parts of a data directory must be of one age. A log that is newer than the snapshots shows that by its trim records.
// An older one looks valid, although it lacks votes. So a file among the snapshots says how long the log has been.

const logLengthFile = "log-length"

func logLengthText(lsn wire.LSN) string {
	text := fmt.Sprintf("%020d", uint64(lsn))
	return fmt.Sprintf("%s %08x\n", text, crc32.Checksum([]byte(text), wire.Castagnoli))
}

func (c *Settings) snapFS() snapshot.FS {
	if c.SnapshotFS == nil {
		return snapshot.OS()
	}
	return c.SnapshotFS
}

// NoteLogLength records that the log is durable up to lsn. The file is not synced, and errors are ignored, because an
// earlier value is true too, and a damaged one is not used.
func (c *Settings) NoteLogLength(lsn wire.LSN) {
	if f, err := c.snapFS().OpenPart(filepath.Join(c.SnapDir(), logLengthFile)); err == nil {
		_, _ = f.WriteAt([]byte(logLengthText(lsn)), 0)
		_ = f.Close()
	}
}

// notedLogLength returns the last value given to NoteLogLength, or 0.
func (c *Settings) notedLogLength() (lsn wire.LSN) {
	f, err := c.snapFS().Open(filepath.Join(c.SnapDir(), logLengthFile))
	if err != nil {
		return 0
	}
	defer f.Close()
	text := make([]byte, len(logLengthText(0)))
	_, _ = f.ReadAt(text, 0)
	if _, _ = fmt.Sscanf(string(text), "%d", &lsn); string(text) != logLengthText(lsn) {
		return 0
	}
	return lsn
}

// checkAge handles a log that is shorter than it has been, like one with a torn tail. The log must have been replayed.
func (l *Loader) checkAge() error {
	noted := l.notedLogLength()
	if noted <= l.log.Durable() {
		return nil
	}
	if l.log.Suspect() == "" && !l.Bootstrap && !l.AcceptTornTail {
		why := fmt.Sprintf("the log is an older copy than the rest of the directory: it has %d records, but has had %d",
			l.log.Durable(), noted)
		if !l.situation().CanRejoin() {
			return &wal.IdentityError{Dir: l.Dir, Reason: why + ": put the right wal directory back. If it is gone, replace " +
				"the node, or start once with AcceptTornTail (--accept-torn-tail) to give up the writes that it lacks"}
		}
		if err := l.log.MarkSuspect(why); err != nil {
			return err
		}
	}
	if err := l.snapFS().Remove(filepath.Join(l.SnapDir(), logLengthFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return l.snapFS().SyncDir(l.SnapDir())
}
