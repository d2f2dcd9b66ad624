package own

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// downtime tracks the periods in which a node was unresponsive. Times are relative to the start of the measurement
// window.
type downtime struct {
	err    error // error from the most recent reading
	missed int   // number of consecutive failed readings
	since  time.Duration
	silent bool
	past   []runner.Downtime // the periods that have ended

	restarted bool // the most recent reading came from a new process
}

// silentAfter is the number of consecutive failed readings after which a node counts as unresponsive. A busy node may
// miss a single reading.
const silentAfter = 2

func (s *downtime) begin(at time.Duration) { s.silent, s.since = true, at }

// record processes a reading and reports whether the node became unresponsive or started answering again.
func (s *downtime) record(at time.Duration) (changed bool) {
	if s.err == nil {
		if s.restarted && !s.silent && s.missed == 0 { // between two readings
			s.since = at
		}
		if s.silent || s.restarted {
			s.past = append(s.past, runner.Downtime{From: s.since, To: at})
		}
		changed = s.silent
		*s = downtime{past: s.past}
		return changed
	}
	if s.missed++; s.missed == 1 && !s.silent {
		s.since = at
	}
	if !s.silent && (s.missed >= silentAfter || errors.Is(s.err, syscall.ECONNREFUSED)) {
		s.begin(s.since)
		return true
	}
	return false
}

// words describes when the node was unresponsive. It returns "" if the node always answered.
func (s *downtime) words() string {
	var all []string
	for _, p := range s.past {
		if p.From == p.To {
			all = append(all, fmt.Sprintf("during a restart before %s", tenths(p.To)))
		} else {
			all = append(all, fmt.Sprintf("from %s to %s", tenths(p.From), tenths(p.To)))
		}
	}
	switch {
	case s.silent && s.since == 0:
		return "while it was measured"
	case s.silent:
		all = append(all, fmt.Sprintf("from %s on", tenths(s.since)))
	}
	return strings.Join(all, ", ")
}

// periods returns the node's downtimes that began during the measurement.
func (s *downtime) periods(node int) []runner.Downtime {
	all := slices.Clone(s.past)
	if s.silent {
		all = append(all, runner.Downtime{From: s.since, To: math.MaxInt64})
	}
	for i := range all {
		all[i].Node = node
		all[i].Slack = sampleEvery
	}
	return slices.DeleteFunc(all, func(p runner.Downtime) bool { return p.From == 0 })
}

// Elected implements runner.Degraded.
func (r *Subject) Elected() bool {
	return slices.ContainsFunc(r.spent.nodes, func(n result.Node) bool { return n.Elections > 0 })
}

func tenths(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// updateDowntime processes the latest reading of node i and logs any change. The caller must hold c.mu.
func (c *collector) updateDowntime(i int, at time.Duration) {
	if c.tracks[i].downtime.record(at) {
		c.logDowntime(i)
	}
}

// logDowntime logs that node i became unresponsive or is answering again.
func (c *collector) logDowntime(i int) {
	if c.log == nil {
		return
	}
	if s := &c.tracks[i].downtime; s.silent {
		c.log("%s does not answer any more: %s", c.name(i), admin.Why(s.err))
	} else {
		c.log("%s answers again", c.name(i))
	}
}

func (c *collector) id(i int) wire.NodeID {
	if c.members == nil {
		return wire.NodeID(i + 1)
	}
	return c.members[i].Node
}

func (c *collector) name(i int) string { return fmt.Sprintf("node %d (%s)", c.id(i), c.nodes.Addrs[i]) }
