// Package commit implements group commit. It writes the records of all of a node's groups to the log, syncs them, and
// only then sends the messages that depend on them. Those messages are called gated.
//
// While one fdatasync runs, new work accumulates. The next round handles all of it with one write and one fdatasync:
//
//	loops -> Put -> | work work work | -> Append -> Sync -> send the gated messages, notify the owners
//
// The package knows nothing about Paxos: queue order alone determines when a message may be sent. The syncer sends
// gated messages itself, because going back through the loop would add a goroutine wakeup to every vote.
package commit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Work is the disk work produced by one iteration of a group's loop. Work is processed in the order of the Put calls,
// except that reads may be delayed.
type Work struct {
	Records   []wire.Record
	Last      wire.LSN // the owner's sequence number for the last record, or 0 without records
	Submitted int64    // Host.Now at submission

	// Gated holds the messages to send once the records are durable. They are dropped instead if Owner.LossReports no
	// longer equals LossReports, which is its value from when they were built.
	Gated       []Message
	LossReports uint64

	RecoveryReason string // if not empty, mark the log as needing recovery for this reason
	Recovered      bool   // the group has finished recovering
	Read           *Read  // if not nil, the work consists of this read only
	Bytes          int64  // passed to Owner.Done

	owner Owner
	group wire.GroupID
}

// Read requests a group's votes for a range of slots; see RereadAtMost in package wal.
type Read struct {
	First, Last wire.Slot
	Bytes       int64       // the syncer lowers Last if the votes take more
	Done        func(*Read) // takes ownership of Records and must not block; not called if the syncer stops first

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

// Message is a frame addressed to a peer. It holds one reference to the frame.
type Message struct {
	To    wire.NodeID
	Frame *wire.Buffer
}

// Owner is the group that submitted a Work. Its methods must not block.
type Owner interface {
	// Durable is called when the owner's records up to upTo are on disk. nanos is the time since Work.Submitted.
	Durable(upTo wire.LSN, nanos int64)
	// LossReports returns how many times the owner has learned that it may have lost votes. Each time invalidates its
	// earlier messages.
	LossReports() uint64
	// Done is called with Work.Bytes when the work has been completed or dropped.
	Done(bytes int64)
}

// Host is the interface that a Syncer needs from its node.
type Host interface {
	Now() int64 // nanoseconds from any origin
	Send(to wire.NodeID, f *wire.Buffer) bool

	// Synced is called with the duration of each round's write and sync.
	Synced(nanos int64)
	// Written is called with the records of each Work, and the time from its submission until they were durable.
	Written(records []wire.Record, nanos int64)
	// Recovering reports whether any group of the node is recovering.
	Recovering() bool

	// Wait is called when a log write failed with the transient error err and no data was lost. It returns true when it
	// is time to retry, or false to give up.
	Wait(err error) bool
	// Resumed is called after every successful log write.
	Resumed()
	// Fail is called when the log has failed permanently. No gated message is sent after that.
	Fail(err error)
}

// Log is the part of wal.Log that a Syncer uses. Every error is fatal, except for *wal.FullError and errors from
// RereadAtMost.
type Log interface {
	Append(recs []wire.Record) (wire.LSN, error)
	Sync() (wire.LSN, error)
	RereadAtMost(g wire.GroupID, first, last wire.Slot, limit int64) ([]wire.Record, wire.Slot, error)
	MarkSuspect(why string) error
	ClearSuspect() error
}

// Syncer is the goroutine that owns a node's log.
type Syncer struct {
	host  Host
	log   Log
	box   *batching.Mailbox[*Work]
	items []*Work // the current round's work; finished entries are nil
	later []*Work // taken from box while the disk was full; it begins the next round
	recs  []wire.Record
	done  chan struct{}

	failed  bool  // a round has failed, so no other may follow
	written int   // number of recs written before the disk filled up
	began   int64 // Host.Now at the start of the round's write
}

// New returns a Syncer. The caller must either call Run or drive it through Steps.
func New(h Host, log Log) *Syncer {
	// The mailbox limits are unused: Put calls PutUrgent, and each owner bounds its own backlog.
	return &Syncer{host: h, log: log, box: batching.NewMailbox[*Work](1, 1), done: make(chan struct{})}
}

var workPool = sync.Pool{New: func() any { return new(Work) }}

// NewWork returns an empty Work for group g. Passing it to Put transfers ownership to the syncer.
func NewWork(o Owner, g wire.GroupID) *Work {
	w := workPool.Get().(*Work)
	w.owner, w.group = o, g
	return w
}

// Put queues w and takes ownership of it and of the buffer references in it.
func (s *Syncer) Put(w *Work) {
	if !s.box.PutUrgent(w) {
		w.release()
	}
}

// Close stops the syncer, and waits for Run to return. The queued work gets a last round.
func (s *Syncer) Close() {
	left := s.box.Close()
	<-s.done
	s.last(left)
}

// last runs one round for the work that was queued at Close. An error loses nothing that was acknowledged.
func (s *Syncer) last(left []*Work) {
	s.begin(left)
	if !s.failed {
		_ = s.round()
	}
	s.dropRound()
}

// Run processes work until Close is called.
func (s *Syncer) Run() {
	defer close(s.done)
	for range s.box.Wait() {
		s.begin(s.box.Swap(s.items))
		if !s.failed {
			if err := runRound(s); err != nil {
				// Never retry: a failed fsync may have dropped its pages even if the next one succeeds.
				s.failed = true
				s.host.Fail(err)
			}
		}
		s.dropRound()
		if s.box.Closed() {
			return
		}
	}
}

// begin starts a round with the given work from the mailbox.
func (s *Syncer) begin(work []*Work) {
	s.items = slices.Insert(work, 0, s.later...)
	s.later = nil
}

// wait waits after the transient error err, and reports whether to retry. It first performs all reads, because a node
// that has started on a full disk must still replay its log. Their records may not be written yet, so they get err.
func (s *Syncer) wait(err error) bool {
	s.later = append(s.later, s.box.Swap(nil)...)
	for _, work := range [][]*Work{s.items, s.later} {
		for i, w := range work {
			if w != nil && w.Read != nil {
				s.reread(w, err)
				work[i] = nil
			}
		}
	}
	s.later = slices.DeleteFunc(s.later, func(w *Work) bool { return w == nil })
	return s.host.Wait(err)
}

// reread performs the read of w, and releases w. The read gets the error err unless it has its own.
func (s *Syncer) reread(w *Work, err error) {
	r := w.Read
	r.Records, r.Last, r.Err = s.log.RereadAtMost(w.group, r.First, r.Last, r.Bytes)
	r.Err = cmp.Or(r.Err, err)
	r.Done(r)
	w.release()
}

// dropRound releases the current round's unfinished work.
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
		if !s.wait(err) {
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

// finish sends the round's gated messages and notifies the owners. The round's records must be durable. After a
// *wal.FullError it may be called again, and resumes where it stopped.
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
			// A group's work is processed in order, so the reported number only increases.
			w.owner.Durable(w.Last, now-w.Submitted)
			s.host.Written(w.Records, now-w.Submitted)
			w.Last = 0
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

// read performs the round's first read and requeues the others, so that a vote never waits for more than one read. Only
// reads are left in the round at this point.
func (s *Syncer) read() {
	first := true
	for i, w := range s.items {
		switch {
		case w == nil:
		case first:
			first = false
			s.reread(w, nil)
		default:
			s.Put(w)
		}
		s.items[i] = nil
	}
}

// send sends the gated messages of w. It rechecks LossReports before each one, because sending a message can open a
// connection whose handshake reveals that this node has lost votes.
func (s *Syncer) send(w *Work) {
	for _, m := range w.Gated {
		if w.LossReports == w.owner.LossReports() {
			s.host.Send(m.To, m.Frame)
		} else {
			m.Frame.Release()
		}
	}
	clear(w.Gated)
	w.Gated = w.Gated[:0]
}

// mark sets or clears the log's recovery marker. The marker is cleared only if no group is recovering. That must be
// checked here, because another group may have entered recovery while w was queued.
func (s *Syncer) mark(w *Work) error {
	if w.RecoveryReason != "" {
		if err := s.retryWhileFull(func() error { return s.log.MarkSuspect(w.RecoveryReason) }); err != nil {
			return fmt.Errorf("engine: set the log's recovery marker: %w", err)
		}
		w.RecoveryReason = ""
	}
	if w.Recovered && !s.host.Recovering() {
		if err := s.retryWhileFull(s.log.ClearSuspect); err != nil {
			return fmt.Errorf("engine: clear the log's recovery marker: %w", err)
		}
	}
	return nil
}

// retryWhileFull runs a step that must be durable before the syncer continues, and retries it while the disk is full.
func (s *Syncer) retryWhileFull(step func() error) error {
	for {
		err := step()
		if err == nil {
			s.host.Resumed()
		}
		if err == nil || !errors.As(err, new(*wal.FullError)) || !s.wait(err) {
			return err
		}
	}
}

// release releases the work's buffers and returns it to the pool.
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
