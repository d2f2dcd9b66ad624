package result

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/bench/reason"
)

// Throttling holds the kernel's counters of one node's CPU limit during the measurement. They cover all processes that
// share the limit.
type Throttling struct {
	Node             int     `json:"node"`
	Cores            float64 `json:"cores"`             // the limit
	Periods          int64   `json:"periods"`           // periods in which the node ran; one usually lasts 100 ms
	ThrottledPeriods int64   `json:"throttled_periods"` // periods in which it used up its quota
	ThrottledNanos   int64   `json:"throttled_ns"`      // how long it was stopped, summed over the cores
}

// String describes the limit and how often it was reached.
func (t Throttling) String() string {
	return fmt.Sprintf("node %d was throttled in %d of %d periods by a CPU limit of %.4g", t.Node, t.ThrottledPeriods,
		t.Periods, t.Cores)
}

// These are shares of a node's periods in which it was throttled.
const (
	throttledOften  = 0.1 // it has no CPU time to spare
	throttledMostly = 0.5 // it is stopped in every stage, so the stages say nothing about the cause
)

// throttling returns a node's counters, which are zero if it has no limit.
func (r *Result) throttling(node int) Throttling {
	if i := slices.IndexFunc(r.Throttling, func(t Throttling) bool { return t.Node == node }); i >= 0 {
		return r.Throttling[i]
	}
	return Throttling{}
}

// mostThrottled returns the most throttled of the nodes that operations wait for: the leader and the fastest quorum. If
// the leader is unknown, every node counts.
func (d *diagnosis) mostThrottled() Throttling {
	all := d.r.Throttling
	if len(all) == 0 {
		return Throttling{}
	}
	if d.node != 0 {
		periods := func(n Node) uint64 { return uint64(d.r.throttling(n.Node).ThrottledPeriods) }
		all = []Throttling{d.r.throttling(d.node), d.r.throttling(d.quorumNode(slices.Clone(d.r.Nodes), periods).Node)}
	}
	return slices.MaxFunc(all, func(a, b Throttling) int { return cmp.Compare(a.ThrottledPeriods, b.ThrottledPeriods) })
}

// throttled checks whether such a node was throttled in more than a share of its periods.
func (d *diagnosis) throttled(share float64) Bottleneck {
	t := d.mostThrottled()
	if float64(t.ThrottledPeriods) <= share*float64(t.Periods) {
		return Bottleneck{}
	}
	return limit(LimitNodeCPU, d.raiseCPULimit(t), "%s", t)
}

// tailInThrottling checks whether such a node was stopped for 1% of the time, and each time for long enough.
func (d *diagnosis) tailInThrottling(p99 int64) Bottleneck {
	t := d.mostThrottled()
	if t.ThrottledNanos < d.r.nodeSpan()/100 || !accountsFor(t.ThrottledNanos/max(t.ThrottledPeriods, 1), p99) {
		return d.throttled(throttledMostly)
	}
	return d.throttled(0)
}

// interval explains a wait for the least interval between batches. Unless the user has set it, the node keeps it to stay
// within its CPU limit, so the node need not have been throttled.
func (d *diagnosis) interval() Bottleneck {
	t := d.r.throttling(d.node)
	if d.c.Extra["batch_interval"] != "" || t.Cores == 0 {
		return limit(LimitInflight, "lower --batch-interval", "node %d kept an interval between its batches", d.node)
	}
	return limit(LimitNodeCPU, d.raiseCPULimit(t), "node %d kept an interval between its batches, under a CPU limit of %.4g",
		d.node, t.Cores)
}

func (d *diagnosis) raiseCPULimit(t Throttling) string {
	local := !d.c.elsewhere() && d.c.Cluster != "remote"
	switch {
	case d.c.Extra["cpu_limit"] != "":
		return "raise --cpu-limit"
	case local && d.r.Env.CPUQuota == t.Cores:
		return "raise that limit, which all nodes share with the load generator"
	}
	return "raise that limit"
}

const raiseGeneratorLimit = "raise that limit, or lower the load"

func (r *Result) generatorThrottled() bool {
	return slices.Contains(r.Validity.Codes, reason.GeneratorThrottled)
}

// generatorLimit checks whether the load generator's own CPU limit stopped it. Replies wait for it then too, so the delay
// need not show as lag.
func (d *diagnosis) generatorLimit() Bottleneck {
	if !d.r.generatorThrottled() {
		return Bottleneck{}
	}
	return limit(LimitGenerator, raiseGeneratorLimit, "the load generator was throttled by its CPU limit of %.3g",
		d.r.Env.CPUQuota)
}
