package sim

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/base/hidden"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates nodes that run short of memory or disk space.

// runsShort reports whether the schedule has such nodes. It implies usesLevel1.
func (w *world) runsShort() bool { return w.o.Seed%20 == 19 }

// reportCapacity lets the node have ample room, room for a few values, or none. That changes several times a second,
// until the clients stop.
func (p *proc) reportCapacity() {
	w := p.w
	if !w.runsShort() {
		return
	}
	capacities := [...]int64{math.MaxInt64, math.MaxInt64, int64(4 * w.k.Value), 0, headroom.Critical}
	phase := 0
	if w.clientsActive {
		phase = (int(w.now/int64(150*time.Millisecond)) + int(p.id)%2) % len(capacities)
	}
	hidden.In(p.d).ReportCapacity(capacities[phase])
}

// setCeiling executes the engine's command.
func (m *modelKeys) setCeiling(s wire.Slot, cmd []byte) {
	m.ceiling, _ = binary.Uvarint(cmd[2:])
	m.strict = m.ceiling&upkeep.Strict != 0
	if m.ceiling != 0 {
		m.ceiling = max(m.ceiling, m.bytes(s))
	}
}

// refuses reports whether the ceiling forbids giving key a value.
func (m *modelKeys) refuses(s wire.Slot, key, value string) bool {
	v := latest(m.keys[key], s)
	grows := v.version == 0 || len(value) > len(v.value)
	if m.strict {
		return grows || len(value) >= 512 && 2*len(value) > len(v.value)
	}
	return m.ceiling != 0 && grows && m.bytes(s) >= m.ceiling
}

// bytes returns [kv.Stats.Bytes] after slot s.
func (m *modelKeys) bytes(s wire.Slot) (n uint64) {
	for key, history := range m.keys {
		if v := latest(history, s); v.version != 0 {
			n += uint64(32 + len(key) + len(v.value))
		}
	}
	return n
}

func overQuota(result []byte) bool { return kv.Status(result[0]) == kv.StatusQuota }

// Growth implements upkeep.Bounded. The machine passes every command to its store.
func (m *observed) Growth() upkeep.Growth { return upkeep.BoundedOf(m.KV).Growth() }
