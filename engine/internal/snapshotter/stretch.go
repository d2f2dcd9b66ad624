package snapshotter

import (
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// A large state needs a longer log than Config.EveryMax provides for. Without a longer interval, the cost of a write grows
// with the state. Without a higher limit, the log fills up while a snapshot is written, and the leader resigns.
const (
	// stretchGrowth replaces growth beyond Config.EveryMax. It is lower because the log takes disk space, and a restart
	// reads all of it.
	stretchGrowth = 2
	// stretchShare is the disk space that an interval needs, as a multiple of it. The log holds up to three, and a healthy
	// node has as much again free (see internal/ops/status). The rest is for other users of the disk.
	stretchShare = 8
)

// stretch tracks how much longer than Config.EveryMax an interval could be, or how much more log a store retains.
type stretch struct {
	state   aligned.Int64 // uncompressed size of the last snapshot, which its cost follows
	now     aligned.Int64
	peak    aligned.Int64 // the highest value of now
	updated mark          // where now was computed; owned by the applier
}

// stretchAfter updates the stretch after the applied slot s, once for every Config.Every bytes of log.
func (k *Keeper) stretchAfter(s wire.Slot) {
	if k.marks.bytes-k.stretch.updated.bytes >= k.c.Every {
		k.restretch(s)
	}
}

// restretch updates the stretch after slot s.
func (k *Keeper) restretch(s wire.Slot) {
	st := &k.stretch
	st.updated = mark{s, k.marks.bytes}
	if k.store != nil { // see retainedByStore
		return
	}
	interval := stretchGrowth * st.state.Load()
	if !k.c.LogOnDisk || k.c.LogFree == nil || interval <= k.c.EveryMax {
		st.now.Store(0)
		return
	}
	groups := int64(max(k.c.Groups, 1))
	space := max(k.c.LogFree(), 0)/groups + k.host.LogBytes() - Kept*k.size.Load() // the next snapshots come first
	interval = min(interval, space/stretchShare)
	st.set(max(interval-k.c.EveryMax, 0))
}

func (st *stretch) set(by int64) {
	st.now.Store(by)
	st.peak.Store(max(st.peak.Load(), by))
}

// retainedByStore returns the amount of log to keep behind a store's commit of slot s. While a member lags, that grows up
// to the size of the state, beyond which a snapshot is cheaper. At other times a long log would only slow down restarts.
func (k *Keeper) retainedByStore(s wire.Slot) int64 {
	c := &k.c
	var extra int64
	if c.Stretch && c.LogOnDisk && c.Slowest != nil {
		if slowest := c.Slowest(); slowest < s {
			space := max(c.LogFree(), 0)/int64(max(c.Groups, 1)) + k.host.LogBytes()
			wanted := min(k.marks.above(slowest), k.nextSize()-c.Every)
			extra = max(min(wanted, space/stretchShare), 0)
		}
	}
	k.stretch.set(extra)
	return c.Retain + extra
}

// stretched returns the interval for the given stretch, or 0 if the usual one applies.
func (k *Keeper) stretched(by int64) int64 {
	if !k.c.Stretch || by == 0 {
		return 0
	}
	return k.c.EveryMax + by
}

// everyMax returns the longest interval that the state's size and the disk allow at the moment.
func (k *Keeper) everyMax() int64 { return max(k.c.EveryMax, k.stretched(k.stretch.now.Load())) }

// ExtraLog returns how much the limit on the log's size must rise for a large state: for the interval, the retained log,
// and the writes during a snapshot. It never falls, or the log could be full while no snapshot is due.
func (k *Keeper) ExtraLog() int64 { return 3 * k.stretch.peak.Load() }

// Stretch returns how much longer than Config.EveryMax the interval is at the moment.
func (k *Keeper) Stretch() int64 { return k.everyMax() - k.c.EveryMax }
