package sim

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal"
)

// This file simulates power losses.

// relaxed reports whether the fsync policy lets nodes act on records before they are synced.
func (w *world) relaxed() bool { return w.k.Fsync.Mode != wal.Always }

// powerLoss reboots the machine of a stopped node. A random part of the unsynced data survives.
func (p *proc) powerLoss() { p.loseUnsynced(pick(p.w.rng, memfs.Losses()...), p.w.rng.Uint64()) }

// tearWrite cuts the power of a running node so that only a part of its last write survives. The node restarts later.
func (p *proc) tearWrite() {
	p.kill()
	var seed uint64
	for range 8 { // most choices of sectors keep all of a short write, or nothing of it
		seed = p.w.rng.Uint64()
		image := p.disk.mem.Clone()
		image.PowerLoss(memfs.KeepSectors, seed)
		if p.hasUnfinishedWrite(image) {
			break
		}
	}
	p.loseUnsynced(memfs.KeepSectors, seed)
	p.restartLater()
}

// hasUnfinishedWrite reports whether the log in an image of p's disk ends in a partial write.
func (p *proc) hasUnfinishedWrite(image *memfs.FS) bool {
	report, err := wal.InspectFS(image, p.disk.wal, nil)
	return err == nil && report.Verdict.Unfinished
}

// loseUnsynced reboots the machine of a stopped node. With relaxed fsync, that loses acknowledged records. If the other
// nodes could not restore them, nothing would be left to check, so the kernel has then written them all in time. The node
// cannot know that, and must come back without an operator in both cases.
func (p *proc) loseUnsynced(loss memfs.Loss, seed uint64) {
	w, s := p.w, &p.lossState
	p.disk.armed = 0
	p.disk.boots++
	if w.relaxed() {
		w.counts["reboots with relaxed fsync"]++
		if !p.disk.unsynced || w.nemesis.over || !w.survivesAnotherLossOf(p) {
			p.disk.mem.Reboot()
			return
		}
		w.counts["reboots that lost acknowledged records"]++
		onlyUnsynced := !p.hasDamage()
		p.markDataLoss()
		s.lostUnsynced = true
		s.onlyUnsynced = onlyUnsynced
	}
	w.injected("power losses")
	w.note(p.id, 0, "power loss", uint64(loss), 0, 0)
	s.lostPower = true
	s.garbled = s.garbled || loss == memfs.KeepGarbage
	p.disk.mem.PowerLoss(loss, seed)
	if w.k.strict && p.hasUnfinishedWrite(p.disk.mem.Clone()) {
		s.garbled = true
		w.counts["unfinished writes taken for damage"]++
	}
	p.disk.unsynced = false
	clear(p.disk.dirty)
	for _, o := range w.oracles { // an interrupted commit of a store may have survived
		k := o.known(p.disk)
		k.snap = max(k.snap, p.disk.storeIn(p.disk.mem, o.g))
	}
	if len(p.disk.named) > 0 { // a name that has survived counts once the next start has synced it
		left, _ := p.disk.mem.Clone().List(p.disk.snap) // the clone has no faults
		maps.DeleteFunc(p.disk.named, func(name string, _ snapshotID) bool { return !slices.Contains(left, filepath.Base(name)) })
	}
}
