package snapshotter

import (
	"errors"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// A later build may be unable to execute the log from before the state machine's version rose. So the state is saved then, and
// an empty peer gets a snapshot instead of that log. The log is not trimmed, because subscribers and lagging peers use it.
// The same goes for the log before a typed state's loaded snapshot, because its commands may have been edited since.

// ErrNoSave is the error of a state machine that takes no snapshots by design.
var ErrNoSave = errors.New("engine: Simple.Save is not set")

// VersionRose notes that the version rose in slot s, so that a snapshot is due. Only the applier may call it.
func (k *Keeper) VersionRose(s wire.Slot) {
	k.versionRose.Store(uint64(s))
	k.VersionFrom(s)
}

// VersionFrom notes that the slots up to s may belong to an earlier version or build. Only the applier may call it.
func (k *Keeper) VersionFrom(s wire.Slot) { k.versionFrom.Store(uint64(s)) }

// SupplyFrom makes an empty peer get a snapshot of slot s or a later one, which must be applied, instead of the log.
func (k *Keeper) SupplyFrom(s wire.Slot) {
	raise := func(slot *aligned.Uint64) { // if the applier stores a slot meanwhile, that one is no earlier
		old := slot.Load()
		slot.CompareAndSwap(old, max(old, uint64(s)))
	}
	if k.store == nil && s > k.Newest() { // a store writes a snapshot for each transfer
		raise(&k.versionRose)
	}
	raise(&k.versionFrom)
}

// VersionUnsaved reports whether a restart would execute slots of an earlier version.
func (k *Keeper) VersionUnsaved() bool { return k.versionRose.Load() > uint64(k.Durable()) }

// LeavesEmptyToLeader reports whether a follower should ignore an empty peer's request, so that the peer gets the leader's
// state even if the replicas differ. A recovery request goes to the leader too. A peer that cannot hear the leader keeps
// sending a Fetch, which is therefore ignored only at first.
func (k *Keeper) LeavesEmptyToLeader(peer wire.NodeID, request wire.Kind) bool {
	if !k.follows() {
		return false
	}
	k.sends.mu.Lock()
	defer k.sends.mu.Unlock()
	return request == wire.KindHealRequest || k.leavesToLeader(peer)
}

// ServeEmpty handles a peer's request for the first slot. It returns false if the peer should get the log, which is also
// the only way to catch up while the snapshot that it needs cannot be written.
func (k *Keeper) ServeEmpty(peer wire.NodeID) bool {
	from := wire.Slot(k.versionFrom.Load())
	unwritable := k.Fault() != "" && k.Newest() < from
	if from == 0 || unwritable || k.foundNoSnapshot(peer) {
		return false
	}
	if !k.VersionUnsaved() { // otherwise the peer asks again
		k.Send(peer, from)
	}
	return true
}

// foundNoSnapshot reports whether a transfer to the peer has just failed because no snapshot could be opened.
func (k *Keeper) foundNoSnapshot(peer wire.NodeID) bool {
	k.sends.mu.Lock()
	defer k.sends.mu.Unlock()
	x := k.sends.byPeer[peer]
	return x != nil && x.over && x.slot == 0 && k.host.Now()-x.ended < int64(grace)
}
