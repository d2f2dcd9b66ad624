package snapshotter

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

const (
	// Retry is how long a sender waits for an acknowledgement before it sends again, and giveUp how long it goes on without any.
	Retry  = 500 * time.Millisecond
	giveUp = 15 * time.Second

	// acksMax bounds the acknowledgements that wait for a sender.
	acksMax = 16

	// anewMax is how often a sender begins at the first byte again before it gives up. The next one sends the newest snapshot that is
	// good by then.
	anewMax = 10

	// grace is how long after its end a transfer still keeps the log from being trimmed past its snapshot: the receiver has to
	// restore it and to ask for what follows.
	grace = 10 * time.Second
)

// sends are the snapshots that the group sends: a goroutine for each, at most one for each peer. Loops and connections only leave
// notes here.
type sends struct {
	mu     sync.Mutex
	byPeer map[wire.NodeID]*send
	short  transient.Cause // why none can be sent for now, as was logged
}

// send is one peer's, under way or just ended.
type send struct {
	peer  wire.NodeID
	acks  chan Ack
	slot  wire.Slot // of the snapshot; 0: not known yet
	over  bool
	err   error // why it came to nothing, if over; nil: the peer has the snapshot
	ended int64 // Host.Now, if over

	// Of the goroutine that sends.
	file  *snapshot.Sender // nil: not open
	buf   []byte
	began int64 // Host.Now
	heard int64 // Host.Now of the last acknowledgement
	quiet bool  // none came since the last look
	anew  int   // times it began at the first byte again
}

// Ack is a peer's word that it has every byte below Offset.
type Ack struct {
	Slot   wire.Slot
	Offset uint64
	Total  uint64
}

// Send sends a snapshot to a peer that asked for a slot which is not in the log any more. It does nothing if one is under way, if
// the peer is still busy restoring the last one, or if that has failed a moment ago.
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
	x := &send{peer: peer, acks: make(chan Ack, acksMax)}
	t.byPeer[peer] = x
	if k.steps != nil {
		k.steps.sends = append(k.steps.sends, x)
		return
	}
	k.host.Go(func() { k.finish(x, k.run(x)) })
}

// Acked passes on a peer's acknowledgement. It never blocks.
func (k *Keeper) Acked(peer wire.NodeID, a Ack) {
	k.sends.mu.Lock()
	x := k.sends.byPeer[peer]
	k.sends.mu.Unlock()
	if x == nil {
		return
	}
	select {
	case x.acks <- a:
	default: // acknowledgements repeat what the ones before them said
	}
}

// pin returns the slot up to which the log may be trimmed, at most trim. It is not past a snapshot that a peer is receiving or has
// just received: the peer would need another one at once, and so on for ever. What is kept for peers is bounded by Config.PinMax
// and what lies between two large snapshots; beyond that a peer gets its next snapshot.
func (k *Keeper) pin(trim wire.Slot) wire.Slot {
	t := &k.sends
	t.mu.Lock()
	defer t.mu.Unlock()
	bound := k.c.PinMax + k.interval() - k.c.Every
	for peer, x := range t.byPeer {
		if x.over && k.host.Now()-x.ended > int64(grace) {
			delete(t.byPeer, peer)
			continue
		}
		if x.slot < trim && k.host.LogBytes() <= bound {
			trim = x.slot
		}
	}
	return trim
}

// run is the goroutine of one transfer: it sends the newest good snapshot, a few pieces at a time, until the peer has all of it.
func (k *Keeper) run(x *send) error {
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
	file, err := k.Latest()
	if err != nil {
		return err
	}
	if x.file, err = snapshot.NewSender(file, 0); err != nil {
		return err
	}
	k.sends.mu.Lock()
	x.slot = x.file.Slot()
	k.sends.mu.Unlock()
	x.buf = make([]byte, wire.SnapChunkBytes)
	x.heard = x.began
	return nil
}

// push sends the pieces that may be under way.
func (k *Keeper) push(x *send) error {
	s := x.file
	for {
		offset, n, err := s.Next(x.buf)
		if err != nil || n == 0 {
			return err
		}
		k.host.Send(x.peer, &wire.Message{Kind: wire.KindSnapChunk, Slot: s.Slot(), Offset: offset, Total: s.Total(), Data: x.buf[:n]})
	}
}

// acked handles an acknowledgement.
func (k *Keeper) acked(x *send, a Ack) error {
	if a.Slot != x.file.Slot() {
		return nil // of an earlier transfer
	}
	if plant.Is(plant.TransferAcksIgnored) {
		a.Offset = 0
	}
	if err := x.file.Ack(a.Offset, a.Total); err != nil {
		return err
	}
	x.heard, x.quiet = k.host.Now(), false
	return nil
}

// retry is called each time that Retry has passed: it sends again what two calls in a row find unanswered.
func (k *Keeper) retry(x *send) error {
	if k.host.Now()-x.heard > int64(giveUp) {
		return fmt.Errorf("engine: node %d acknowledges nothing for %v", x.peer, giveUp)
	}
	if x.quiet {
		x.file.Retry()
		if x.file.Acked() == 0 {
			x.anew++
		}
	}
	if x.anew > anewMax { // this file may have rotted since it was verified
		return fmt.Errorf("engine: node %d refuses the snapshot again and again", x.peer)
	}
	x.quiet = true
	return nil
}

// finish ends a transfer, well or with an error.
func (k *Keeper) finish(x *send, err error) {
	now := k.host.Now()
	bytes := uint64(0)
	if x.file != nil {
		bytes = x.file.Total()
		_ = x.file.Close() // it was read only
	}
	t := &k.sends
	t.mu.Lock()
	x.over, x.err, x.ended = true, err, now
	x.file, x.buf = nil, nil
	was, short := t.short, transient.Of(err)
	t.short = short
	t.mu.Unlock()
	log := k.c.Log.With("peer", uint32(x.peer), "slot", uint64(x.slot))
	switch {
	case errors.Is(err, ErrStopping):
	case short != transient.None:
		if short != was { // it is tried again soon, and often
			log.Error("snapshot not sent: "+short.String(), "err", err, "do", short.Remedy())
		}
	case err != nil:
		log.Warn("snapshot not sent", "err", err)
	default:
		k.Count.Sent.Add(1)
		log.Info("snapshot sent", "bytes", bytes, "took", time.Duration(now-x.began))
	}
}
