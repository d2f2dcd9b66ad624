package sim

import (
	"github.com/paxbench/paxbench/engine/internal/numbering"
	levelOf "github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// This file follows the jump of a recovered cluster's slots; see package numbering. The slots in between count as chosen.
// A node that has not learned of the jump may still propose there, but no replica executes such a value.

// jumpTarget stands for the clock of a recovery. The jumps are short, because the oracle keeps every slot, and differ between
// the members of a restored cluster.
func (w *world) jumpTarget(last wire.Slot) wire.Slot { return last + 50 + wire.Slot(w.rng.IntN(50)) }

// skipJumped extends the chosen prefix if its last slot is a jump.
func (o *oracle) skipJumped() {
	target := o.jumps[o.slots[o.prefix].hash]
	if target > o.prefix {
		o.w.counts["jumps chosen"]++
	}
	for o.prefix < target {
		o.prefix++
		o.slot(o.prefix).skipped = true
	}
}

// learnable reports whether a replica may learn the value with the given hash in slot s.
func (o *oracle) learnable(s wire.Slot, hash uint64) bool {
	t := o.slot(s)
	return t.skipped || t.chosen && t.hash == hash
}

// pastJump returns the first slot from s on at which a replica can have a state.
func (o *oracle) pastJump(s wire.Slot) wire.Slot {
	for s < o.prefix && o.slots[s+1].skipped {
		s++
	}
	return s
}

// jump executes the jump in slot s.
func (m *model) jump(s, target wire.Slot) {
	for m.slot < target {
		m.slot++
		m.log = append(m.log, applied{})
		m.commands = append(m.commands, m.commands[s])
		m.versions = append(m.versions, m.version)
	}
	base := max(numbering.Version(target), latest(m.bases, s).version)
	m.bases = append(m.bases, version{version: base, from: target})
	m.floors = append(m.floors, version{version: latest(m.floors, s).version, slot: target, from: target})
	m.level = max(m.level, levelOf.Renumbering)
}
