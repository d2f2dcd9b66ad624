package snapshotter

import (
	"errors"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// Receiver is the goroutine that puts together the snapshot which a peer sends to this replica, and has it installed. It waits for
// the disk and for the applier, so that neither the connections nor the loop do.
//
// The order of an install is what keeps a crash harmless:
//
//  1. the file is complete, verified and durable under its name: from here on a restart begins with it;
//  2. the applier replaces state and sessions by it, between two slots;
//  3. the core hears of it (Installed) and moves its chosen prefix up: it never lowers its promise or its prefix;
//  4. the log below it is trimmed, older snapshots are removed.
type Receiver struct {
	k     *Keeper
	box   *batching.Mailbox[*wire.Buffer]
	parts *snapshot.Receiver
	done  chan struct{}

	// The copy under way when it last grew: a sender that died must not keep its place for ever.
	have wire.Slot
	size uint64
	grew int64 // Host.Now

	// short is why copies fail for now: the disk is full, say. Pieces are dropped until it is time for the next try, because a
	// try may take the room that the log needs.
	short transient.Cause
	next  int64 // Host.Now
	pause time.Duration
}

// A receiver without room tries again after pauseMin at first, and after pauseMax at last: before its sender gives up.
const (
	pauseMin = Retry
	pauseMax = giveUp / 2
)

// Receiver makes the keeper's receiver, of which there is one. Recovered has been called.
func (k *Keeper) Receiver() *Receiver {
	c := &k.c
	r := &Receiver{
		k: k, box: batching.NewMailbox[*wire.Buffer](c.PieceItems, c.PieceBytes), done: make(chan struct{}),
		parts: snapshot.NewReceiver(snapshot.ReceiverConfig{
			FS: c.FS, Dir: c.Dir, Cluster: c.Cluster, Group: c.Group, Have: k.Newest(), TotalMax: c.SizeMax,
		}),
	}
	if k.steps != nil {
		k.steps.r = r
	}
	return r
}

// Put queues a SnapChunk frame, with its reference.
func (r *Receiver) Put(f *wire.Buffer) {
	if !r.box.Put(f, f.Cap()) {
		r.k.Count.Dropped.Add(1)
		f.Release()
	}
}

// Run is the goroutine. It ends after Close.
func (r *Receiver) Run() {
	defer close(r.done)
	var frames []*wire.Buffer
	for range r.box.Wait() {
		frames = r.box.Swap(frames)
		for _, f := range frames {
			if !r.k.stopping() { // its end may not have waited for the last one
				r.piece(f)
			}
			f.Release()
		}
		if r.box.Closed() {
			break
		}
	}
	if err := r.parts.Close(); err != nil {
		r.k.c.Log.Warn("snapshot under way not kept", "err", err)
	}
}

// Close ends the receiver and waits for it.
func (r *Receiver) Close() {
	r.drop()
	<-r.done
}

// drop closes the mailbox and releases what is in it.
func (r *Receiver) drop() {
	for _, f := range r.box.Close() {
		f.Release()
	}
}

// piece writes one piece, acknowledges it, and installs the snapshot if it was the last.
func (r *Receiver) piece(f *wire.Buffer) {
	k := r.k
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		k.Count.Dropped.Add(1)
		return
	}
	if m.Slot <= k.host.Applied() {
		r.ack(&m, m.Total) // got there from the log: the sender can stop
		return
	}
	if r.short != transient.None && k.host.Now() < r.next {
		k.Count.Dropped.Add(1)
		return
	}
	r.parts.SetHave(k.Newest())
	a, err := r.parts.Chunk(m.Slot, m.Total, m.Offset, m.Data)
	if a.Ignored && err == nil && r.stuck() {
		// The sender of a newer snapshot is gone, and this one may be the newest that the living have.
		r.parts.Abandon()
		a, err = r.parts.Chunk(m.Slot, m.Total, m.Offset, m.Data)
	}
	r.progress()
	if cause := transient.Of(err); cause != transient.None {
		r.wait(cause, err)
		return
	}
	if err != nil {
		// The old state is intact. The sender is told where to go on, and begins anew if what came was refused.
		k.c.Log.Warn("piece of a snapshot refused", "peer", uint32(m.From), "slot", uint64(m.Slot), "err", err)
	}
	if a.Installed != nil {
		r.install(a.Installed, m.From)
	}
	if !a.Ignored {
		r.ack(&m, a.Offset)
	}
}

// wait puts off the copy under way. What was received of it may be gone.
func (r *Receiver) wait(cause transient.Cause, err error) {
	if r.short != cause {
		r.k.c.Log.Error("a snapshot that this node needs cannot be received: "+cause.String(), "err", err, "do", cause.Remedy())
	}
	r.short, r.pause = cause, min(max(2*r.pause, pauseMin), pauseMax)
	r.next = r.k.host.Now() + int64(r.pause)
}

// progress notes whether the copy under way grew.
func (r *Receiver) progress() {
	if slot, have, _ := r.parts.Progress(); slot != r.have || have != r.size {
		r.have, r.size, r.grew = slot, have, r.k.host.Now()
	}
}

// stuck reports whether the copy under way has not grown for longer than its sender goes on.
func (r *Receiver) stuck() bool { return r.k.host.Now()-r.grew > int64(giveUp) }

func (r *Receiver) ack(m *wire.Message, offset uint64) {
	r.k.host.Send(m.From, &wire.Message{Kind: wire.KindSnapAck, Slot: m.Slot, Offset: offset, Total: m.Total})
}

// install has the state replaced by the file's.
func (r *Receiver) install(f *snapshot.File, from wire.NodeID) {
	defer f.Close()
	r.short, r.pause = transient.None, 0
	k, c := r.k, &r.k.c
	select {
	case k.busy <- struct{}{}: // no own snapshot is being written: a view need not survive Restore
	case <-k.host.Stopping():
		return
	}
	err := k.host.Restore(f)
	<-k.busy
	switch {
	case errors.Is(err, ErrStopping), k.stopping():
		return
	case err != nil:
		k.host.Fail(err)
		return
	}
	k.newest.Store(uint64(f.Meta.Slot))
	k.Count.Installed.Add(1)
	log := c.Log.With("slot", uint64(f.Meta.Slot), "peer", uint32(from))
	log.Info("snapshot installed", "bytes", f.Size)
	if err := snapshot.RemoveOlder(c.FS, c.Dir, c.Group, f.Meta.Slot); err != nil {
		log.Error("old snapshots not removed", "err", err)
	}
}
