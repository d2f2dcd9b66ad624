package snapshotter

import (
	"sync"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// The log is kept for a peer until it has not asked for grace, or has made no progress for stuckAfter.
const (
	grace      = 10 * time.Second
	stuckAfter = time.Minute
)

// needs tracks the peers that are catching up from the log.
type needs struct {
	mu     sync.Mutex
	byPeer map[wire.NodeID]need
}

// need says that a peer needs the slots above slot.
type need struct {
	slot     wire.Slot
	at       int64 // when the peer last showed that it is catching up, as a Host.Now time
	moved    int64 // when it last made progress
	snapshot int64 // size of the snapshot that it was sent, or 0
}

// Fetching notes that a peer asks for the slots above its chosen prefix.
func (k *Keeper) Fetching(peer wire.NodeID, prefix wire.Slot) {
	k.needed(peer, prefix, 0)
	k.installed(peer, prefix)
}

// needed notes that a peer needs the slots above s, or above a later slot that it has or is being sent. snapshot is the
// size of the snapshot that it is receiving, or 0.
func (k *Keeper) needed(peer wire.NodeID, s wire.Slot, snapshot int64) {
	k.needs.mu.Lock()
	defer k.needs.mu.Unlock()
	n, now := k.needs.byPeer[peer], k.host.Now()
	if now-n.at > int64(grace) {
		n = need{moved: now}
	}
	if s > n.slot || snapshot != 0 {
		n.moved = now
	}
	k.needs.byPeer[peer] = need{max(n.slot, s), now, n.moved, max(n.snapshot, snapshot)}
}

// Unreadable records that slot s cannot be read from the log. A peer that needs it must get a snapshot, so pin no longer
// keeps it.
func (k *Keeper) Unreadable(s wire.Slot) { k.unreadable.Store(max(k.unreadable.Load(), uint64(s))) }

// pin lowers the trim point to keep the log that peers need to catch up. Otherwise a peer would need another snapshot as
// soon as it has one, and might never finish.
//
// If a peer's link carries more than the clients write, the log grows by less than the size of the snapshot while the
// peer receives it, and shrinks from then on. The log is trimmed anyway once it is well beyond that, or the disk is
// nearly full.
func (k *Keeper) pin(trim wire.Slot) wire.Slot {
	pinned, logBytes, bound := trim, k.host.LogBytes(), k.c.PinMax+k.interval()+k.Stretch()-k.c.Every
	fits := func(snapshot int64) bool {
		if !k.affords(logBytes) {
			return false
		}
		return logBytes <= bound || k.c.LogOnDisk && logBytes <= bound+2*max(snapshot, k.nextSize()) && k.spacious()
	}
	pinned = k.forSlowMember(pinned, logBytes)
	k.sends.mu.Lock()
	for _, x := range k.sends.byPeer {
		if !x.over && x.slot == 0 && fits(0) { // it has not picked its snapshot yet
			pinned = 0
		}
	}
	k.sends.mu.Unlock()
	k.needs.mu.Lock()
	for peer, n := range k.needs.byPeer {
		switch now := k.host.Now(); {
		case now-n.at > int64(grace):
			delete(k.needs.byPeer, peer)
		case now-n.moved > int64(stuckAfter):
		case fits(n.snapshot):
			pinned = min(pinned, n.slot)
		}
	}
	k.needs.mu.Unlock()
	if pinned = max(pinned, min(trim, wire.Slot(k.unreadable.Load()))); pinned < trim {
		k.host.Covered(trim)
	}
	return pinned
}

// spacious reports whether the disk has space for the log to grow until it is next trimmed, and for the next snapshot.
func (k *Keeper) spacious() bool {
	free := k.free()
	return free == UnknownSpace || free > 2*k.everyMax()+k.nextSize()
}

// nextSize estimates the size of the next snapshot. A store may never have written one.
func (k *Keeper) nextSize() int64 {
	if k.store != nil && k.c.StateBytes != nil {
		return k.c.StateBytes()
	}
	return k.size.Load()
}

// free returns the free bytes on the disk, or UnknownSpace.
func (k *Keeper) free() int64 {
	if k.c.Free == nil {
		return UnknownSpace
	}
	return k.c.Free()
}
