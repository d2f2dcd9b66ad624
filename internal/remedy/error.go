package remedy

import "strings"

// An Error is an error whose text ends with its remedy.
type Error struct {
	Err    error
	Remedy Remedy
}

func (e *Error) Error() string {
	return e.Err.Error() + "\n  " + strings.Join(e.Remedy.Lines(), "\n  ")
}

func (e *Error) Unwrap() error { return e.Err }

// Wrap adds the remedy to err. It returns err itself if the remedy has no steps.
func (r Remedy) Wrap(err error) error {
	if len(r.Steps) == 0 {
		return err
	}
	return &Error{err, r}
}

// A Sentinel is an error value that knows its cause, so that packages that cannot import it can still classify it.
type Sentinel struct {
	Cause Cause
	text  string
}

func (s *Sentinel) Error() string { return s.text }

// NewSentinel is like errors.New, for an error with the given cause.
func NewSentinel(c Cause, text string) error { return &Sentinel{c, text} }
