package transport

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Fault describes how a Loopback link mistreats frames. With the zero value, all frames are delivered immediately and
// in order.
type Fault struct {
	Drop      float64 // probability, 0..1, that a frame is lost
	Duplicate float64 // probability that a frame arrives twice
	Reorder   float64 // probability that a frame is delayed by up to ReorderBy, so that later ones overtake it
	ReorderBy time.Duration
	DelayMin  time.Duration // each frame gets a uniform delay from DelayMin to DelayMax, preserving order
	DelayMax  time.Duration
	Bandwidth int64 // bytes per second; 0 means no limit
	Queue     int   // bytes that may wait for Bandwidth, beyond which frames are dropped; 0 means no limit
}

// reorderByDefault is used when Fault.ReorderBy is 0.
const reorderByDefault = 5 * time.Millisecond

// linkRule holds the faults of one direction of a link.
type linkRule struct {
	fault Fault
	cut   bool // drop all frames, including those in flight
}

// ruleOf returns the rule for link k. mu must be held.
func (l *Loopback) ruleOf(k linkKey) linkRule {
	if r, ok := l.rules[k]; ok {
		return r
	}
	return l.general
}

// SetFault sets the fault of every link, overriding SetLink. It does not affect cuts.
func (l *Loopback) SetFault(f Fault) {
	l.change(func() {
		l.general.fault, l.duplicates = f, l.duplicates || f.Duplicate > 0
		for k, r := range l.rules {
			r.fault = f
			l.rules[k] = r
		}
	})
}

// SetLink sets the fault for frames that the first node sends to the second.
func (l *Loopback) SetLink(from, to wire.NodeID, f Fault) {
	l.change(func() {
		r := l.ruleOf(linkKey{from, to})
		r.fault, l.duplicates = f, l.duplicates || f.Duplicate > 0
		l.rules[linkKey{from, to}] = r
	})
}

// Cut drops all frames that the first node sends to the second. If the last argument is false, it restores that
// direction instead.
func (l *Loopback) Cut(from, to wire.NodeID, cut bool) {
	l.change(func() { l.cut(from, to, cut) })
}

func (l *Loopback) cut(from, to wire.NodeID, cut bool) {
	r := l.ruleOf(linkKey{from, to})
	r.cut = cut
	l.rules[linkKey{from, to}] = r
}

// Isolate cuts both directions between id and every other node known so far, or restores them if cut is false.
func (l *Loopback) Isolate(id wire.NodeID, cut bool) {
	l.change(func() {
		for other := range l.starts {
			if other != id {
				l.cut(id, other, cut)
				l.cut(other, id, cut)
			}
		}
	})
}

// Partition splits the network into sides, replacing all earlier cuts. Two nodes can communicate only if some side
// contains both. A node may be on two sides, which produces the chained partitions of docs/reference/faults.md F4. A
// node that is on no side is isolated.
func (l *Loopback) Partition(sides ...[]wire.NodeID) {
	l.change(func() {
		for from := range l.starts {
			for to := range l.starts {
				if from != to {
					l.cut(from, to, !together(sides, from, to))
				}
			}
		}
	})
}

func together(sides [][]wire.NodeID, a, b wire.NodeID) bool {
	return slices.ContainsFunc(sides, func(s []wire.NodeID) bool { return slices.Contains(s, a) && slices.Contains(s, b) })
}

// Heal removes every cut, fault and filter.
func (l *Loopback) Heal() {
	l.change(func() {
		clear(l.rules)
		l.general = linkRule{}
		l.filter = nil
	})
}

// Filter installs a function that Send calls for every frame, and that returns false to drop the frame. A nil function
// removes the filter. The function must not release or keep the frame, and may be called concurrently.
func (l *Loopback) Filter(pass func(from, to wire.NodeID, f *wire.Buffer) bool) {
	l.change(func() { l.filter = pass })
}

// change runs fn under the lock, and then applies the resulting fault settings to every link.
func (l *Loopback) change(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn()
	for _, n := range l.nodes {
		n.mu.RLock()
		for to, link := range n.links {
			link.mu.Lock()
			link.decider.rule = l.ruleOf(linkKey{n.id, to})
			link.mu.Unlock()
		}
		n.mu.RUnlock()
	}
}

// faultDecider makes the random fault decisions for one link.
type faultDecider struct {
	rule    linkRule
	rng     *rand.Rand
	pipe    Pipe
	lastDue int64 // latest delivery time so far; to keep the order, later frames wait until then
}

// next decides how many copies of the next frame, which has the given size, arrive (0, 1 or 2), and when each is due.
func (d *faultDecider) next(size int) (copies int, dues [2]int64) {
	f := &d.rule.fault
	if d.rule.cut {
		return 0, dues
	}
	if *f == (Fault{}) {
		if d.lastDue != 0 {
			// Frames delayed by an earlier fault may still be in flight, so don't overtake them.
			dues[0] = d.lastDue
			if d.lastDue < monotonic() {
				d.lastDue = 0
			}
		}
		return 1, dues
	}
	// Always consume the same amount of randomness, so that changing one probability does not shift the other
	// decisions.
	lost, twice, late := d.rng.Float64(), d.rng.Float64(), d.rng.Float64()
	spread, hold, second := d.rng.Float64(), d.rng.Float64(), d.rng.Float64()
	if lost < f.Drop {
		return 0, dues
	}
	leaves, ok := d.pipe.Send(monotonic(), size, f.Bandwidth, f.Queue)
	if !ok {
		return 0, dues
	}
	due := leaves + int64(f.DelayMin) + int64(spread*float64(f.DelayMax-f.DelayMin))
	by := f.ReorderBy
	if by <= 0 {
		by = reorderByDefault
	}
	if late < f.Reorder {
		dues[0] = due + int64(hold*float64(by))
	} else {
		d.lastDue = max(d.lastDue, due)
		dues[0] = d.lastDue
	}
	copies = 1
	if twice < f.Duplicate {
		copies = 2
		dues[1] = dues[0] + int64(second*float64(by))
	}
	return copies, dues
}
