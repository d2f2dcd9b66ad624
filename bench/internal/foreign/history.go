package foreign

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// op is one completed operation. Its times are in nanoseconds on the generator's monotonic clock.
type op struct {
	Invoke, Return int64
	Stamp          load.Stamp // the value that was written or read
	Key            uint32
	Kind           kind
}

type kind uint8

const (
	acked   kind = iota // an acknowledged write
	unknown             // a write that may take effect at any time after Invoke; its Return is never
	failed              // a write that the adapter declared not executed
	read
)

// These stamps stand for values that no write produced.
const (
	absent  = load.Stamp(math.MaxUint64)     // the key has no value
	garbled = load.Stamp(math.MaxUint64 - 1) // the value is not one of this run's
)

const never = math.MaxInt64

// Limits on a generator's history. An operation takes 32 bytes, and twice as much during the audit.
const (
	opsMax   = 4_000_000
	chunkOps = 1 << 14
)

// history records the operations of one generator. It is safe for concurrent use.
//
// It keeps the first limit operations in full. After that it keeps only the writes that can still be a key's last one,
// which is enough to detect a loss, but not to check linearizability.
type history struct {
	base  time.Time
	limit int

	mu     sync.Mutex
	chunks [][]op // a single slice would stall the load while it grows
	cut    int64  // when the history became full, or never; chunks holds every write that was sent before
	counts [read + 1]uint64

	later   []op // writes that were sent after cut
	pruneAt int  // the length at which later is pruned next
	// forgot is true if a write with an unknown outcome was dropped. A value that is read back may then be valid
	// although the history lacks its write.
	forgot bool
}

func newHistory(limit int) *history {
	return &history{base: time.Now(), limit: limit, cut: never, pruneAt: min(limit, chunkOps)}
}

func (h *history) now() int64 { return int64(time.Since(h.base)) }

func (h *history) add(o op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[o.Kind]++
	switch {
	case o.Kind == read && o.Return >= h.cut: // it may have seen a write that is not recorded
	case o.Invoke <= h.cut:
		h.keep(o)
	case o.Kind == unknown && h.counts[unknown] > load.UnknownMax:
		h.forgot = true
	case o.Kind != failed:
		if h.later = append(h.later, o); len(h.later) >= h.pruneAt {
			h.prune()
		}
	}
}

func (h *history) keep(o op) {
	if n := len(h.chunks); n == 0 || len(h.chunks[n-1]) == chunkOps {
		h.chunks = append(h.chunks, make([]op, 0, chunkOps))
	}
	last := &h.chunks[len(h.chunks)-1]
	*last = append(*last, o)
	if h.cut == never && (len(h.chunks)-1)*chunkOps+len(*last) >= h.limit {
		h.cut = h.now()
	}
}

// prune drops the later writes that returned before another acknowledged write to their key was sent.
func (h *history) prune() {
	newest := map[uint32]int64{}
	for _, o := range h.later {
		if o.Kind == acked {
			newest[o.Key] = max(newest[o.Key], o.Invoke)
		}
	}
	h.later = slices.DeleteFunc(h.later, func(o op) bool { return o.Return < newest[o.Key] })
	h.pruneAt = max(h.pruneAt, 2*len(h.later))
}

// byKey returns each key's operations. Call it only when no operation is in flight.
func (h *history) byKey() map[uint32][]op {
	keys := map[uint32][]op{}
	for _, chunk := range append(slices.Clip(h.chunks), h.later) {
		for _, o := range chunk {
			keys[o.Key] = append(keys[o.Key], o)
		}
	}
	return keys
}
