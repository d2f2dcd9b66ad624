package sim

import (
	"maps"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
)

// rollBack stops a node, copies its directory and restarts the node. Later it restores the copy, as an operator might
// restore a backup (docs/reference/faults.md F21). The node has then lost its recent votes and must recover before it
// votes again.
func (n *nemesis) rollBack(p *proc) {
	if n.cannotLoseData(p) || p.hasDamage() || n.w.upgrading() {
		return
	}
	copied := p.d.Tell(p.id, transport.Standing{})
	p.crash(false)
	image, dirty, named := p.disk.mem.Clone(), maps.Clone(p.disk.dirty), maps.Clone(p.disk.named)
	disk := p.disk
	p.restartWithin(50 * time.Millisecond)
	var restore func()
	restore = func() {
		if n.over || p.disk != disk {
			return
		}
		if p.d == nil || n.cannotLoseData(p) || !n.w.knownAsOlder(p, copied) {
			n.w.after(50*time.Millisecond, restore)
			return
		}
		n.w.sampleFeatures()
		p.crash(false)
		p.disk.mem, p.disk.dirty, p.disk.named = image, dirty, named
		p.markDataLoss()
		if p.hasVoted() {
			p.lossState.unaware, p.lossState.rolledBack, p.lossState.neverVoted = true, true, 0
		} else { // a node that has never been a voter has lost no votes, and may be promoted later
			p.disk.known, p.lossState.doomed, p.lossState.olderCopy = n.w.newDurable(), p.mayVote(), true
		}
		n.w.injected("directories rolled back")
		p.restartWithin(100 * time.Millisecond)
	}
	n.w.after(n.w.between(50*time.Millisecond, 500*time.Millisecond), restore)
}

// knownAsOlder reports whether every voter would notice if p restarted from an old copy of its directory. copied is the
// identity that p had when the copy was made. A peer notices only if it has seen p start since then.
func (w *world) knownAsOlder(p *proc, copied transport.Standing) bool {
	for _, q := range w.procs {
		if q != p && q.hasVoted() && (q.d == nil || q.oldBuild || q.hasDamage() ||
			q.d.Tell(p.id, copied).Flags&transport.Older == 0) {
			return false
		}
	}
	return true
}
