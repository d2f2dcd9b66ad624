package headroom

import "github.com/paxbench/paxbench/engine/internal/upkeep"

// Room turns a capacity into the room that a state of the given size has left.
func (r Range) Room(state int64) Range {
	room := func(capacity int64) int64 {
		if capacity == Unlimited || capacity == Critical {
			return capacity
		}
		return max(capacity-state, 0)
	}
	return Range{room(r.Low), room(r.High)}
}

// NextCeiling returns the ceiling for a group of the given size and room. A ceiling of 0 means none. Each change takes a
// slot, so a ceiling that is about right stays.
func NextCeiling(ceiling, size int64, room Range) int64 {
	next := nextBytes(ceiling&^upkeep.Strict, size, Range{max(room.Low, 0), max(room.High, 0)})
	stays := room.Low == Critical && ceiling&upkeep.Strict != 0
	if stays || room.High == Critical {
		return next | upkeep.Strict
	}
	return next
}

func nextBytes(ceiling, size int64, room Range) int64 {
	allowed := int64(Unlimited)
	if ceiling != 0 {
		allowed = max(ceiling-size, 0)
	}
	switch {
	case room.Low == Unlimited:
		return 0
	case allowed > room.High+room.High/2:
		return max(size+room.High, 1)
	case allowed < room.Low-room.Low/4:
		return size + room.Low
	}
	return ceiling
}

// A Trend follows how fast a state grows.
type Trend struct {
	size    int64
	started bool
	peak    int64 // the largest recent growth in one step
}

// Step takes the state's current size.
func (t *Trend) Step(size int64) {
	t.peak = t.peak * 15 / 16
	if t.started {
		t.peak = max(t.peak, size-t.size)
	}
	t.size = size
	t.started = true
}

// Nears reports whether the state could use up the room in the few steps that it takes to set a ceiling.
func (t *Trend) Nears(room int64) bool { return room < 8*t.peak }
