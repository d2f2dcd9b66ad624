package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// The parts of a data directory must be of one age. A log that is newer than the snapshots shows that by its trim records.
// An older one looks valid, although it lacks votes. So a file among the snapshots says how long the log has been.

const logLengthFile = "log-length"

func logLengthText(lsn wire.LSN) string {
	text := fmt.Sprintf("%020d", uint64(lsn))
	return fmt.Sprintf("%s %08x\n", text, crc32.Checksum([]byte(text), wire.Castagnoli))
}

func (c *Settings) snapFS() snapshot.FS { return cmp.Or(c.SnapshotFS, snapshot.OS()) }

// NoteLogLength records that the log is durable up to lsn. The file is not synced, and errors are ignored, because an
// earlier value is true too, and a damaged one is not used.
func (c *Settings) NoteLogLength(lsn wire.LSN) {
	if f, err := c.snapFS().OpenPart(filepath.Join(c.SnapDir(), logLengthFile)); err == nil {
		_, _ = f.WriteAt([]byte(logLengthText(lsn)), 0)
		_ = f.Close()
	}
}

// readLogLength returns the last value given to NoteLogLength, or 0 if the file is damaged.
func (c *Settings) readLogLength() (lsn wire.LSN, err error) {
	f, err := c.snapFS().Open(filepath.Join(c.SnapDir(), logLengthFile))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	text := make([]byte, len(logLengthText(0)))
	_, err = f.ReadAt(text, 0)
	if _, _ = fmt.Sscanf(string(text), "%d", &lsn); string(text) != logLengthText(lsn) {
		return 0, err
	}
	return lsn, nil
}

// loadLogLength sets notedLength. A file that is only inaccessible stops the start, because it may show that votes are lost.
func (l *Loader) loadLogLength() (err error) {
	if l.notedLength, err = l.readLogLength(); fileutil.Inaccessible(err) {
		return fmt.Errorf("engine: cannot check that the log is complete: %w", err)
	}
	return nil
}

// checkAge handles a log that is shorter than it has been, like one with a torn tail. The log must have been replayed.
func (l *Loader) checkAge() error {
	noted, path := l.notedLength, filepath.Join(l.SnapDir(), logLengthFile)
	// Releases up to v0.3.0 note nothing, and refuse a higher level. No start stores one before this check.
	if noted != l.log.Durable() && l.Descriptor.Stored.Level == 0 {
		for _, g := range l.groups {
			g.state.OlderBuild()
		}
	}
	if noted <= l.log.Durable() {
		return nil
	}
	if (l.log.Suspect() == "" || l.log.Unfinished()) && !l.Bootstrap && !(l.AcceptTornTail && l.log.Verdict().Torn) {
		why := fmt.Sprintf("the log is an older copy than the rest of the directory: it ends at record %d, but had "+
			"reached record %d", l.log.Durable(), noted)
		if s := l.situation(); !s.CanRejoin() || l.AcceptTornTail { // AcceptTornTail would end the recovery
			c := remedy.Case{Cause: remedy.OlderLog, Situation: remedy.Situation(s), Path: path}
			return remedy.For(c).Wrap(&wal.IdentityError{Dir: l.Dir, Reason: why})
		}
		if err := l.log.MarkSuspect(why); err != nil {
			return err
		}
	}
	if err := l.snapFS().Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return l.snapFS().SyncDir(l.SnapDir())
}
