package sched

import (
	"math/bits"
	"sync/atomic"
)

// Ticker decides which groups get a tick. Groups are identified by their index.
type Ticker struct {
	awake  []atomic.Uint64 // bitmap of the active groups
	cursor int             // index of the next group to get a round-robin tick
}

// NewTicker returns a Ticker for the given number of groups, none of which is active.
func NewTicker(groups int) *Ticker { return &Ticker{awake: make([]atomic.Uint64, (groups+63)/64)} }

// tickedGroupsMax is the most groups that a Ticker ticks in one tick interval. Half of this budget goes to the
// active groups with the lowest IDs. All nodes thus advance the same groups, which lets those groups finish their
// elections. The other half goes to the remaining active groups in rotation.
const tickedGroupsMax = 512

// Tick delivers a tick to the active groups.
func (t *Ticker) Tick(tick func(group int)) {
	left := tickedGroupsMax / 2
	first := 0 // index of the first group that the first loop below did not reach
	give := func(i int) {
		tick(i)
		left--
	}
	for i := t.next(0); i >= 0 && left > 0; i = t.next(first) {
		give(i)
		first = i + 1
	}
	left += tickedGroupsMax / 2
	for i := t.next(max(first, t.cursor)); i >= 0 && left > 0; i = t.next(t.cursor) {
		give(i)
		t.cursor = i + 1
	}
	if left > 0 {
		t.cursor = 0
	}
}

// next returns the index of the first active group at or after index i, or -1 if there is none.
func (t *Ticker) next(i int) int {
	for word := i / 64; word < len(t.awake); word++ {
		b := t.awake[word].Load()
		if word == i/64 {
			b &= ^uint64(0) << (i % 64)
		}
		if b != 0 {
			return word*64 + bits.TrailingZeros64(b)
		}
	}
	return -1
}

// SetActive records whether a group needs ticks.
func (t *Ticker) SetActive(i int, on bool) {
	word, bit := &t.awake[i/64], uint64(1)<<(i%64)
	if on {
		word.Or(bit)
	} else {
		word.And(^bit)
	}
}
