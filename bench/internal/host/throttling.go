package host

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/machine"
)

// throttleMeter follows the kernel's counters of one node's CPU limit, which need not come from Site.LimitCPU.
type throttleMeter struct {
	process Process // the node's latest
	limiter machine.CPULimiter
	limited bool
	last    machine.CPULimit
}

// read returns the counts since the previous call. ok is false if the node has no limit.
func (m *throttleMeter) read() (t result.Throttling, ok bool) {
	if !await.Closed(m.process.Exited()) {
		limiter, limited := machine.FindCPULimiter(m.process.PID())
		if limiter != m.limiter {
			*m = throttleMeter{process: m.process, limiter: limiter, limited: limited}
		}
	}
	if !m.limited {
		return t, false
	}
	before, now := m.last, m.limiter.Read()
	m.last = now
	return result.Throttling{Cores: now.Cores, Periods: now.Periods - before.Periods,
		ThrottledPeriods: now.ThrottledPeriods - before.ThrottledPeriods,
		ThrottledNanos:   int64(now.Throttled - before.Throttled)}, now.Cores > 0
}

var opThrottling = define("throttling", func(a *agent, _ none, _ *stream) (all []result.Throttling, _ error) {
	a.local.mu.Lock()
	defer a.local.mu.Unlock()
	for node, meter := range a.local.meters {
		if t, ok := meter.read(); ok {
			t.Node = node
			all = append(all, t)
		}
	}
	return all, nil
})

// Throttling returns the counts since the previous call, for each node with a CPU limit whose host answers. It works
// after ctx has ended, because an interrupted run still reports what it measured.
func (s *Site) Throttling(ctx context.Context) []result.Throttling {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	hosts, _ := onNodeHosts(ctx, s, opThrottling, none{})
	all := slices.Concat(hosts...)
	slices.SortFunc(all, func(a, b result.Throttling) int { return cmp.Compare(a.Node, b.Node) })
	return all
}
