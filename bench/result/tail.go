package result

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/reason"
)

// This file explains the slowest operations, whose cause the mean of each stage can hide.

const (
	longTail = 10 // the ratio of p99 to p50 from which the tail gets an explanation
	// coreWaitMax is about the longest that a thread waits for a busy core. The nodes' times include such waits.
	coreWaitMax = int64(25 * time.Millisecond)
)

// tail returns the value of Result.Tail.
func (d *diagnosis) tail() Bottleneck {
	for _, kind := range []string{"write", "read"} {
		series := d.r.seriesFor(kind + "s")
		l := d.r.Ranked(series)
		if l.P99 == NoAnswer {
			b := cmp.Or(d.tailInFault(kind, l), Bottleneck{Limit: LimitUnclear, Text: "THROUGHPUT lists their outcomes"})
			b.Kind = kind
			b.Text = fmt.Sprintf("%s of the %ss got no answer: %s", shareOf(d.r.Unanswered(series), l.Count), kind, b.Text)
			return b
		}
		if l.Count < 100 || l.P50 == 0 || l.P99 < longTail*l.P50 {
			continue
		}
		b := cmp.Or(d.tailInFault(kind, l), d.tailInThrottling(l.P99), d.tailInPause(l.P99), d.tailCause(kind, l.P99))
		b.Kind = kind
		b.Text = fmt.Sprintf("the slowest 1%% of the %ss took %s or more, %d times the median: %s", kind, Duration(l.P99),
			l.P99/l.P50, b.Text)
		return b
	}
	return Bottleneck{}
}

// tailInFault checks whether the faults hold at least half of the slowest operations.
func (d *diagnosis) tailInFault(kind string, all Latency) Bottleneck {
	var slow float64
	for _, f := range d.r.Faults {
		p := f.Writes
		if kind == "read" {
			p = f.Reads
		}
		if p == nil {
			continue
		}
		l := p.During.Ranked()
		switch bound := all.P99 / 2; {
		case max(p.Before.Ranked().P99, p.After.Ranked().P50) >= bound: // it was as slow without the fault
		case l.P50 >= bound:
			slow += 0.5 * float64(l.Count)
		case l.P90 >= bound:
			slow += 0.1 * float64(l.Count)
		case l.P99 >= bound:
			slow += 0.05 * float64(l.Count) // between 1% and 10%
		}
	}
	if slow < 0.005*float64(all.Count) {
		return Bottleneck{}
	}
	return Bottleneck{Limit: LimitFault, Text: "they were in flight during a fault"}
}

// tailCause finds the stage with the longest p99. A wait in the client or for a batch is usually a wait for earlier writes.
// Those may be only a few, so the longest time of each later stage counts then.
func (d *diagnosis) tailCause(kind string, p99 int64) Bottleneck {
	t, lag := &d.times, d.r.Latency.Lag.P99
	explains := func(nanos int64) bool { return accountsFor(nanos, p99) }
	if explains(lag) && slices.Contains(d.r.Validity.Codes, reason.GeneratorLate) {
		cause, advice := d.r.lateness()
		return limit(LimitGenerator, advice, "the load generator sent them late; %s", cause)
	}
	if b := d.generatorLimit(); b.Limit != "" && !explains(max(t.Quorum.P99, t.Apply.P99)) {
		return b
	}
	if t.Quorum.Count == 0 || kind == "read" && d.c.ReadMode != "log" {
		return unclear("the nodes do not measure the stages of their slowest " + kind + "s")
	}
	of, waited := func(l Latency) int64 { return l.P99 }, "they waited "
	if !explains(max(t.Quorum.P99, t.Apply.P99)) {
		of, waited = func(l Latency) int64 { return l.Max }, "they probably queued behind writes that waited up to "
	}
	quorum, apply := of(Latency(t.Quorum)), of(Latency(t.Apply))
	voters := slices.DeleteFunc(slices.Clone(d.r.Nodes), func(n Node) bool { return n.PerCommand.Disk.Count == 0 })
	var n Node
	if len(voters) > 0 {
		n = d.quorumNode(voters, func(n Node) uint64 { return uint64(of(Latency(n.PerCommand.Disk))) })
	}
	disk := of(Latency(n.PerCommand.Disk))
	switch cpu := d.scheduling(); {
	case p99 < coreWaitMax && cpu.Limit == LimitNodeCPU:
		return because("a wait for a core can take that long", cpu)
	case !explains(max(quorum, apply)) && explains(t.Batch.P99):
		return because("they waited "+Duration(t.Batch.P99)+" for a batch", withoutRoom(d.batch()))
	case !explains(max(quorum, apply)):
		return because("they waited outside the nodes' stages", withoutRoom(cpu))
	case apply > quorum:
		return because(waited+Duration(apply)+" for the state machine", d.apply())
	case 2*disk >= quorum:
		return limit(LimitDiskSync, "stop other work on that disk, or put the nodes' --data-dir on a steadier one",
			"%s%s for the disk of node %d, whose median is %s", waited, Duration(disk), n.Node, Duration(n.PerCommand.Disk.P50))
	default:
		return because(fmt.Sprintf("%s%s for a quorum, of which its disks explain %s", waited, Duration(quorum), Duration(disk)),
			cmp.Or(d.link(), withoutRoom(cpu)))
	}
}

// withoutRoom withdraws the advice to raise the load, which follows from mean values alone.
func withoutRoom(b Bottleneck) Bottleneck {
	if b.Limit != LimitRate && b.Setting != "inflight" {
		return b
	}
	b.Text, _, _ = strings.Cut(b.Text, "; ")
	b.Setting = ""
	if b.Limit == LimitRate || b.Limit == LimitInflight {
		b.Limit = LimitUnclear
	}
	return b
}

// withTail corrects the cause b of the largest stage by the tail. Pauses of the disk are the limit if the tail makes up
// most of the mean, whichever stage the writes queued in.
func (d *diagnosis) withTail(b Bottleneck) Bottleneck {
	tail, l := d.r.Tail, d.r.Latency.Response
	switch {
	case tail.Limit == "" || tail.Limit == LimitFault || b.Limit == LimitDiskBandwidth:
	case tail.Limit == LimitDiskSync && d.kind == "write" && l.Mean > 2*l.P50:
		return limit(LimitDiskSync, "put the nodes' --data-dir on a steadier disk", "most of the waiting was due to pauses of the disk")
	case b.Limit == LimitRate && tail.Limit == LimitMachinePauses:
		b.Text = withoutRoom(b).Text + "; see PAUSES before you raise --rate"
	case b.Limit == LimitRate:
		b.Text = withoutRoom(b).Text + "; see TAIL before you raise --rate"
	}
	return b
}
