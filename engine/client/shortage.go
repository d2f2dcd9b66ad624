package client

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// The values of Welcome.Short.
const (
	shortOfSpace = "room"
	shortOfFiles = "files"
)

// shortages records the nodes that reported, during the current leader search, that a resource shortage keeps them from
// voting.
type shortages struct {
	by      map[wire.NodeID]string
	members int
}

// note records or clears the shortage that a node reports in its Welcome.
func (s *shortages) note(w *Welcome) {
	if s.by == nil {
		s.by = make(map[wire.NodeID]string)
	}
	s.members = len(w.Members)
	switch {
	case w.Short == "":
		delete(s.by, w.Node)
	case len(s.by) < wire.NodesMax:
		s.by[w.Node] = w.Short
	}
}

// cause returns ErrDiskFull or ErrTooManyFiles if the known shortages leave no majority that can vote. Otherwise it
// returns nil.
func (s *shortages) cause() error {
	if len(s.by) == 0 || 2*(s.members-len(s.by)) > s.members {
		return nil
	}
	for _, short := range s.by {
		if short != shortOfFiles {
			return ErrDiskFull
		}
	}
	return ErrTooManyFiles
}

// refusal returns the error for a refused request, including the resource shortage if the reply names one.
func refusal(r *wire.Reply) error {
	if r.Status == wire.StatusDiskFull && r.Index == wire.MissingFiles {
		return ErrTooManyFiles
	}
	if r.Status == wire.StatusBusy && len(r.Results) > 0 {
		return logFullError(r.Results)
	}
	return statusError(r.Status)
}

// lateSent returns the timeout error for a command that may have been executed. If there is a resource shortage, the
// error's text mentions it. The error does not wrap the shortage, because a match with ErrDiskFull would imply that the
// command was not executed.
func lateSent(shortage error) error {
	switch shortage {
	case nil:
		return errLateSent
	case ErrTooManyFiles:
		return errLateSentFiles
	case ErrDiskFull:
		return errLateSentFull
	}
	return fmt.Errorf("%w: %v", errLateSent, shortage)
}

// late returns the timeout error for a request that was not executed because of a resource shortage. If there is no
// shortage, it returns its second argument.
func late(shortage, otherwise error) error {
	switch shortage {
	case nil:
		return otherwise
	case ErrTooManyFiles:
		return errLateFiles
	case ErrDiskFull:
		return errLateFull
	}
	return fmt.Errorf("%w: %w", errLateRefused, shortage) // ErrLogFull, with the node's explanation
}
