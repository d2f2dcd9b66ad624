package raftkit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/internal/await"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

var errNotLeader = errors.New("raftkit: proposed at a node that does not lead")

// loop is the only goroutine that uses the RawNode.
func (r *Replica[M, E, H]) loop() {
	var events []event[M]
	var ops []*peer.Op
	var entries [][]byte
	for awake(r.mailbox.Wait(), r.stop) {
		for events = r.mailbox.Swap(events); len(events) > 0; events = r.mailbox.Swap(events) {
			ops = ops[:0]
			for i := range events {
				switch e := &events[i]; e.kind {
				case eventPropose:
					ops = append(ops, e.op)
				case eventTick:
					r.raw.Tick()
					r.compact.Store(r.compactIndex())
				case eventRead:
					r.asked++
					r.reading = e.read
					r.raw.ReadIndex(binary.LittleEndian.AppendUint64(nil, r.asked))
				case eventMessage:
					_ = r.node.Step(e.msg) // raft has already handled errors such as a stale message
				}
				events[i] = event[M]{}
			}
			if len(ops) > 0 {
				entries = r.propose(ops, entries[:0])
			}
			for r.raw.HasReady() {
				r.ready(r.raw.Ready())
			}
		}
	}
}

// compactIndex returns the index up to which the in-memory log may be discarded. This node has applied those entries
// and, if it is the leader, all followers have them.
func (r *Replica[M, E, H]) compactIndex() uint64 {
	st := r.raw.BasicStatus()
	applied := st.Applied
	if st.RaftState == raft.StateLeader {
		r.raw.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) { applied = min(applied, p.Match) })
	}
	return applied
}

// ready dispatches the work in rd to the other goroutines.
func (r *Replica[M, E, H]) ready(rd raft.Ready) {
	if rd.SoftState != nil {
		if leads := rd.SoftState.RaftState == raft.StateLeader; r.leads.Swap(leads) && !leads {
			r.pending.fail(errLost)
		}
	}
	for _, s := range rd.ReadStates {
		if binary.LittleEndian.Uint64(s.RequestCtx) == r.asked && r.reading != nil {
			r.reading <- s.Index
			r.reading = nil
		}
	}
	for _, m := range any(rd.Messages).([]M) {
		switch to := r.version.Parts(m).To; to {
		case raft.LocalAppendThread:
			r.appends.PutUrgent(m)
		case raft.LocalApplyThread:
			r.applies.PutUrgent(m)
		default:
			r.net.send(to, m)
		}
	}
}

// propose proposes all operations in one message, with one entry each and a single allocation for their data. entries
// is scratch space, which propose returns for reuse.
func (r *Replica[M, E, H]) propose(ops []*peer.Op, entries [][]byte) [][]byte {
	err := errNotLeader
	if r.raw.BasicStatus().RaftState == raft.StateLeader {
		size := 0
		for _, o := range ops {
			size += peer.EntrySize(o)
		}
		slab := make([]byte, 0, size)
		for _, o := range ops {
			from := len(slab)
			slab = peer.AppendEntry(slab, o)
			entries = append(entries, slab[from:len(slab):len(slab)])
		}
		err = r.node.Step(r.version.Propose(r.id, entries))
		clear(entries)
	}
	if err != nil {
		fail(ops, err)
		return entries
	}
	r.pending.add(r.version.Term(r.raw), ops)
	return entries
}

// deliver sends the responses of a local message to this node's loop or to peers.
func (r *Replica[M, E, H]) deliver(responses []M) {
	for _, m := range responses {
		if to := r.version.Parts(m).To; to == r.id {
			r.mailbox.PutUrgent(event[M]{kind: eventMessage, msg: m})
		} else {
			r.net.send(to, m)
		}
	}
}

// appender writes to the log. Everything that is queued during one flush is written by the next, as in etcd's group
// commit.
func (r *Replica[M, E, H]) appender() {
	var msgs []M
	var entries []E
	for awake(r.appends.Wait(), r.stop) {
		msgs = r.appends.Swap(msgs)
		var err error
		if entries, err = r.save(msgs, entries[:0]); err != nil {
			panic(fmt.Sprintf("raftkit: the log failed: %v", err))
		}
		clear(entries)
		for _, m := range msgs {
			r.deliver(r.version.Parts(m).Responses)
		}
		clear(msgs)
	}
}

// save writes the entries and the last hard state from msgs to the WAL with one flush, then updates the in-memory
// storage to match. entries is scratch space, which save returns for reuse.
func (r *Replica[M, E, H]) save(msgs []M, entries []E) ([]E, error) {
	var hard H
	changed := false
	for _, m := range msgs {
		p := r.version.Parts(m)
		entries = append(entries, p.Entries...)
		if p.HasHard {
			hard, changed = p.Hard, true
		}
	}
	if err := r.log.Save(hard, entries); err != nil {
		return entries, err
	}
	for _, m := range msgs {
		// Append each message separately, because a later one may overwrite an earlier one's entries.
		if err := r.memory.Append(r.version.Parts(m).Entries); err != nil {
			return entries, fmt.Errorf("append in memory: %w", err)
		}
	}
	if changed {
		return entries, r.memory.SetHardState(hard)
	}
	return entries, nil
}

// applier applies committed entries and periodically compacts the in-memory log.
func (r *Replica[M, E, H]) applier() {
	var msgs []M
	var entries, bytes int // applied since the last compaction
	var previous uint64    // the last applied index at the previous compaction
	var last uint64
	var now int64
	apply := func(e E) {
		index, term, data := r.version.Entry(e)
		last = index
		entries++
		bytes += len(data)
		if len(data) == 0 {
			return
		}
		if err := r.machine.Apply(data); err != nil {
			panic("BUG: " + err.Error())
		}
		if o := r.pending.next(term); o != nil {
			o.Complete(now, nil)
		}
	}
	for awake(r.applies.Wait(), r.stop) {
		msgs = r.applies.Swap(msgs)
		for _, m := range msgs {
			now = peer.Now()
			p := r.version.Parts(m)
			for _, e := range p.Entries {
				apply(e)
			}
			r.applied.Store(last)
			r.deliver(p.Responses)
			if entries > compactEntries || bytes > compactBytes {
				_ = r.storage.Compact(min(previous, r.compact.Load())) // an error means it is already compacted
				previous, entries, bytes = last, 0, 0
			}
		}
		clear(msgs)
	}
}

const (
	readLimit = 20 * time.Second
	readPause = 20 * time.Microsecond
)

// confirm gets a read index from a quorum and waits until this node has applied that index.
func (r *Replica[M, E, H]) confirm() error {
	readIndex := make(chan uint64, 1)
	r.mailbox.PutUrgent(event[M]{kind: eventRead, read: readIndex})
	select {
	case index := <-readIndex:
		for r.applied.Load() < index {
			select {
			case <-r.stop:
				return errLost
			case <-time.After(readPause):
			}
		}
		return nil
	case <-time.After(readLimit):
	case <-r.stop:
	}
	return errLost
}

func (r *Replica[M, E, H]) ticker() {
	await.Every(r.stop, r.tick, func() { r.mailbox.PutUrgent(event[M]{kind: eventTick}) })
}

// awake waits for a signal, and returns false if stop is closed first.
func awake(wake, stop <-chan struct{}) bool {
	select {
	case <-wake:
		return true
	case <-stop:
		return false
	}
}
