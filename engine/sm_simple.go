package engine

import (
	"bytes"
	"errors"
	"io"

	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/wire"
)

// Simple builds a StateMachine from plain functions. Only Do or DoVersioned is required. The engine calls one function at a time, so
// they need no locks. The rules of StateMachine apply; in particular, Do must be deterministic.
//
// Package engine/typed also provides the encoding of commands, results, errors and the state.
//
// Simple blocks commands while it saves a snapshot. For a large state, implement StateMachine directly.
type Simple struct {
	// Do executes one command and returns its result. cmd is valid only until Do returns. The result is copied, so Do
	// may reuse its buffer. Report an invalid command in the result.
	Do func(cmd []byte) (result []byte)

	// DoVersioned replaces Do in a state machine that has versions. It also receives the version that is in force; see
	// Config.StateMachineVersion.
	DoVersioned func(version int, cmd []byte) (result []byte)

	// Migrate converts the state when its version rises; see [api.Migrator]. It may be nil.
	Migrate func(from, to int) error

	// Read answers a query and must not modify the state. If Read is nil, every query fails with ErrNoRead.
	Read func(req []byte) (answer []byte, err error)

	// Save writes the entire state to w, and Load replaces the state with what Save wrote. Commands are blocked while
	// Save runs.
	//
	// Open refuses Save without Load. If both are nil, no snapshots are taken. Every restart then replays the entire log, and commands fail with
	// ErrLogFull once the log reaches its limit, about 1 GiB with the default Config.
	Save func(w io.Writer) error
	Load func(r io.Reader) error
}

var _ StateMachine = Simple{}

// ErrNoRead is returned for a query to a Simple whose Read function is nil.
var ErrNoRead = errors.New("engine: this state machine answers no queries: Simple.Read is not set")

var errNoLoad = errors.New("engine: Simple.Load is not set")

// check is called by Open, also for types that embed a Simple.
func (m Simple) check() error {
	if m.Do != nil && m.DoVersioned != nil {
		return errors.New("engine: Simple.Do and Simple.DoVersioned are both set: remove Do")
	}
	if m.Save != nil && m.Load == nil {
		return errors.New("engine: Simple.Save is set without Simple.Load, so the node could not start from its " +
			"snapshots: set both or neither")
	}
	return nil
}

// Apply implements StateMachine.
func (m Simple) Apply(_ wire.Slot, b wire.Batch, out *Replies) {
	for cmd := range b.All() {
		if m.DoVersioned != nil {
			out.Append(m.DoVersioned(b.Version(), cmd))
		} else {
			out.Append(m.Do(cmd))
		}
	}
}

// MigrateVersion implements Migrator.
func (m Simple) MigrateVersion(from, to int) error {
	if m.Migrate == nil {
		return nil
	}
	return m.Migrate(from, to)
}

// Query implements StateMachine.
func (m Simple) Query(dst, req []byte) ([]byte, error) {
	if m.Read == nil {
		return dst, ErrNoRead
	}
	answer, err := m.Read(req)
	return append(dst, answer...), err
}

// Snapshot implements StateMachine. It saves the state to memory immediately, because later commands modify the state
// in place.
func (m Simple) Snapshot() (Snapshot, error) {
	if m.Save == nil {
		return nil, snapshotter.ErrNoSave
	}
	var saved savedState
	if err := m.Save(&saved.Buffer); err != nil {
		return nil, err
	}
	return &saved, nil
}

// savedState is the Snapshot of a Simple.
type savedState struct{ bytes.Buffer }

func (s *savedState) Release() {}

// Restore implements StateMachine.
func (m Simple) Restore(src io.Reader) error {
	if m.Load == nil {
		return errNoLoad
	}
	return m.Load(src)
}
