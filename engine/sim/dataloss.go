package sim

import (
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// This file injects data loss: sectors that go bad under a running node, and directories that are wiped. The number
// of damaged nodes is limited, so that the intact nodes can always restore the lost data (see tolerates).

// cannotLoseData reports whether a data-loss fault must skip p, because p has already lost data or the cluster could
// not survive another loss.
func (n *nemesis) cannotLoseData(p *proc) bool {
	return p.lossState.lostData || p.lossState.doomed || p.lossState.recovering != 0 || !n.w.survivesLossOf(p)
}

// survivesLossOf reports whether the cluster can carry on if p loses its data now.
func (w *world) survivesLossOf(p *proc) bool {
	// With membership changes, p may be replaced instead of recovering. That is not survivable while another initial
	// member has yet to complete its first start, because it may need an answer from p.
	return w.tolerates(p) && !(w.k.Changes && w.awaitsBootstrap())
}

// survivesAnotherLossOf is like survivesLossOf, but p may have lost data already.
func (w *world) survivesAnotherLossOf(p *proc) bool {
	if p.needsPeers() {
		return !p.staysDown && w.survivesLossOf(nil)
	}
	return w.survivesLossOf(p)
}

// awaitsBootstrap reports whether an initial member still needs its peers to confirm that it has never voted.
func (w *world) awaitsBootstrap() bool {
	return slices.ContainsFunc(w.procs, func(p *proc) bool {
		startsOver := p.lossState.outdated && !p.savedIdentity().Confirmed // see looksForeign
		return (p.awaitsPeers || startsOver) && !p.joined() && !p.lost
	})
}

// markDataLoss records that p's disk may have lost acknowledged records. It also clears acceptTorn, because the node
// must now recover those records from its peers rather than ignore the damaged end of its log.
func (p *proc) markDataLoss() {
	p.lossState.lostData, p.lossState.newLoss = true, true
	p.lossState.recovered = 0
	p.lossState.onlyUnsynced = false
	p.history.losses++
	clear(p.disk.seen)
	p.acceptTorn = false
}

// wipeDir deletes a node's log, and sometimes its snapshots too, or only its stores (docs/reference/faults.md F20,
// F32). Unless it is unattended, the node then refuses to start.
func (n *nemesis) wipeDir(p *proc) {
	if n.cannotLoseData(p) || n.w.k.unattended && !p.isRemembered() {
		return
	}
	p.crash(n.w.chance(2))
	p.restartLater()
	if p.onDisk() && n.w.chance(2) {
		p.wipeStores()
		n.w.counts["stores wiped"]++
	} else {
		p.empty(n.w.chance(2))
		if n.w.k.unattended {
			p.markEmpty()
		}
	}
	p.markDataLoss()
	n.w.injected("directories emptied for good")
}

// empty deletes the log of a stopped node. If its argument is true, it also deletes the snapshots and the stores.
func (p *proc) empty(everything bool) {
	dirs := []string{p.disk.wal}
	if everything {
		dirs = append(dirs, p.disk.snap)
		for _, o := range p.w.oracles {
			if names, _ := p.disk.mem.List(p.disk.storeDir(o.g)); len(names) > 0 {
				dirs = append(dirs, p.disk.storeDir(o.g))
			}
		}
	}
	for _, dir := range dirs {
		for _, name := range p.w.list(p, dir) {
			must(p.disk.mem.Remove(filepath.Join(dir, name)))
		}
		must(p.disk.mem.SyncDir(dir))
	}
}

// damageLiveDisk damages one sector of a running node's log or snapshots (docs/reference/faults.md F16-F19). The node
// notices the damage at its next start or when it sends the snapshot to a peer. It never notices if the sector is no
// longer needed.
func (n *nemesis) damageLiveDisk(p *proc) {
	if n.w.relaxed() || n.cannotLoseData(p) {
		return
	}
	var files []string
	for _, dir := range []string{p.disk.wal, p.disk.snap} {
		for _, name := range n.w.list(p, dir) {
			if ext := filepath.Ext(name); ext == ".wal" || dir == p.disk.snap && ext != ".tmp" && ext != ".part" {
				files = append(files, filepath.Join(dir, name))
			}
		}
	}
	if len(files) == 0 {
		return
	}
	name := files[n.w.rng.IntN(len(files))]
	if !n.damageSector(p, name) {
		return
	}
	n.w.injected("sectors decayed under a running node")
	p.markDataLoss()
	if n.w.chance(2) {
		p.after(n.w.between(0, 300*time.Millisecond), func() {
			if p.d != nil && !n.w.faultsOver {
				// Do not crash the node after the fault phase has ended. It could still be down when the final check
				// compares the replicas.
				p.crash(n.w.chance(3))
				p.restartLater()
			}
		})
	}
}

// damageSector damages a random sector of a file, ignoring any all-zero sectors at its end. It returns false if the
// file is unreadable or holds no data.
func (n *nemesis) damageSector(p *proc, name string) bool {
	mem, rng := p.disk.mem, n.w.rng
	content, err := vfs.ReadFile(mem, name)
	used := int64(len(content)+vfs.SectorSize-1) / vfs.SectorSize
	for used > 0 && allZero(content[(used-1)*vfs.SectorSize:min(used*vfs.SectorSize, int64(len(content)))]) {
		used--
	}
	if err != nil || used == 0 {
		return false
	}
	s := rng.Int64N(used)
	sector := content[s*vfs.SectorSize : min((s+1)*vfs.SectorSize, int64(len(content)))]
	was := string(sector)
	kind := rng.IntN(4)
	switch kind {
	case 0:
		clear(sector)
	case 1: // a misdirected write
		from := rng.Int64N(used) * vfs.SectorSize
		copy(sector, content[from:])
	case 2:
		mem.Unreadable(name, s)
		n.w.counts["sectors made unreadable"]++
		return true
	}
	if string(sector) == was {
		sector[rng.IntN(len(sector))] ^= 1 << rng.IntN(8)
	}
	damaged := string(sector)
	mem.Corrupt(name, func(b []byte) []byte {
		copy(b[s*vfs.SectorSize:], damaged)
		return b
	})
	return true
}

func allZero(p []byte) bool {
	return !slices.ContainsFunc(p, func(b byte) bool { return b != 0 })
}

// bootstrapSoon schedules a start of the stopped node with Config.Bootstrap set, as on its first start.
func (p *proc) bootstrapSoon() {
	p.runID++ // cancel any pending restart
	p.bootstraps = true
	for _, o := range p.w.oracles {
		if !p.mayVote() {
			delete(o.grants, p.id) // the node is not a voter, so no lease depends on its grant
		}
	}
	p.restartWithin(100 * time.Millisecond)
}

// isRefusal reports whether err means that the node refused to start because its directory is damaged, incomplete or
// belongs to another node.
func isRefusal(err error) bool {
	return errors.As(err, new(*wal.CorruptError)) || errors.As(err, new(*wal.IdentityError)) || errors.As(err, new(*engine.MissingError)) ||
		errors.Is(err, wal.ErrNotBootstrapped) || errors.Is(err, wal.ErrHistory) || errors.Is(err, engine.ErrAlone)
}
