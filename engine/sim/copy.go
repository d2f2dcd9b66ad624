package sim

import (
	"maps"
	"time"
)

// This file simulates data directories that a tool such as cp has copied. Unlike a rollback of the whole volume
// (rollback.go), such a copy shows in the file system, so it must be survived whatever the peers remember.

// IsCopy implements identity.CopyDetector.
func (f *diskFS) IsCopy(string) bool {
	if f.d.isCopy {
		f.d.w.counts["copies detected"]++
	}
	return f.d.isCopy
}

// MarkHome implements identity.CopyDetector.
func (f *diskFS) MarkHome(string) {
	if !f.dead {
		f.d.isCopy = false
	}
}

// restoreCopy copies the directory of a running node, and soon restarts the node on that copy. The copy may have the same
// start count as the original, and lacks the votes that the node has cast since.
func (n *nemesis) restoreCopy(p *proc) {
	w, disk := n.w, p.disk
	possible := func() bool {
		return !n.over && p.disk == disk && p.d != nil && p.hasVoted() && !n.cannotLoseData(p) && !p.hasDamage() &&
			!w.awaitsBootstrap()
	}
	if !possible() {
		return
	}
	image, dirty, named := disk.mem.Clone(), maps.Clone(disk.dirty), maps.Clone(disk.named)
	image.Reboot()
	w.after(w.between(0, 300*time.Millisecond), func() {
		if !possible() {
			return
		}
		w.sampleFeatures()
		p.crash(false)
		disk.mem = image
		disk.dirty = dirty
		disk.named = named
		disk.isCopy = true
		p.markDataLoss()
		w.injected("directories replaced by a copy")
		p.restartWithin(100 * time.Millisecond)
	})
}

// moveDirs stops one node or all of them cleanly, and restarts them on copies, as after a move to larger disks. Nothing is
// lost, so no operator helps, unless a single node is a quorum.
func (n *nemesis) moveDirs(p *proc) {
	w := n.w
	if w.awaitsBootstrap() || w.needsAllLinks() { // a copy may need an answer from every peer
		return
	}
	all := w.chance(2)
	for _, q := range w.procs {
		if q != p && !all || q.d == nil || q.lossState.recovering != 0 || q.disk.filesFor > 0 {
			continue
		}
		q.restartCleanly()
		if q.d == nil {
			q.disk.isCopy = true
			q.disk.moved = true
			w.counts["directories moved"]++
		}
	}
}
