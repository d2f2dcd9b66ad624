package sim

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	levelOf "github.com/paxbench/paxbench/internal/feature"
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
	p.d.ReportCapacity(capacities[phase])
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

// mayBeLock reports whether c may exceed the ceiling. The clients' few keys never use up the room for that.
func (m *modelKeys) mayBeLock(c kv.Command) bool {
	return m.level >= levelOf.PlainLocks && c.Op == kv.OpPutIf && len(c.Value) < 512
}

// listReceipt adds the receipt of cmd to its list, unless cmd was refused.
func (m *modelKeys) listReceipt(key, cmd string) {
	if overQuota(m.receipts[cmd]) {
		return
	}
	if _, ok := m.rowOf[key]; !ok { // a list keeps its record when it is purged
		m.create(key)
	}
	m.lists[key] = append(m.lists[key], cmd)
}

func partOf(listKey string) int { return int(listKey[2]) * upkeep.ReceiptParts / 256 }

// nextPurge returns a command that purges some receipts. The leader's own commands rarely find one among so few.
func (m *modelKeys) nextPurge() []byte {
	part := 0
	for key := range m.lists {
		part = max(part, partOf(key))
	}
	return upkeep.AppendPurgeReceipts(nil, part, 0)
}

// purgeReceipts executes such a command. The clients date their receipts to the year 1, so all are old.
func (m *modelKeys) purgeReceipts(w *world, cmd []byte) []byte {
	if m.level < levelOf.ReceiptExpiry {
		return []byte{byte(kv.StatusMalformed), 0}
	}
	var purged uint64
	for key, list := range m.lists {
		if partOf(key) != int(cmd[2]) {
			continue
		}
		for _, once := range list {
			delete(m.receipts, once)
			w.counts["receipts purged"]++
		}
		delete(m.lists, key)
		purged++
	}
	return append(binary.AppendUvarint([]byte{byte(kv.StatusOK)}, purged), byte(min(purged, 1)))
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
