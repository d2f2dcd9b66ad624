package sim

import (
	"maps"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
)

// rollBack stops a node, copies its directory and restarts the node. Later it restores the copy, as an operator might
// restore a backup (docs/faults.md F21). The node has then lost its recent votes and must recover before it votes
// again.
func (n *nemesis) rollBack(p *proc) {
	if n.cannotLoseData(p) || p.hasDamage() || p.oldBuild {
		return
	}
	copied := p.d.Tell(p.id, transport.Standing{})
	p.crash(false)
	image, dirty, named := p.disk.mem.Clone(), maps.Clone(p.disk.dirty), maps.Clone(p.disk.named)
	disk := p.disk
	p.restartWithin(50 * time.Millisecond)
	n.w.after(n.w.between(100*time.Millisecond, time.Second), func() {
		if n.over || p.d == nil || p.disk != disk || n.cannotLoseData(p) || !n.w.knownAsOlder(p, copied) {
			return
		}
		n.w.sampleFeatures()
		p.crash(false)
		p.disk.mem, p.disk.dirty, p.disk.named = image, dirty, named
		p.markDataLoss()
		p.lossState.unaware, p.lossState.rolledBack = true, true
		n.w.injected("directories rolled back")
		p.restartWithin(100 * time.Millisecond)
	})
}

// knownAsOlder reports whether every peer would notice if p restarted from an old copy of its directory. copied is the
// identity that p had when the copy was made. A peer notices only if it has seen p start since then.
func (w *world) knownAsOlder(p *proc, copied transport.Standing) bool {
	for _, q := range w.procs {
		if q != p && (q.d == nil || q.oldBuild || q.hasDamage() ||
			q.d.Tell(p.id, copied).Flags&transport.Older == 0) {
			return false
		}
	}
	return true
}
