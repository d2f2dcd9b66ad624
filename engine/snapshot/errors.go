package snapshot

import "errors"

// These errors are the reasons for refusing a snapshot file. They are returned wrapped in an *Error that names the
// file.
var (
	// errCut means that the file is truncated, or that its size differs from the size recorded in it.
	errCut = errors.New("truncated")

	// errDamaged means that a checksum does not match.
	errDamaged = errors.New("damaged")

	// ErrVersion means that the file was written by a build that uses another file format.
	ErrVersion = errors.New("unsupported format version")

	// errForeign means that the snapshot belongs to another cluster or group.
	errForeign = errors.New("belongs to another cluster or group")

	// errStale means that the file is intact but holds a different snapshot than its name indicates.
	errStale = errors.New("content does not match the file name")
)

// ErrNone means that the directory holds no snapshot file of the group, valid or invalid.
var ErrNone = errors.New("snapshot: no snapshot found")

// Error describes why a snapshot file was refused. It wraps errCut, errDamaged, ErrVersion, errForeign, errStale or a
// file system error. Nothing was changed on disk.
type Error struct {
	File   string // the file's path
	Detail string // a human-readable description of the problem
	Err    error
}

func (e *Error) Error() string {
	s := "snapshot: " + e.File + ": " + e.Err.Error()
	if e.Detail != "" {
		s += ": " + e.Detail
	}
	return s
}

// Unwrap returns the reason.
func (e *Error) Unwrap() error { return e.Err }

// AllRefusedError reports that the group has snapshot files but none of them is valid. The node must not start without
// a snapshot in this case, because it would lose the slots that were trimmed from the log.
type AllRefusedError struct {
	Refused []error // one *Error for each file, newest first
}

func (e *AllRefusedError) Error() string {
	return "snapshot: no valid snapshot: " + errors.Join(e.Refused...).Error()
}

// Unwrap returns the reasons.
func (e *AllRefusedError) Unwrap() []error { return e.Refused }
