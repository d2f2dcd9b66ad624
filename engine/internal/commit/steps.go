package commit

import (
	"errors"

	"github.com/paxbench/paxbench/engine/wal"
)

// Steps lets a simulator run a Syncer's rounds in two halves, Write and Sync. Anything may happen between the two,
// which models disk latency. Host.Wait must return false.
type Steps struct {
	s       *Syncer
	writing bool // Write has been called but Sync has not
	full    bool // the last Write found the disk full
}

// Steps returns a stepper for s. It is an alternative to calling Run.
func (s *Syncer) Steps() *Steps { return &Steps{s: s} }

// WriteDue reports whether there is work for the disk and the disk is free.
func (p *Steps) WriteDue() bool {
	items, _ := p.s.box.Len()
	return (items+len(p.s.later) > 0 || p.full) && !p.writing
}

// SyncDue reports whether a Write is waiting for its Sync.
func (p *Steps) SyncDue() bool { return p.writing }

// Write appends the queued records to the log. If the disk is full, it returns nil and WriteDue stays true. Any error
// is fatal.
func (p *Steps) Write() error {
	if p.writing {
		return nil
	}
	var err error
	if p.full {
		err = p.s.append()
	} else {
		p.s.begin(p.s.box.Swap(p.s.items))
		err = p.s.write()
	}
	p.full = errors.As(err, new(*wal.FullError))
	p.writing, p.s.failed = !p.full, err != nil && !p.full
	if p.full {
		return nil
	}
	return err
}

// Sync makes the last Write durable and sends the messages that were waiting for it. If the disk is too full to finish
// the round, it returns nil and SyncDue stays true. Any error is fatal.
func (p *Steps) Sync() error {
	if !p.writing {
		return nil
	}
	err := p.s.sync()
	if err == nil {
		err = p.s.finish()
	}
	if errors.As(err, new(*wal.FullError)) {
		return nil
	}
	p.writing, p.s.failed = err != nil, err != nil
	return err
}

// Close finishes the current round, and gives the queued work a last one.
func (p *Steps) Close() {
	p.s.failed = p.s.failed || p.full || p.Sync() != nil || p.writing
	p.s.dropRound()
	p.s.last(p.s.box.Close())
}
