package result

import (
	"math"
	"slices"
)

// These are the tables of an experiment. The table of the first metric is the one with which a page begins.
const (
	mainTable    = "RESULTS"
	faultTable   = "FAULTS"
	clusterTable = "CLUSTER"
	costTable    = "PER OPERATION"
)

// metrics declares every named figure. Names and keys appear in flags and records, so they never change.
var metrics = []Metric{
	{Name: "throughput", Key: "ops_per_s", Label: "ops/s", Table: mainTable, Title: "Throughput", Unit: PerSecond,
		Higher: true, value: func(r *Result) (float64, string) { return r.Throughput.OpsPerSec, "" }},
	ofLatency(Metric{Name: "p50", Key: "p50_ns", Label: "p50", Table: mainTable, Title: "p50 response time"}),
	ofLatency(Metric{Name: "p90", Key: "p90_ns", Label: "p90"}),
	ofLatency(Metric{Name: "p99", Key: "p99_ns", Label: "p99", Table: mainTable, Title: "p99 response time"}),
	ofLatency(Metric{Name: "p99.9", Key: "p999_ns", Label: "p99.9", Table: mainTable}),
	ofLatency(Metric{Name: "max", Key: "max_ns", Label: "max"}),
	{Name: "unavailable", Key: "longest_unavailable_ns", Label: "outage", Unit: Nanoseconds,
		value: outage},
	{Name: "pipe_share", Key: "pipe_share", Label: "of the bare pipe", Unit: Share, Higher: true,
		value: (*Result).pipeShare},

	{Name: "hit_rate", Key: "hit_rate", Label: "hit rate", Table: costTable, Unit: Share, Higher: true,
		goUnit: "hits/read", value: hitRate},
	{Name: "cpu", Key: "cpu_ns", Label: "CPU/op", Table: costTable, Title: "CPU time per operation", Unit: Nanoseconds,
		goUnit: "cpu-ns/op", value: at("cost_per_op.cpu_ns")},
	{Name: "wal_bytes", Key: "wal_bytes", Label: "log/op", Table: costTable, Unit: Size, goUnit: "wal-B/op",
		value: counted(func(c *Cost) float64 { return c.WALBytes })},
	{Name: "net_bytes", Key: "net_bytes", Label: "network/op", Unit: Size, goUnit: "net-B/op",
		value: counted(func(c *Cost) float64 { return c.NetBytes })},
	{Name: "fsyncs", Key: "fsyncs", Label: "fsyncs/op", Table: costTable, goUnit: "fsyncs/op",
		value: counted(func(c *Cost) float64 { return c.Fsyncs })},
	{Name: "messages", Key: "messages", Label: "messages/op", Table: costTable, goUnit: "messages/op",
		value: counted(func(c *Cost) float64 { return c.Messages })},
	{Name: "allocs", Key: "allocs", Label: "allocations/op", goUnit: "allocs/op",
		value: counted(func(c *Cost) float64 { return c.Allocs })},
	{Name: "collisions", Key: "collisions", Label: "collisions/op", Table: costTable, value: collisions},

	{Name: "link_utilization", Key: "link_utilization", Label: "busiest link", Table: clusterTable, Unit: Share,
		value: at("busiest_link.utilization")},
	{Name: "link_amplification", Key: "link_bytes_per_written_byte", Label: "sent/written", Table: clusterTable,
		value: at("busiest_link.bytes_per_written_byte")},
	{Name: "elections", Key: "elections", Label: "elections", Table: clusterTable, value: elections},
	ofLatency(Metric{Name: "reads.p50", Key: "read_p50_ns", Label: "read p50", Table: clusterTable}),

	{Name: "outage", Key: "outage_ns", Label: "outage", Table: mainTable, Title: "Outage after a fault",
		Unit: Nanoseconds, NeedsFault: true, value: outage},
	{Name: "first_ack", Key: "unavailable_ns", Label: "outage", Unit: Nanoseconds, NeedsFault: true, value: outage},
	{Name: "recovered", Key: "recovered_95pct_ns", Label: "95% of rate", Table: faultTable, Unit: Nanoseconds,
		NeedsFault: true, value: recovered},
	{Name: "longest_gap", Key: "longest_gap_ns", Label: "outage", Unit: Nanoseconds, NeedsFault: true, value: outage},
	{Name: "failed_during", Key: "failed_during", Label: "failed during it", Table: faultTable, Unit: Share,
		NeedsFault: true, value: failedDuring},

	{Name: "failed", Key: "failed", Label: "failed", Table: mainTable, whole: ended, value: at("throughput.failed")},
	{Name: "unknown", Key: "unknown", Label: "unknown", Table: mainTable, whole: ended, value: at("throughput.unknown")},

	{Name: "pause_p99", Key: "pause_p99_ns", Label: "pauses in p99", Unit: Nanoseconds, value: pausesInP99},

	{Name: "unanswered", Key: "unanswered", Label: "unanswered", Table: mainTable, whole: due,
		value: func(r *Result) (float64, string) { return float64(r.Unanswered("response")), "" }},
}

// ofLatency completes the declaration of a metric that is named after a latency.
func ofLatency(m Metric) Metric {
	l := latency(m.Name)
	m.Unit = l.Unit
	m.value = l.value
	m.series = l.series
	m.samples = l.samples
	m.quantile = l.quantile
	return m
}

// at reads the highest number at a path of the JSON record.
func at(path string) source { return figure(path, true).value }

// counted reads a cost that only this engine counts. It can be 0, like the fsyncs with --fsync never.
func counted(of func(*Cost) float64) source {
	return func(r *Result) (float64, string) {
		if !r.Cost.hasCounts() {
			return 0, "the nodes reported no counts"
		}
		return of(&r.Cost), ""
	}
}

// ended returns the number of operations that have an outcome.
func ended(r *Result) int64 {
	return int64(r.Throughput.Ops + r.Throughput.Failed + r.Throughput.Unknown)
}

// due returns the number of operations that were due in the measurement window.
func due(r *Result) int64 { return r.Latency.Response.Count + r.Unanswered("response") }

func hitRate(r *Result) (float64, string) {
	if rate, ok := r.Store.HitRate(); ok {
		return rate, ""
	}
	return 0, "no key was read"
}

func collisions(r *Result) (float64, string) {
	if r.Instances == nil || r.Throughput.Ops == 0 {
		return 0, "only the proposals of a mode without a leader collide"
	}
	return float64(r.Instances.Collisions+r.Instances.Duels) / float64(r.Throughput.Ops), ""
}

func elections(r *Result) (won float64, unmeasured string) {
	if r.Config.foreign() || len(r.Nodes) == 0 {
		return 0, "the nodes reported no counts"
	}
	for _, n := range r.Nodes {
		won += float64(n.Elections)
	}
	return won, ""
}

// pipeShare returns the throughput as a fraction of the bare pipe's, which is a closed loop of writes on loopback.
func (r *Result) pipeShare() (share float64, unmeasured string) {
	if c := &r.Config; r.Limits.PipeOpsPerSec == 0 || c.Network() != "" || c.elsewhere() || c.Reads > 0 || c.Rate > 0 ||
		r.Latency.Reads != nil {
		return 0, "it needs the baselines, and a closed loop of writes on loopback"
	}
	return r.Throughput.OpsPerSec / r.Limits.PipeOpsPerSec, ""
}

func failedDuring(r *Result) (most float64, unmeasured string) {
	for _, f := range r.Faults {
		if f.FaultCost == nil || f.EndedDuring == 0 {
			return 0, "no operation was due during a fault"
		}
		most = max(most, f.FailedShare())
	}
	return most, ""
}

func recovered(r *Result) (float64, string) {
	if slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.RateBefore == 0 && f.Recovered != Never }) {
		return 0, "no throughput was measured before a fault"
	}
	return worst(r, func(f *Fault) int64 { return f.Recovered }), ""
}

// worst returns the maximum of a duration over all faults. It treats Never as longer than any bound.
func worst(r *Result, of func(*Fault) int64) (most float64) {
	for i := range r.Faults {
		v := of(&r.Faults[i])
		if v == Never {
			v = math.MaxInt64
		}
		most = max(most, float64(v))
	}
	return most
}
