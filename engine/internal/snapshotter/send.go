package snapshotter

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

const (
	// Retry is how long a sender waits for an acknowledgement of chunks that have left the link. It then sends them again,
	// and doubles the wait up to retriesDoubled times. After giveUp without any progress, it aborts the transfer.
	Retry          = 500 * time.Millisecond
	retriesDoubled = 2
	giveUp         = 15 * time.Second

	// firstWindow is the number of bytes that may be unacknowledged at first. A peer without flow control has space for
	// no more.
	firstWindow = 4 * wire.SnapChunkBytes

	// acksMax bounds the acknowledgements queued for a sender. There is space for one for each chunk in flight.
	acksMax = 2 * flow.WindowMax / wire.SnapChunkBytes

	// restartsMax is how many times a sender restarts from the first byte before it gives up. The next transfer then
	// picks the newest snapshot that is still valid.
	restartsMax = 10
)

// sends tracks the group's outgoing snapshot transfers, at most one per peer. Each runs on its own goroutine, so the
// loop and the connections never wait for one.
type sends struct {
	mu     sync.Mutex
	byPeer map[wire.NodeID]*send
	asked  map[wire.NodeID]requests // see leavesToLeader
	short  fileutil.Shortage        // the transient error that was last logged, if any
}

// send is a snapshot transfer to one peer, either in progress or its last one.
type send struct {
	peer  wire.NodeID
	acks  chan Ack
	need  wire.Slot // with a store, the transfer waits for a snapshot of at least this slot; otherwise 0
	slot  wire.Slot // the snapshot's slot, or 0 until the file is opened
	total uint64    // the snapshot's size in bytes, set together with slot
	over  bool
	err   error // the result once over is set; nil if the peer has the snapshot
	ended int64 // Host.Now when over was set

	failed atomic.Pointer[error] // why the snapshot that the transfer waited for was not written

	// The remaining fields are owned by the sending goroutine.
	file     *snapshot.Sender // nil until the file is opened
	buf      []byte
	began    int64  // Host.Now at the start of the transfer
	heard    int64  // Host.Now at the last acknowledgement
	pushed   int64  // Host.Now when the last chunk was sent
	sent     uint64 // offset of the next chunk
	window   uint64 // bytes that may be unacknowledged; grows with each acknowledgement, and starts over after a loss
	quiet    int    // number of retry checks since the last acknowledgement or retransmission
	retries  int    // number of retransmissions since the last progress, up to retriesDoubled
	restarts int    // number of restarts from the first byte
}

// Ack reports that a peer has received all bytes before Offset.
type Ack struct {
	Slot   wire.Slot
	Offset uint64
	Total  uint64
}

// Send starts sending a snapshot to a peer that requested a trimmed slot. It does nothing if a transfer to that peer is
// in progress or has just failed, or if the peer is probably still restoring the last snapshot.
func (k *Keeper) Send(peer wire.NodeID, asked wire.Slot) {
	t := &k.sends
	t.mu.Lock()
	defer t.mu.Unlock()
	if x := t.byPeer[peer]; x != nil {
		since := time.Duration(k.host.Now() - x.ended)
		switch {
		case !x.over, x.err != nil && since < Retry:
			return
		case x.err == nil && asked <= x.slot && since < grace:
			return
		}
	}
	if k.store != nil && k.leavesToLeader(peer) { // each store would write a copy of its state
		return
	}
	x := &send{peer: peer, acks: make(chan Ack, acksMax)}
	if k.store != nil {
		x.need = max(min(asked, k.host.Applied()), wire.Slot(k.store.trimmed.Load()))
	}
	t.byPeer[peer] = x
	if k.steps != nil {
		k.steps.sends = append(k.steps.sends, x)
		return
	}
	k.host.Go(func() { k.finish(x, k.run(x)) })
}

// leaderFirst is how long a peer gets to find the leader, before a follower serves it.
const leaderFirst = 4 * Retry

// requests holds the times of the first and the latest in a series of requests.
type requests struct{ first, last int64 }

// leavesToLeader reports whether to ignore a peer's request for now. A node that has just started asks every peer until it
// hears from the leader. The caller must hold sends.mu.
func (k *Keeper) leavesToLeader(peer wire.NodeID) bool {
	if !k.follows() {
		return false
	}
	now := k.host.Now()
	r, ok := k.sends.asked[peer]
	if !ok || now-r.last > int64(grace) {
		r.first = now
	}
	r.last = now
	k.sends.asked[peer] = r
	return now-r.first < int64(leaderFirst)
}

func (k *Keeper) follows() bool { return k.c.Follows != nil && k.c.Follows() }

// Acked passes a peer's acknowledgement to the transfer for that peer. It never blocks.
func (k *Keeper) Acked(peer wire.NodeID, a Ack) {
	k.sends.mu.Lock()
	x := k.sends.byPeer[peer]
	k.sends.mu.Unlock()
	if x == nil {
		return
	}
	await.Offer(x.acks, a) // acknowledgements are cumulative, so dropping one is harmless
}

// installed ends the transfer to a peer whose chosen prefix shows that it has installed the snapshot. If its last
// acknowledgement was lost, the transfer would otherwise hold up a newer one until the next retransmission.
func (k *Keeper) installed(peer wire.NodeID, prefix wire.Slot) {
	k.sends.mu.Lock()
	defer k.sends.mu.Unlock()
	if x := k.sends.byPeer[peer]; x != nil && !x.over && x.slot != 0 && x.slot == prefix {
		await.Offer(x.acks, Ack{Slot: x.slot, Offset: x.total, Total: x.total})
	}
}

// run performs one transfer. It sends the newest valid snapshot until the peer has all of it.
func (k *Keeper) run(x *send) error {
	for k.awaits(x) {
		select {
		case <-k.host.Stopping():
			return ErrStopping
		case <-time.After(Retry / 10):
		}
	}
	if err := k.open(x); err != nil {
		return err
	}
	retry := time.NewTicker(Retry)
	defer retry.Stop()
	for !x.file.Done() {
		err := k.push(x)
		if err != nil {
			return err
		}
		select {
		case <-k.host.Stopping():
			return ErrStopping
		case a := <-x.acks:
			err = k.acked(x, a)
		case <-retry.C:
			err = k.retry(x)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// open opens the newest good snapshot.
func (k *Keeper) open(x *send) error {
	x.began = k.host.Now()
	if err := x.failed.Load(); err != nil {
		return *err
	}
	file, err := k.Latest()
	if err != nil {
		return err
	}
	if file.Meta.Slot < x.need {
		return errOutdated
	}
	if x.file, err = snapshot.NewSender(file, flow.WindowMax); err != nil {
		return err
	}
	k.sends.mu.Lock()
	x.slot, x.total = x.file.Slot(), x.file.Total()
	k.sends.mu.Unlock()
	k.c.Sending.Add(1)
	k.needed(x.peer, x.slot, int64(x.file.Total()))
	x.buf, x.window = make([]byte, wire.SnapChunkBytes), firstWindow
	x.heard = k.host.Now() // verifying a large file takes long
	return nil
}

// push sends as many chunks as the link has room for. Two are allowed even on a full link, so that it never idles
// and the log cannot starve the transfer.
func (k *Keeper) push(x *send) error {
	s, link := x.file, k.host.Link(x.peer)
	// The peer drops what it has no memory for. It probably has as much as this node.
	all := uint64(min(k.c.ChunkMemory.Share()*3/4, flow.WindowMax))
	x.window = min(x.window, max(firstWindow, all/uint64(k.c.Sending.Load())))
	for {
		unacked := max(x.sent, s.Acked()) - s.Acked()
		if unacked >= x.window || link.Window == 0 && unacked >= firstWindow ||
			link.Window != 0 && link.Backlog >= 2*link.Window && unacked >= 2*wire.SnapChunkBytes {
			return nil
		}
		offset, n, err := s.Next(x.buf)
		if err != nil || n == 0 {
			return err
		}
		x.sent, x.pushed, link.Backlog = offset+uint64(n), k.host.Now(), link.Backlog+n
		k.host.Send(x.peer, &wire.Message{Kind: wire.KindSnapChunk, Slot: s.Slot(), Offset: offset, Total: s.Total(),
			Data: x.buf[:n]})
	}
}

// acked handles an acknowledgement.
func (k *Keeper) acked(x *send, a Ack) error {
	if a.Slot != x.file.Slot() {
		return nil // belongs to an earlier transfer
	}
	if plant.Is(plant.TransferAcksIgnored) {
		a.Offset = 0
	}
	before := x.file.Acked()
	if err := x.file.Ack(a.Offset, a.Total); err != nil {
		return err
	}
	if progress := x.file.Acked() - before; progress > 0 {
		x.window, x.retries = x.window+min(progress, wire.SnapChunkBytes), 0
	}
	x.heard, x.quiet = k.host.Now(), 0
	k.needed(x.peer, x.slot, int64(a.Total))
	return nil
}

// retry is called once per Retry interval. It retransmits if the acknowledgements have stopped although the link no
// longer holds a chunk.
func (k *Keeper) retry(x *send) error {
	link := k.host.Link(x.peer)
	held := link.Backlog > 0 && k.host.Now()-int64(link.Held) <= x.pushed
	if held && link.Busy {
		x.heard = k.host.Now()
	}
	if k.host.Now()-x.heard > int64(giveUp) {
		return fmt.Errorf("engine: node %d has acknowledged nothing for %v", x.peer, giveUp)
	}
	if held {
		x.quiet = 0
		return nil
	}
	if x.quiet >= 1<<x.retries {
		x.file.Retry()
		x.sent, x.window = x.file.Acked(), 2*wire.SnapChunkBytes
		x.quiet, x.retries = 0, min(x.retries+1, retriesDoubled)
		if x.file.Acked() == 0 {
			x.restarts++
		}
	}
	if x.restarts > restartsMax { // the file may have been corrupted since it was verified
		return fmt.Errorf("engine: node %d keeps rejecting the snapshot", x.peer)
	}
	x.quiet++
	return nil
}

// finish records and logs the outcome of a transfer.
func (k *Keeper) finish(x *send, err error) {
	k.used()
	now := k.host.Now()
	bytes := uint64(0)
	if x.file != nil {
		bytes = x.file.Total()
		k.c.Sending.Add(-1)
		_ = x.file.Close() // the file was only read
	}
	t := &k.sends
	t.mu.Lock()
	x.over, x.err, x.ended = true, err, now
	x.file, x.buf = nil, nil
	was, short := t.short, fileutil.ShortageOf(err)
	t.short = short
	t.mu.Unlock()
	log := k.c.Log.With("peer", uint32(x.peer), "slot", uint64(x.slot))
	switch {
	case errors.Is(err, ErrStopping):
	case short != fileutil.NoShortage:
		if short != was { // log only once, because retries are frequent
			log.Error("snapshot not sent: "+short.String(), "err", err, "do", short.Remedy())
		}
	case err != nil:
		log.Warn("snapshot not sent", "err", err)
	default:
		k.Count.Sent.Add(1)
		log.Info("snapshot sent", "bytes", bytes, "took", time.Duration(now-x.began))
	}
}
