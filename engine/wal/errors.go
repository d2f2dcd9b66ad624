package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/wire/plant"
)

var (
	// ErrInUse: another process (or another Log of this one) has the directory open. The text names the
	// directory and the process.
	ErrInUse = errors.New("directory is in use")

	// ErrNotBootstrapped: there is no log here, and Bootstrap was not asked for.
	ErrNotBootstrapped = errors.New("no log here")

	// ErrHistory: Bootstrap was asked for where a log that was written to, or part of one, already is.
	ErrHistory = errors.New("a log is already here")

	// ErrClosed: the log was closed.
	ErrClosed = errors.New("wal: closed")
)

// FullError says that the log could not be written for a reason that passes: the disk is full, a quota is used up, the process
// has too many files open, a call was interrupted. It is the one error of writing after which a log goes on: what was asked for
// was not done, apart from the first Written records of an Append, nothing else has changed, and nothing is lost that
// was there. Once the cause has passed the rest may be asked for again. Syncs never give it: what a failed sync left
// behind cannot be known, whatever it says.
type FullError struct {
	Written int   // records of an Append that are in the log
	Err     error // errors.Is finds the system's error: syscall.ENOSPC, EDQUOT, EMFILE and the like
}

func (e *FullError) Error() string {
	if transient.Of(e.Err) == transient.Disk {
		return fmt.Sprintf("disk full: %v", e.Err)
	}
	return fmt.Sprintf("not written yet: %v", e.Err)
}

func (e *FullError) Unwrap() error { return e.Err }

// syncError marks the error of a sync, which is final whatever its number is: the same number from another call may pass.
type syncError struct{ err error }

func (e *syncError) Error() string { return e.err.Error() }

func (e *syncError) Unwrap() error { return e.err }

// final marks err as that of a sync.
func final(err error) error {
	if err == nil {
		return nil
	}
	return &syncError{err}
}

// mayPass reports whether an operation that ended with err has changed nothing, and may be repeated once the cause has passed.
func mayPass(err error) bool {
	if plant.Is(plant.DescriptorsEndLog) && transient.Of(err) == transient.Files {
		return false
	}
	return transient.Of(err) != transient.None && !errors.As(err, new(*syncError))
}

// syncDir makes the names in dir durable. For that the directory is opened: if that fails nothing was synced, and nothing lost.
func syncDir(fsys FS, dir string) error {
	err := fsys.SyncDir(dir)
	var path *fs.PathError
	if transient.Of(err) == transient.Files || errors.As(err, &path) && path.Op == "open" {
		return err
	}
	return final(err)
}

// IdentityError says that a directory is another node's or another cluster's, or that it no longer says whose it is.
type IdentityError struct {
	Dir    string
	Reason string
}

// Lost reports whether the directory no longer says whose it is: nobody has to look for another mistake.
func (e *IdentityError) Lost() bool { return e.Reason == identityLost }

const identityLost = "the segments are here but not the identity file: part of the directory is lost"

func (e *IdentityError) Error() string {
	return fmt.Sprintf("wal: %s: %s", e.Dir, e.Reason)
}

// wayOut is what an operator can do about a log that is refused, whatever cluster it is in; for more see engine.Situation. The one thing not to do
// is to delete the bad part: the node would then vote without the votes it forgot.
const wayOut = "nothing was changed; bring back the undamaged file, or mend it with the records of the others: 'paxbench wal repair'"

// TornError says that the last thing in the log is not whole and that Config.RefuseTorn is set. Nothing was changed on the
// disk.
type TornError struct{ Verdict Verdict }

func (e *TornError) Error() string {
	return fmt.Sprintf("wal: %s ends at offset %d with %d bytes that are not a whole group: %s. After a power loss this is most likely a write"+
		" that nobody was told of; after damage to the disk it may have held acknowledged records. Nothing was changed",
		e.Verdict.File, e.Verdict.Offset, e.Verdict.Bytes, e.Verdict.Reason)
}

// CorruptError says that the log is damaged where a crash cannot have damaged it: records that were acknowledged may
// be lost, and the node must not vote. Nothing was changed on the disk.
type CorruptError struct {
	File   string
	Offset int64 // in bytes
	Reason string
	Err    error // the cause, if there is one
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("wal: %s is corrupt at offset %d: %s (%s)", e.File, e.Offset, e.Reason, wayOut)
}

func (e *CorruptError) Unwrap() error { return e.Err }

// VersionError says that a file was written by another version of this package, which is refused and never guessed at. Nothing is wrong with
// the file, and nothing was changed.
type VersionError struct {
	File      string
	Got, Want uint32
	Reason    string // what is of another version, if that is not the file's format
}

func (e *VersionError) Error() string {
	reason := cmp.Or(e.Reason, fmt.Sprintf("format version %d, this build reads version %d", e.Got, e.Want))
	return fmt.Sprintf("wal: %s is of another version: %s. Nothing is wrong with it: run the build that wrote it", e.File, reason)
}

// isVersion reports whether err says that something is of another version.
func isVersion(err error) bool {
	var version *VersionError
	return errors.As(err, &version)
}
