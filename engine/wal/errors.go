package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/plant"
)

var (
	// ErrInUse means that another process, or another Log in this process, has the directory open. The returned error
	// names the directory and, if known, the process.
	ErrInUse = errors.New("directory is in use")

	// ErrNotBootstrapped means that the directory holds no log and Config.Bootstrap is not set.
	ErrNotBootstrapped = errors.New("no log found")

	// ErrHistory means that Config.Bootstrap is set, but the directory already holds a used log or part of one.
	ErrHistory = errors.New("the directory already contains a log")

	// ErrClosed is returned by calls on a closed log.
	ErrClosed = errors.New("wal: closed")
)

// FullError reports a transient write failure: the disk is full, a quota is exhausted, the process has too many open
// files, or a system call was interrupted. It is the only write error that leaves the log usable, and no existing data
// is lost. A failed Append may have written some of its records, and the Written field says how many. Any other failed
// operation had no effect. The caller may retry the remaining work once the cause is gone.
//
// A failed sync never returns a FullError, whatever its errno, because the state of the file is unknown afterwards.
type FullError struct {
	Written int   // the number of records that Append wrote before it failed
	Err     error // wraps the system error, such as syscall.ENOSPC, EDQUOT or EMFILE
}

func (e *FullError) Error() string {
	if fileutil.ShortageOf(e.Err) == fileutil.DiskFull {
		return fmt.Sprintf("disk full: %v", e.Err)
	}
	return fmt.Sprintf("write failed temporarily: %v", e.Err)
}

func (e *FullError) Unwrap() error { return e.Err }

// syncError wraps an error returned by a sync. Such an error is always fatal, even if its errno would be transient for
// another system call.
type syncError struct{ err error }

func (e *syncError) Error() string { return e.err.Error() }

func (e *syncError) Unwrap() error { return e.err }

// asSyncError wraps a non-nil err in a syncError, so that it is never treated as transient.
func asSyncError(err error) error {
	if err == nil {
		return nil
	}
	return &syncError{err}
}

// isTransient reports whether the operation that failed with err lost no data and may be retried later.
func isTransient(err error) bool {
	if plant.Is(plant.DescriptorsEndLog) && fileutil.ShortageOf(err) == fileutil.FilesExhausted {
		return false
	}
	return fileutil.ShortageOf(err) != fileutil.NoShortage && !errors.As(err, new(*syncError))
}

// isFull reports whether err is transient and means that the disk or a quota is full.
func isFull(err error) bool { return vfs.IsFull(err) && isTransient(err) }

// syncDir syncs the directory dir. A failure to open the directory may be transient, because no sync was attempted and
// nothing was lost. Any other failure is fatal.
func syncDir(fsys FS, dir string) error {
	err := fsys.SyncDir(dir)
	var path *fs.PathError
	if fileutil.ShortageOf(err) == fileutil.FilesExhausted || errors.As(err, &path) && path.Op == "open" {
		return err
	}
	return asSyncError(err)
}

// IdentityError reports that a directory belongs to another node or cluster, or that its identity file is missing.
type IdentityError struct {
	Dir    string
	Reason string
}

// Lost reports whether the error is about a missing identity file, as opposed to a mismatch with the configuration.
func (e *IdentityError) Lost() bool { return e.Reason == identityLost }

const identityLost = "the directory has log segments but no identity file, so part of it has been lost"

func (e *IdentityError) Error() string {
	return fmt.Sprintf("wal: %s: %s", e.Dir, e.Reason)
}

// corruptRemedy tells the operator what to do about a corrupt log. This advice holds for any cluster; engine.Situation
// gives more specific advice. Deleting the damaged part is never a remedy, because the node would then vote without
// knowing its earlier votes.
const corruptRemedy = "nothing was changed; restore an undamaged copy of the file, " +
	"or repair it from the other nodes' logs with 'paxbench wal repair'"

// TornError reports that the log ends with an incomplete write, and that the configuration forbids truncating it (see
// Config.RefuseTorn). Nothing was changed on disk.
type TornError struct{ Verdict Verdict }

func (e *TornError) Error() string {
	return fmt.Sprintf("wal: %s ends at offset %d with a torn tail of %d bytes: %s. "+
		"After a power loss, this is most likely a write that was never acknowledged. "+
		"After disk damage, it may have held acknowledged records. Nothing was changed",
		e.Verdict.File, e.Verdict.Offset, e.Verdict.Bytes, e.Verdict.Reason)
}

// CorruptError reports damage that a crash cannot explain. Acknowledged records may be lost, so the node must not vote.
// Nothing was changed on disk.
type CorruptError struct {
	File   string
	Offset int64 // in bytes
	Reason string
	Err    error // the underlying error, if any
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("wal: %s is corrupt at offset %d: %s (%s)", e.File, e.Offset, e.Reason, corruptRemedy)
}

func (e *CorruptError) Unwrap() error { return e.Err }

// VersionError reports that a file has a format version that this build does not support. The file is not damaged, and
// nothing was changed on disk.
type VersionError struct {
	File      string
	Got, Want uint32
	Reason    string // set if a single record, rather than the whole file, has an unsupported format
}

func (e *VersionError) Error() string {
	reason := cmp.Or(e.Reason, fmt.Sprintf("format version %d, this build reads version %d", e.Got, e.Want))
	return fmt.Sprintf("wal: %s is of another version: %s. The file is not damaged: run the build that wrote it",
		e.File, reason)
}

// isVersion reports whether err is or wraps a *VersionError.
func isVersion(err error) bool { return errors.As(err, new(*VersionError)) }
