package upkeep

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A step of up to probeKeys takes about as long as any other command, so it measures the round trip.
	probeKeys  = 32
	probeEvery = 8 // steps

	// The round trip is the lowest latency of many probes, or the load that a cleanup causes would enlarge its steps.
	probesKept   = 50
	probesRecent = 5

	workMin      = 2 * time.Millisecond  // shorter steps would spend most of their CPU time on being replicated
	firstKeyTime = 10 * time.Microsecond // assumed until a step has measured it
)

// A Pacer sizes consecutive steps. Other commands wait while a step executes, and the cleanup waits for a round trip
// between two steps. A step therefore works for three quarters of a round trip, which bounds both delays by a small
// factor. It handles at least twice the keys that were created since the last step, so that writers cannot outrun it.
//
// A Pacer is not safe for concurrent use.
type Pacer struct {
	Now func() time.Duration // reads a monotonic clock

	probes     []time.Duration // the latencies of the last probes, oldest first
	untilProbe int             // steps
	keyTime    time.Duration   // what one key adds to a step's latency; 0 until it is measured

	unfinished bool   // the last step has left keys, so the next follows at once
	created    uint32 // Trailer.Created of the last step
	arrivals   int    // the records that were created between the last two steps, if both left keys
}

// Begin must precede a step that does not continue the last one, unless that one left no keys.
func (p *Pacer) Begin() {
	p.unfinished = false
	p.arrivals = 0
}

// Step passes the plain command cmd to propose, with a header, and returns the plain result.
func (p *Pacer) Step(cmd, from []byte, propose func(cmd []byte) ([]byte, error)) ([]byte, error) {
	sent := p.Now()
	result, err := propose(Header{Keys: p.size(), From: from}.Wrap(cmd))
	if err != nil {
		return nil, err
	}
	result, t, more, ok := cutTrailer(result)
	if ok {
		p.measure(t.Keys, p.Now()-sent)
		p.countArrivals(t.Created, more)
	}
	return result, nil
}

// size returns the number of keys for the next step.
func (p *Pacer) size() int {
	keepUp := 2 * p.arrivals
	probeDue := p.untilProbe <= 0 && keepUp < KeysMax
	if probeDue || len(p.probes) == 0 {
		return probeKeys
	}
	work := max(slices.Min(p.probes)*3/4, workMin)
	fits := int(min(work/cmp.Or(p.keyTime, firstKeyTime), KeysMax))
	return min(max(fits, keepUp, 2*probeKeys), KeysMax)
}

// measure learns from a step that has handled the given number of keys.
func (p *Pacer) measure(keys int, latency time.Duration) {
	if keys <= probeKeys || len(p.probes) == 0 {
		p.probes = append(p.probes, latency)
		p.probes = p.probes[max(len(p.probes)-probesKept, 0):]
		p.untilProbe = min(2*len(p.probes), probeEvery) // one slow probe must not mislead many steps
		return
	}
	p.untilProbe--
	// A latency has other causes too, so one step may change the estimate only a little, once the first guess is corrected.
	factor := 1.25
	if len(p.probes) <= 2 {
		factor = 2
	}
	recent := p.probes[max(len(p.probes)-probesRecent, 0):]
	typical := slices.Sorted(slices.Values(recent))[(len(recent)-1)/2]
	measured := float64(latency-typical) / float64(keys-probeKeys)
	old := float64(cmp.Or(p.keyTime, firstKeyTime))
	p.keyTime = max(time.Duration(min(max(measured, old/factor), old*factor)), workMin/KeysMax)
}

func (p *Pacer) countArrivals(created uint32, more bool) {
	p.arrivals = 0
	if p.unfinished && more {
		p.arrivals = int(min(created-p.created, KeysMax))
	}
	p.created = created
	p.unfinished = more
}
