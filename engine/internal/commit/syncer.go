// Package commit is the group commit. It writes the records of all groups of a node to the log, makes them durable, and only
// then sends the messages that depend on them.
//
// While one fdatasync runs, the work of all groups piles up. The next round takes all of it with one write and one fdatasync:
//
//	loops -> Put -> | work work work | -> Append -> Sync -> send the gated messages, tell the owners
//
// The package knows nothing of Paxos: the order of the work says what may be sent when. Messages go straight to the network
// from here. A detour through the loop would cost a wake-up between the disk and the network for each vote.
package commit

import (
	"errors"
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Work is what one turn of a group's loop wants from the disk. All of it happens after the work that was put before.
type Work struct {
	Records []wire.Record
	Last    wire.LSN // the owner's number of its last record; 0: no records
	Handed  int64    // when, by Host.Now

	// Gated leave when the records are durable. They were built together with the records and are not looked at again,
	// but for this: if the owner's Doubts has grown since it was Doubts, they don't leave.
	Gated  []Message
	Doubts uint64

	Trim    wire.Slot // forget the group's records up to here; 0: nothing
	Suspect string    // mark the log: it may have lost records, and why; "": nothing new
	Healed  bool      // the group is no longer suspect
	Read    *Read     // nil: none; else the work is only this
	Bytes   int64     // given back to Owner.Done

	owner Owner
	group wire.GroupID
}

// Read asks for the group's votes in some slots, as wal.Log.Reread does.
type Read struct {
	First, Last wire.Slot
	Done        func(*Read) // takes the records over, and must not block; not called if the syncer ends first

	Records []wire.Record
	Err     error
}

// Release releases the records.
func (r *Read) Release() {
	for _, rec := range r.Records {
		rec.Frame.Release()
	}
	r.Records = nil
}

// Message is a frame on its way to a peer, with one reference.
type Message struct {
	To    wire.NodeID
	Frame *wire.Buffer
}

// Owner is the group that work belongs to. Its methods must not block.
type Owner interface {
	// Durable says that the owner's records up to this number are on the disk. nanos: since Work.Handed.
	Durable(upTo wire.LSN, nanos int64)
	// Doubts counts how often the owner had reason to distrust its earlier messages.
	Doubts() uint64
	// Done says that work of so many bytes has ended, well or not.
	Done(bytes int64)
}

// Host is what a syncer needs of its node.
type Host interface {
	Now() int64 // nanoseconds from any origin
	Send(to wire.NodeID, f *wire.Buffer) bool

	// Synced says how long the write and the sync of a round took.
	Synced(nanos int64)
	// Suspect reports whether a group of the node is suspect.
	Suspect() bool

	// Wait says that the log cannot be written because of err, which passes and has lost nothing. It returns true when it is
	// time to try again, and false if nobody will.
	Wait(err error) bool
	// Resumed says that the log was written.
	Resumed()
	// Fail says that the log has failed for good. Nothing that waits for it will ever be sent.
	Fail(err error)
}

// Log is what a syncer needs of a wal.Log. Every error is final, except a *wal.FullError and those of Reread.
type Log interface {
	Append(recs []wire.Record) (wire.LSN, error)
	Sync() (wire.LSN, error)
	Trim(g wire.GroupID, below wire.Slot) error
	Reread(g wire.GroupID, first, last wire.Slot) ([]wire.Record, error)
	MarkSuspect(why string) error
	ClearSuspect() error
}

// Syncer is the goroutine that owns a node's log.
type Syncer struct {
	host  Host
	log   Log
	box   *batching.Mailbox[*Work]
	items []*Work // of this round; nil: done
	recs  []wire.Record
	done  chan struct{}

	written int   // of recs, before there was no room
	began   int64 // when the round's write began
}

// New makes a syncer. Either Run is called, or its Steps are taken.
func New(h Host, log Log) *Syncer {
	// The bounds do not matter: Put is urgent, and the owners bound themselves.
	return &Syncer{host: h, log: log, box: batching.NewMailbox[*Work](1, 1), done: make(chan struct{})}
}

var workPool = sync.Pool{New: func() any { return new(Work) }}

// NewWork returns empty work of a group. Put takes it back.
func NewWork(o Owner, g wire.GroupID) *Work {
	w := workPool.Get().(*Work)
	w.owner, w.group = o, g
	return w
}

// Put queues work, with all references in it.
func (s *Syncer) Put(w *Work) {
	if !s.box.PutUrgent(w) {
		w.release()
	}
}

// Close ends the syncer and waits for it. What is queued is dropped.
func (s *Syncer) Close() {
	s.drop()
	<-s.done
}

// drop closes the mailbox and releases what is in it.
func (s *Syncer) drop() {
	for _, w := range s.box.Close() {
		w.release()
	}
}

// Run is the goroutine. It ends after Close.
func (s *Syncer) Run() {
	defer close(s.done)
	failed := false
	for range s.box.Wait() {
		s.items = s.box.Swap(s.items)
		if !failed {
			if err := s.round(); err != nil {
				// The pages of a failed fsync may be gone even if the next one succeeds: nothing is tried again.
				failed = true
				s.host.Fail(err)
			}
		}
		s.dropRound()
		if s.box.Closed() {
			return
		}
	}
}

// dropRound releases what is left of the round.
func (s *Syncer) dropRound() {
	for i, w := range s.items {
		if w != nil {
			w.release()
			s.items[i] = nil
		}
	}
}

func (s *Syncer) round() error {
	if err := s.write(); err != nil {
		return err
	}
	if err := s.sync(); err != nil {
		return err
	}
	return s.finish()
}

// write appends the round's records to the log.
func (s *Syncer) write() error {
	s.recs, s.written, s.began = s.recs[:0], 0, s.host.Now()
	for _, w := range s.items {
		s.recs = append(s.recs, w.Records...)
	}
	return s.append()
}

// append writes the records that are not written yet. It may be called again after a *wal.FullError.
func (s *Syncer) append() error {
	for s.written < len(s.recs) {
		_, err := s.log.Append(s.recs[s.written:])
		if err == nil {
			break
		}
		var full *wal.FullError
		if !errors.As(err, &full) {
			return fmt.Errorf("engine: write to the log: %w", err)
		}
		s.written += full.Written
		if !s.host.Wait(err) {
			return fmt.Errorf("engine: write to the log: %w", err)
		}
	}
	if len(s.recs) > 0 {
		s.host.Resumed()
	}
	clear(s.recs)
	return nil
}

// sync makes the round's records durable.
func (s *Syncer) sync() error {
	if len(s.recs) == 0 {
		return nil
	}
	if _, err := s.log.Sync(); err != nil {
		return fmt.Errorf("engine: sync the log: %w", err)
	}
	return nil
}

// finish sends what waited for the round's records, which are durable, and tells their owners. It may be called again after a
// *wal.FullError, and goes on where it was.
func (s *Syncer) finish() error {
	if plant.Is(plant.AckCoversLaterWork) {
		for _, w := range s.box.Swap(nil) {
			s.send(w)
			s.Put(w)
		}
	}
	now := s.host.Now()
	if len(s.recs) > 0 {
		s.host.Synced(now - s.began)
	}
	for i, w := range s.items {
		if w == nil || w.Read != nil {
			continue
		}
		s.send(w)
		if w.Last > 0 {
			// A group's work is in order, so the last of this round counts.
			w.owner.Durable(w.Last, now-w.Handed)
			w.Last = 0
		}
		if w.Trim > 0 {
			// Without room the next trim makes up for it.
			if err := s.log.Trim(w.group, w.Trim+1); err != nil && !errors.As(err, new(*wal.FullError)) {
				return fmt.Errorf("engine: trim the log: %w", err)
			}
			w.Trim = 0
		}
		if err := s.mark(w); err != nil {
			return err
		}
		w.release()
		s.items[i] = nil
	}
	s.read()
	return nil
}

// read does the first of the round's reads, which are all that is left of it. The others queue again, so a vote waits for one read at most.
func (s *Syncer) read() {
	first := true
	for i, w := range s.items {
		switch {
		case w == nil:
		case first:
			first = false
			r := w.Read
			r.Records, r.Err = s.log.Reread(w.group, r.First, r.Last)
			r.Done(r)
			w.release()
		default:
			s.Put(w)
		}
		s.items[i] = nil
	}
}

// send sends what is gated. Doubts is read for each message: sending one may make a connection, and the peer at its end may know
// better.
func (s *Syncer) send(w *Work) {
	for _, m := range w.Gated {
		if w.Doubts == w.owner.Doubts() {
			s.host.Send(m.To, m.Frame)
		} else {
			m.Frame.Release()
		}
	}
	clear(w.Gated)
	w.Gated = w.Gated[:0]
}

// mark keeps the log's mark of being suspect. The mark goes when no group is suspect any more. That is decided here because
// another group may have become suspect while this one's work was queued.
func (s *Syncer) mark(w *Work) error {
	if w.Suspect != "" {
		if err := s.insist(func() error { return s.log.MarkSuspect(w.Suspect) }); err != nil {
			return fmt.Errorf("engine: mark the log as suspect: %w", err)
		}
		w.Suspect = ""
	}
	if w.Healed && !s.host.Suspect() {
		if err := s.insist(s.log.ClearSuspect); err != nil {
			return fmt.Errorf("engine: clear the log: %w", err)
		}
	}
	return nil
}

// insist repeats a step that must be on the disk before the syncer goes on, until there is room for it.
func (s *Syncer) insist(step func() error) error {
	for {
		err := step()
		if err == nil {
			s.host.Resumed()
		}
		if err == nil || !errors.As(err, new(*wal.FullError)) || !s.host.Wait(err) {
			return err
		}
	}
}

// release gives back everything that the work holds.
func (w *Work) release() {
	for _, r := range w.Records {
		r.Frame.Release()
	}
	for _, m := range w.Gated {
		m.Frame.Release()
	}
	w.owner.Done(w.Bytes)
	clear(w.Records)
	clear(w.Gated)
	*w = Work{Records: w.Records[:0], Gated: w.Gated[:0]}
	workPool.Put(w)
}
