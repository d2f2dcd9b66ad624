package peer

import (
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"golang.org/x/sys/unix"
)

// Prober measures failover. While its replica is the leader, it proposes small commands at a fixed rate, and records
// when the first and the most recent of them completed. An outage runs from the old leader's last success to the new
// leader's first. A Prober runs until the process exits.
type Prober struct {
	replica  Replica
	inbox    inbox
	ops      []Op
	free     *Op
	number   uint64
	first    aligned.Int64
	commands aligned.Uint64
}

// Probed holds a Prober's results. Times come from Monotonic, so they are comparable across processes.
type Probed struct {
	First    int64  `json:"first"` // 0 if no command has completed
	Commands uint64 `json:"commands"`
}

const proberOps = 4096

// Monotonic returns the machine's monotonic clock in nanoseconds. It is the same in all processes.
func Monotonic() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err) // CLOCK_MONOTONIC always exists
	}
	return t.Nano()
}

// Probe starts a Prober whose operations are numbered from base.
func Probe(r Replica, rate float64, base uint64) *Prober {
	p := &Prober{replica: r, ops: make([]Op, proberOps), number: base}
	p.inbox.wake = make(chan struct{}, 1)
	for i := range p.ops {
		o := &p.ops[i]
		o.Count, o.Payload, o.inbox = 1, make([]byte, 16), &p.inbox
		o.next, p.free = p.free, o
	}
	go p.run(time.Duration(1e9 / rate))
	return p
}

func (p *Prober) run(gap time.Duration) {
	ticker := time.NewTicker(gap)
	defer ticker.Stop()
	for {
		select {
		case <-p.inbox.wake:
		case <-ticker.C:
			if o := p.free; o != nil && p.replica.Leads() {
				p.free = o.next
				number(o, p.number)
				p.number++
				p.replica.Propose(o)
			}
		}
		for list := p.inbox.drain(); list != nil; {
			o := list
			list = o.next
			p.ended(o)
			o.next, p.free = p.free, o
		}
	}
}

func (p *Prober) ended(o *Op) {
	if o.err == nil {
		p.first.CompareAndSwap(0, Monotonic())
		p.commands.Add(1)
	}
}

// Read returns the results so far. It may be called from any goroutine.
func (p *Prober) Read() Probed {
	return Probed{First: p.first.Load(), Commands: p.commands.Load()}
}
