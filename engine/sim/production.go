package sim

import (
	"math/rand/v2"

	"github.com/paxbench/paxbench/engine/paxos"
)

// This file aims the schedules at the configuration for production (docs/reference/guarantees.md).

// productionStream and strictStream select the random streams of wantsProduction and pickStrict.
const (
	productionStream = 0x940d
	strictStream     = 0x5791
)

// wantsProduction reports whether the schedule must have the configuration for production. Half of them must, and a few
// more have it by chance.
func wantsProduction(seed uint64) bool {
	return rand.New(rand.NewPCG(seed, productionStream)).IntN(2) == 0
}

// isProduction reports whether the settings are for production. The handshake stands for the built-in transport.
func (k *Knobs) isProduction() bool {
	multi := k.Mode == paxos.ModeMulti && k.Learn == paxos.LearnOne
	majority := k.Quorums == paxos.Quorums{} && len(k.Auxiliary) == 0
	return multi && majority && k.Standing && k.Fsync == always
}

// pickStrict sets Config.StrictTornTail in a sixth of the schedules that allow it.
func (k *Knobs) pickStrict(seed uint64) {
	k.strict = k.Fsync == always && rand.New(rand.NewPCG(seed, strictStream)).IntN(6) == 0
}

// knownHalts lists the known lacks of progress outside production. Every change to the engine changes the schedules, so an
// entry describes the halted node, and its seed shows it on one release.
var knownHalts = []struct {
	row     string // how its row in docs/reference/faults.md begins
	release string
	seed    uint64
	applies func(*proc) bool
}{
	{"With a quorum of one node, a directory is moved before its first promise", "v0.7.0", 1798852712627, func(p *proc) bool {
		return p.w.k.needsAll() && p.movedBeforePromising() && !p.lossState.lostData
	}},
}

// knownHalt returns the row of knownHalts that explains v, or "". A row explains only an endless recovery outside production.
func (w *world) knownHalt(v *Violation) string {
	p := w.proc(v.Node)
	if p == nil || p.d == nil {
		return ""
	}
	if v.Property != "L5" || w.k.isProduction() {
		return ""
	}
	for _, known := range knownHalts {
		if known.applies(p) {
			return known.row
		}
	}
	return ""
}
