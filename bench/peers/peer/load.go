package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench/internal/peerstable"
)

// Load describes a load that runs for Length, in which each operation has Count commands.
//
// If Rate is zero, it is a closed loop that keeps Outstanding operations in flight. Otherwise it is an open loop that
// issues Rate evenly spaced operations per second, with at most Outstanding in flight. An operation that is held up by
// that limit still has its latency measured from when it was due.
type Load struct {
	Outstanding int           `json:"outstanding"` // operations in flight
	Count       int           `json:"count"`       // commands per operation
	Size        int           `json:"size"`        // bytes per command, at least 8
	Length      time.Duration `json:"length_ns"`
	Rate        float64       `json:"rate,omitempty"`    // operations per second, or 0 for a closed loop
	Callers     bool          `json:"callers,omitempty"` // a closed loop of blocking calls with single commands; needs a Callee
	Reads       int           `json:"reads,omitempty"`   // linearizable reads per ten operations; needs Callers
}

// Times summarizes the latencies of a load.
type Times = peerstable.Times

// Result holds the measurements of a load.
type Result struct {
	Commands  uint64  `json:"commands"` // commands completed, including those that completed after Length
	Reads     uint64  `json:"reads"`    // operations issued as reads
	Failed    uint64  `json:"failed"`   // commands that failed; they have no latency
	Error     string  `json:"error,omitempty"`
	PerSecond float64 `json:"commands_per_s"` // counts only commands completed within Length
	Latency   Times   `json:"latency_ns"`     // covers only operations completed within Length
}

const (
	// drainLimit is how long a load waits at its end for the operations in flight.
	drainLimit = 20 * time.Second
	// clockEvery is the number of operations that share one clock reading. Reading the clock costs as much as all the
	// other work that the generator does for an operation.
	clockEvery = 16
)

// ErrStuck reports that some operations never completed.
var ErrStuck = errors.New("peer: some operations never completed")

type load struct {
	Load
	replica Proposer
	inbox   inbox
	ops     []Op
	latency *hdrhistogram.Histogram
	number  uint64
	within  uint64 // commands completed before the end
	end     int64
	free    *Op // in an open loop, the list of idle operations
	result  Result
}

// Run runs a load on r, which must be the leader, and waits for all operations to complete. Operations are numbered
// from base. The digest is computed over these numbers, so they should be unique over the lifetime of the cluster.
func Run(r Proposer, l Load, base uint64) (Result, error) {
	if loader, ok := r.(Loader); ok {
		return loader.Load(l)
	}
	callee, ok := r.(Callee)
	if l.Outstanding < 1 || l.Count < 1 || l.Size < 8 || l.Rate < 0 || l.Reads > 0 && !l.Callers || l.Callers && !ok {
		return Result{}, fmt.Errorf("peer: the load %+v is invalid for a %T", l, r)
	}
	g := &load{
		Load: l, replica: r, ops: make([]Op, l.Outstanding), number: base,
		latency: hdrhistogram.New(1, int64(time.Hour), 3),
	}
	g.inbox.wake = make(chan struct{}, 1)
	payload := make([]byte, l.Outstanding*l.Count*l.Size)
	for i := range payload {
		payload[i] = byte(i*131) ^ byte(i>>8) // nonzero, in case an engine compresses
	}
	for i := range g.ops {
		o := &g.ops[i]
		o.Count, o.inbox = l.Count, &g.inbox
		o.Payload, payload = payload[:l.Count*l.Size:l.Count*l.Size], payload[l.Count*l.Size:]
		o.next, g.free = g.free, o
	}
	// Start the clock only after the setup. Allocating an open loop's operations takes milliseconds, and the load would
	// otherwise begin with a backlog.
	start := Now()
	g.end = start + int64(l.Length)
	var err error
	if l.Callers {
		g.callers(callee)
	} else if l.Rate > 0 {
		err = g.open(start)
	} else {
		err = g.loop()
	}
	g.result.PerSecond = float64(g.within) / g.Length.Seconds()
	g.result.Latency = TimesOf(g.latency)
	return g.result, err
}

func (g *load) propose(o *Op, now int64) {
	number(o, g.number)
	g.number++
	o.sent = now
	g.replica.Propose(o)
}

// loop runs a closed loop. It reissues each operation when it completes, until the end of the load, and then waits for
// those still in flight.
func (g *load) loop() error {
	var now int64
	for i := range g.ops {
		if i%clockEvery == 0 {
			now = Now()
		}
		g.propose(&g.ops[i], now)
	}
	timer := time.After(g.Length + drainLimit)
	for left := g.Outstanding; left > 0; {
		list := g.inbox.drain()
		if list == nil {
			select {
			case <-g.inbox.wake:
			case <-timer:
				return fmt.Errorf("%w: %d of %d after %s", ErrStuck, left, g.Outstanding, drainLimit)
			}
			continue
		}
		for i := 0; list != nil; i++ {
			o := list
			list = o.next
			g.record(o)
			if i%clockEvery == 0 {
				now = Now()
			}
			if now < g.end && g.result.Failed == 0 {
				g.propose(o, now)
			} else {
				left--
			}
		}
	}
	return nil
}

// openPause is how long an open loop sleeps between iterations. It is about the best resolution of the runtime's
// timers.
const openPause = 50 * time.Microsecond

// open runs an open loop. It issues operations when they are due and returns when all have completed.
func (g *load) open(start int64) error {
	gap := 1e9 / g.Rate
	total := int(g.Length.Seconds() * g.Rate)
	deadline := g.end + int64(drainLimit)
	for issued, back := 0, 0; back < issued || issued < total && g.result.Failed == 0; {
		for list := g.inbox.drain(); list != nil; {
			o := list
			list = o.next
			g.record(o)
			o.next, g.free = g.free, o
			back++
		}
		now := Now()
		if now > deadline {
			return fmt.Errorf("%w: %d of %d after %s", ErrStuck, issued-back, issued, drainLimit)
		}
		due := min(total, int(float64(now-start)/gap)+1)
		for ; issued < due && g.free != nil && g.result.Failed == 0; issued++ {
			o := g.free
			g.free = o.next
			g.propose(o, start+int64(float64(issued)*gap))
		}
		time.Sleep(openPause)
	}
	return nil
}

func (g *load) record(o *Op) {
	if o.err != nil {
		if g.result.Failed == 0 {
			g.result.Error = o.err.Error()
		}
		g.result.Failed += uint64(g.Count)
		return
	}
	g.result.Commands += uint64(g.Count)
	if o.done < g.end {
		g.within += uint64(g.Count)
		// RecordValue cannot fail, because the value is at least 1 and far below an hour.
		_ = g.latency.RecordValue(max(1, o.done-o.sent))
	}
}

// TimesOf summarizes a histogram of latencies.
func TimesOf(h *hdrhistogram.Histogram) Times {
	return Times{P50: h.ValueAtQuantile(50), P99: h.ValueAtQuantile(99), P999: h.ValueAtQuantile(99.9), Max: h.Max()}
}

// number writes n into the start of an operation's payload to make it unique.
func number(o *Op, n uint64) { binary.LittleEndian.PutUint64(o.Payload, n) }
