package sim

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	levelOf "github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// modelKeys is the reference model's key-value store. It has so few keys that every step of a prefix deletion or an
// expiry is the last, and so is a compaction's unless its header limits it.
type modelKeys struct {
	keys     map[string][]version
	floors   []version           // the states of a key that has no record
	bases    []version           // the versions from which writes count after each jump
	receipts map[string][]byte   // the results of commands that have an idempotency key
	lists    map[string][]string // those commands, by the key under which the store keeps their receipts
	rowOf    map[string]int      // the value of created when each key, or list of receipts, last got a record
	created  int                 // records
	now      uint64              // the store's clock
	slack    uint64              // what its next step may take beyond modelTTLMargin
	ceiling  uint64              // the size from which on the store refuses to grow, or 0
	strict   bool                // see upkeep.Strict
	marked   wire.Slot           // the last slot that has a level
	mark     uint8               // that level
	level    uint8               // the level in force
}

// version is the state of a key from a given slot onward.
type version struct {
	present bool
	version uint64
	slot    wire.Slot // slot of the last write
	value   string

	from     wire.Slot
	purged   bool
	deadline uint64 // on the store's clock, or 0
	earliest int64  // the simulated time before which the key must not expire
}

// usesLevel1 reports whether the schedule's clients also send the commands of level 1. Only the reference model checks
// such a schedule, because package linearizability does not know them.
func (w *world) usesLevel1() bool { return w.o.Seed%10 == 9 }

// opTick is the operation that moves the store's clock, or expires the key that it names.
const opTick = kv.OpQuota + 1

// The simulated clients use one time to live. The store adds a margin for its clock.
const modelTTL, modelTTLMargin = 40 * time.Millisecond, 250 * time.Millisecond

func (m *modelKeys) stepMax() uint64 { return uint64(modelTTLMargin.Milliseconds()) + m.slack }

// command executes one command and returns its encoded result.
func (m *modelKeys) command(w *world, s wire.Slot, cmd []byte) []byte {
	c, _ := kv.DecodeCommand(cmd)
	key := string(c.Key)
	v := m.at(key, s)
	status, give := kv.StatusOK, ""
	write := func(value string) {
		refused := m.refuses(s, key, value)
		if refused && m.mayBeLock(c) {
			w.counts["locks beyond a ceiling"]++
		} else if refused {
			w.counts["writes refused at a ceiling"]++
			status = kv.StatusQuota
			v.value = ""
			return
		}
		v.present, v.value = true, value
		v = m.write(key, s, v)
	}
	_, _, sized := upkeep.CutHeader(cmd[1:])
	expires := c.Op == opTick && key != ""
	switch {
	case (sized || expires) && m.level < levelOf.SizedSteps,
		c.Op > kv.OpMulti && m.level == 0, c.Op == upkeep.OpCeiling && m.level < levelOf.Shortage:
		status, v.version = kv.StatusMalformed, 0
	case expires: // the last tick has left no expired key, so this must delete nothing
		w.counts["keys that must not expire out of turn"]++
		v.version = 0
	case c.Op == upkeep.OpPurgeReceipts:
		return m.purgeReceipts(w, cmd)
	case c.Op == upkeep.OpCeiling:
		m.setCeiling(s, cmd)
		v.version = 0
	case c.Op == kv.OpOnce:
		if first := m.receipts[string(cmd)]; first == nil || overQuota(first) {
			m.receipts[string(cmd)] = m.command(w, s, c.Value)
			m.listReceipt(key, string(cmd))
		}
		return m.receipts[string(cmd)]
	case c.Op > kv.OpDeleteIf:
		return m.step(w, s, cmd, c)
	case c.Op == kv.OpPut, c.Op == kv.OpCAS && v.present == c.Expect && (!c.Expect || v.value == string(c.Old)):
		v.deadline = 0
		write(string(c.Value))
	case c.Op == kv.OpPutIf && !v.present: // the clients ask for that
		v.deadline, v.earliest = m.now+m.stepMax()+uint64(modelTTL.Milliseconds()), int64(w.now)+int64(modelTTL)
		write(string(c.Value))
	case c.Op == kv.OpPutIf, c.Op == kv.OpDeleteIf && string(cmd) != string(kv.AppendDeleteIf(nil, c.Key, v.version)):
		status = kv.StatusMismatch
	case c.Op == kv.OpIncr && v.present && len(v.value) != 8:
		status = kv.StatusBadValue
	case c.Op == kv.OpIncr:
		var sum [8]byte
		copy(sum[:], v.value)
		binary.LittleEndian.PutUint64(sum[:], binary.LittleEndian.Uint64(sum[:])+uint64(c.Delta))
		write(string(sum[:]))
		give = v.value
	case c.Op == kv.OpCAS:
		status, give = kv.StatusMismatch, v.value
	case !v.present: // get or delete of a missing key
		status = kv.StatusNotFound
	case c.Op == kv.OpGet:
		give = v.value
	default:
		v = m.write(key, s, version{})
	}
	return append(binary.AppendUvarint([]byte{byte(status)}, v.version), give...)
}

// step executes a prefix deletion, a compaction or a tick of the store's clock.
func (m *modelKeys) step(w *world, s wire.Slot, cmd []byte, c kv.Command) []byte {
	n, floor, tail := uint64(0), latest(m.floors, s), []byte{0}
	header, rest, sized := upkeep.CutHeader(cmd[1:])
	if sized {
		cmd = slices.Concat(cmd[:1], rest)
	}
	if c.Op > kv.OpQuota {
		from, size := binary.Uvarint(cmd[2:])
		step, more := binary.Uvarint(cmd[2+size:])
		if from != m.now || step > m.stepMax() {
			return binary.AppendUvarint([]byte{byte(kv.StatusMismatch)}, m.now)
		}
		if m.now += step; step > 0 {
			m.slack, _ = binary.Uvarint(cmd[2+size+more:])
		}
	}
	purge := func(key string) {
		v := latest(m.keys[key], s)
		floor.version = max(floor.version, v.version)
		floor.slot = max(floor.slot, v.slot)
		floor.from = s
		m.keys[key] = append(m.keys[key], version{from: s, purged: true})
		w.counts["keys purged"]++
	}
	byRow := func(a, b string) int { return cmp.Compare(m.rowOf[a], m.rowOf[b]) }
	for _, key := range slices.SortedFunc(maps.Keys(m.keys), byRow) {
		switch v := latest(m.keys[key], s); {
		case c.Op == kv.OpDeletePrefix && v.present && strings.HasPrefix(key, string(c.Key)):
			m.write(key, s, version{})
			if m.strict {
				purge(key)
			}
			n++
		case c.Op == kv.OpCompact && !v.present && !v.purged:
			if sized && n == uint64(header.Keys) {
				tail[0] = 1
				w.counts["keys left for the next step"]++
				continue
			}
			purge(key)
			n++
		case v.deadline != 0 && v.deadline <= m.now:
			if int64(w.now) < v.earliest && w.k.Disasters == 0 { // after a disaster, the model replays the log at once
				w.fail("S8", 0, s, "a key expires %v early", time.Duration(v.earliest-int64(w.now)))
			}
			m.write(key, s, version{})
			w.counts["keys expired"]++
			n++
		}
	}
	trailer := upkeep.Trailer{Keys: int(n), Created: uint32(m.created)}
	if c.Op == kv.OpCompact || c.Op == kv.OpDeletePrefix {
		m.floors = append(m.floors, floor)
	} else if c.Op > kv.OpQuota {
		if n = m.now; m.level >= levelOf.ClockSlack {
			tail = binary.AppendUvarint(tail, m.stepMax())
		}
	}
	if sized {
		tail = trailer.Append(tail)
	}
	return append(binary.AppendUvarint([]byte{byte(kv.StatusOK)}, n), tail...)
}

// create notes that key gets a record.
func (m *modelKeys) create(key string) {
	if m.rowOf == nil {
		m.rowOf = map[string]int{}
	}
	m.created++
	m.rowOf[key] = m.created
}

// write gives key its next version, and returns that.
func (m *modelKeys) write(key string, s wire.Slot, v version) version {
	if latest(m.keys[key], s).version == 0 {
		m.create(key)
	}
	v.version, v.slot, v.from = max(m.at(key, s).version, latest(m.bases, s).version)+1, s, s
	m.keys[key] = append(m.keys[key], v)
	return v
}

// at returns the state of a key after slot s.
func (m *modelKeys) at(key string, s wire.Slot) version {
	v := latest(m.keys[key], s)
	if v.version == 0 {
		v = latest(m.floors, s)
	}
	if !v.present {
		v.version = max(v.version, latest(m.bases, s).version)
	}
	return v
}

// rows returns the number of keys that have a record after slot s.
func (m *modelKeys) rows(s wire.Slot) (n int) {
	for _, history := range m.keys {
		if latest(history, s).version != 0 {
			n++
		}
	}
	return n
}

func latest(history []version, s wire.Slot) version {
	if i := sort.Search(len(history), func(i int) bool { return history[i].from > s }); i > 0 {
		return history[i-1]
	}
	return version{}
}
