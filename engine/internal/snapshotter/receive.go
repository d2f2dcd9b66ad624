package snapshotter

import (
	"errors"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// Receiver assembles and installs a snapshot sent by a peer. It does the waiting for the disk and
// the applier, so that connections and the loop never block.
//
// An install is crash-safe because it happens in this order:
//
//  1. The file is completed, verified and made durable under its final name. From now on, a restart uses it.
//  2. The applier restores the state and the sessions from it, between two slots.
//  3. The core is notified (Installed) and advances its chosen prefix. It never lowers its promise or its prefix.
//  4. The log is trimmed up to the snapshot, and older snapshots are removed.
type Receiver struct {
	k      *Keeper
	box    *batching.Mailbox[*wire.Buffer]
	memory budget.Account // the chunks that are not written yet
	parts  *snapshot.Receiver
	done   chan struct{}

	frames  []*wire.Buffer
	stopped bool

	// The slot and size of the partial snapshot, and when it last grew. They detect a dead sender, which must not block
	// other senders forever.
	have wire.Slot
	size uint64
	grew int64 // a Host.Now time

	// short is the transient error, such as a full disk, that is blocking the transfer. Chunks are dropped until the
	// next retry time, because each attempt may use up space that the log needs.
	short fileutil.Shortage
	next  int64 // a Host.Now time
	pause time.Duration
	// enough is the free disk space, in bytes, at which the receiver ends its back-off early. It is 0 if the receiver
	// is not backing off.
	enough int64
}

// If receiving a snapshot fills the disk, the receiver backs off exponentially from pauseMin to pauseMax, so that it
// does not keep taking the space that the log needs. pauseMax is short enough that the sender does not give up. A
// quorum may be waiting for this node, so the back-off ends as soon as enough space has been freed.
//
// An attempt that fails at its first chunk, or not for lack of space, has done the log no harm. The receiver then
// pauses only for pauseFirst, so that it accepts the sender's next retransmission.
const (
	pauseFirst = Retry / 2
	pauseMin   = Retry
	pauseMax   = giveUp / 2
)

// Receiver creates the keeper's only Receiver. Recovered must have been called first. The Receiver calls schedule when it
// needs a call to Step.
func (k *Keeper) Receiver(schedule func()) *Receiver {
	c := &k.c
	r := &Receiver{
		k: k, box: batching.NewMailbox[*wire.Buffer](c.ChunkItems, c.ChunkBytes), done: make(chan struct{}),
		parts: snapshot.NewReceiver(snapshot.ReceiverConfig{
			FS: c.FS, Dir: c.Dir, Cluster: c.Cluster, Group: c.Group, Have: k.Newest(), TotalMax: c.SizeMax,
		}),
	}
	r.memory.Part = c.ChunkMemory
	r.box.Notify(schedule)
	if k.steps != nil {
		k.steps.r = r
	}
	return r
}

// Put queues a SnapChunk frame and takes over the reference to it.
func (r *Receiver) Put(f *wire.Buffer) {
	full := r.memory.Full()
	r.memory.Add(int64(f.Len()))
	if full || !r.box.Put(f, f.Cap()) {
		r.k.Count.Dropped.Add(1)
		r.release(f)
	}
}

// release releases a frame that was passed to Put.
func (r *Receiver) release(f *wire.Buffer) {
	r.memory.Release(int64(f.Len()))
	f.Release()
}

// Step handles the queued chunks. Calls must not overlap.
func (r *Receiver) Step() {
	if r.stopped {
		return
	}
	r.frames = r.box.Swap(r.frames)
	for _, f := range r.frames {
		if !r.k.stopping() { // shutdown may have timed out and released the directory
			r.chunk(f)
		}
		r.release(f)
	}
	if r.stopped = r.box.Closed(); !r.stopped {
		return
	}
	if err := r.parts.Close(); err != nil {
		r.k.c.Log.Warn("cannot keep the partly received snapshot", "err", err)
	}
	close(r.done)
}

// Close stops the receiver and waits for its last Step.
func (r *Receiver) Close() {
	r.drop()
	<-r.done
}

// drop closes the mailbox and releases the frames in it.
func (r *Receiver) drop() {
	for _, f := range r.box.Close() {
		r.release(f)
	}
}

// chunk writes and acknowledges one chunk. After the last chunk, it installs the snapshot.
func (r *Receiver) chunk(f *wire.Buffer) {
	k := r.k
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		k.Count.Dropped.Add(1)
		return
	}
	if m.Slot <= k.host.Applied() {
		r.ack(&m, m.Total) // already caught up from the log, so let the sender stop
		return
	}
	if r.paused() {
		k.Count.Dropped.Add(1)
		return
	}
	if k.steps == nil && m.Offset+uint64(len(m.Data)) == m.Total {
		defer r.keepSender(m)()
	}
	r.parts.SetHave(k.Newest())
	a, err := r.parts.Chunk(m.Slot, m.Total, m.Offset, m.Data)
	if a.Ignored && err == nil && r.stuck() {
		// The sender of a newer snapshot has died, and this older one may be the newest that a live node has.
		r.parts.Abandon()
		a, err = r.parts.Chunk(m.Slot, m.Total, m.Offset, m.Data)
	}
	r.progress()
	if cause := fileutil.ShortageOf(err); cause != fileutil.NoShortage {
		r.wait(cause, err, m.Offset, m.Total)
		return
	}
	if err != nil {
		// The old state is intact. The ack tells the sender where to resume, which is the start if the data was
		// rejected.
		k.c.Log.Warn("snapshot chunk rejected", "peer", uint32(m.From), "slot", uint64(m.Slot), "err", err)
	}
	if a.Installed != nil {
		r.install(a.Installed, m.From)
	}
	if !a.Ignored {
		r.ack(&m, a.Offset)
	}
}

// keepSender repeats the acknowledgement before the last chunk m, until stop is called. Verifying and restoring a large
// snapshot takes minutes, during which the sender must neither give up nor trim its log.
func (r *Receiver) keepSender(m wire.Message) (stop func()) {
	done := make(chan struct{})
	r.k.host.Go(func() {
		for {
			select {
			case <-time.After(Retry / 2):
				r.ack(&m, m.Offset)
			case <-done:
				return
			case <-r.k.host.Stopping():
				return
			}
		}
	})
	return func() { close(done) }
}

// wait pauses the transfer after a transient error. offset is the position of the failed chunk, and total is the size
// of the snapshot. The data received so far may have been discarded.
func (r *Receiver) wait(cause fileutil.Shortage, err error, offset, total uint64) {
	if r.short != cause {
		r.k.c.Log.Error("a snapshot that this node needs cannot be received: "+cause.String(), "err", err, "do",
			cause.Remedy())
	}
	pause := pauseFirst
	r.enough = 0
	if offset > 0 && (cause == fileutil.DiskFull || cause == fileutil.QuotaExceeded) {
		r.pause = min(max(2*r.pause, pauseMin), pauseMax)
		pause = r.pause
		// Also require the free space to grow. If a quota caused the error, the disk itself may already have enough.
		r.enough = max(int64(total), r.k.free()+max(int64(total-offset), 1))
	}
	r.short, r.next = cause, r.k.host.Now()+int64(pause)
}

// paused reports whether the receiver must still drop chunks after a transient error.
func (r *Receiver) paused() bool {
	return r.short != fileutil.NoShortage && r.k.host.Now() < r.next && (r.enough == 0 || r.k.free() < r.enough)
}

// progress records the current time if the partial snapshot has changed.
func (r *Receiver) progress() {
	slot, have, total := r.parts.Progress()
	r.k.Incoming.Have.Store(have)
	r.k.Incoming.Total.Store(total)
	if slot != r.have || have != r.size {
		r.have, r.size, r.grew = slot, have, r.k.host.Now()
	}
}

// stuck reports whether the partial snapshot has not grown for so long that its sender must have given up.
func (r *Receiver) stuck() bool { return r.k.host.Now()-r.grew > int64(giveUp) }

func (r *Receiver) ack(m *wire.Message, offset uint64) {
	r.k.host.Send(m.From, &wire.Message{Kind: wire.KindSnapAck, Slot: m.Slot, Offset: offset, Total: m.Total})
}

// install replaces the state with the received snapshot f.
func (r *Receiver) install(f *snapshot.File, from wire.NodeID) {
	defer f.Close()
	r.short, r.pause = fileutil.NoShortage, 0
	k, c := r.k, &r.k.c
	select {
	case k.busy <- struct{}{}: // wait for any local snapshot write, so that no view has to survive Restore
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
	k.used()
	k.newest.Store(uint64(f.Meta.Slot))
	k.Count.Installed.Add(1)
	log := c.Log.With("slot", uint64(f.Meta.Slot), "peer", uint32(from))
	log.Info("snapshot installed", "bytes", f.Size)
	if err := snapshot.RemoveOlder(c.FS, c.Dir, c.Group, f.Meta.Slot); err != nil {
		log.Error("old snapshots not removed", "err", err)
	}
}
