package result

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/reason"
)

// Bottleneck names what limited a run. It is the zero value in old records and if the run violated safety.
type Bottleneck struct {
	Limit   string `json:"limit"`             // one of the Limit constants
	Setting string `json:"setting,omitempty"` // the flag that is most likely to help, without its dashes
	Text    string `json:"text"`              // one sentence with the limit, the evidence and the advice
}

// These are the values of Bottleneck.Limit.
const (
	LimitDiskSync      = "disk_sync"
	LimitDiskBandwidth = "disk_bandwidth"
	LimitLink          = "link"
	LimitRoundTrip     = "round_trip"
	LimitNodeCPU       = "node_cpu"
	LimitStateMachine  = "state_machine"
	LimitGenerator     = "generator"
	LimitInflight      = "inflight"
	LimitUnclear       = "unclear"
)

// These are the thresholds of the rules, which docs/benchmark/bottlenecks.md lists.
const (
	saturated    = 0.8  // utilization from which a link or the cores are the limit
	stolenDelays = 0.02 // share of stolen CPU time that explains a late generator
	largeSync    = 256 << 10

	// A shorter stage than longStage is not slow. On a busy machine, any stage may wait that long for a core, so
	// longStageBusy applies.
	longStage, longStageBusy = int64(time.Millisecond), int64(10 * time.Millisecond)
)

// Explain sets r.Bottleneck from the figures in r, and adds the likely cause to the reason for a late generator. Call
// it once, when the rest of r is complete.
func (r *Result) Explain() {
	r.Bottleneck = cmp.Or(r.saturation(), r.longestStage())
	if i := slices.Index(r.Validity.Codes, reason.GeneratorLate); i >= 0 {
		if slices.ContainsFunc(r.Validity.Codes, func(c reason.Code) bool { return c != reason.GeneratorLate && c.ByMachine() }) {
			// The reason ends with the latencies that still hold, but the other disturbance affects those too.
			r.Validity.Reasons[i], _, _ = strings.Cut(r.Validity.Reasons[i], "; ")
		}
		cause, advice := r.lateness()
		r.Validity.Reasons[i] += "; " + cause + "; " + advice
	}
}

// limit returns a Bottleneck whose setting is the flag that advice names.
func limit(name, advice, format string, args ...any) Bottleneck {
	_, flag, _ := strings.Cut(advice, "--")
	flag, _, _ = strings.Cut(flag, " ")
	return Bottleneck{name, flag, fmt.Sprintf(format, args...) + "; " + advice}
}

func unclear(format string, args ...any) Bottleneck {
	return Bottleneck{Limit: LimitUnclear, Text: "unclear: " + fmt.Sprintf(format, args...)}
}

// cores converts CPU time during the measurement to a number of cores.
func (r *Result) cores(nanos int64) float64 {
	return float64(nanos) / float64(max(r.Throughput.Window, 1))
}

// saturation returns the resource that was used up, or the zero value if there is none. It takes precedence over the
// stages, because writes queue in every stage before a saturated resource.
func (r *Result) saturation() Bottleneck {
	c, nodes, machine := &r.Config, 0.0, float64(r.Env.Cores)
	if quota := r.Env.CPUQuota; quota > 0 {
		machine = min(machine, quota)
	}
	if !c.elsewhere() && c.Cluster != "remote" {
		nodes = r.Cost.CPU * r.Throughput.OpsPerSec / 1e9
	}
	full := machine > 0 && nodes+r.GeneratorCores >= saturated*machine
	batchMore := ""
	if c.Rate == 0 && r.Cost.Messages >= 1 {
		batchMore = "raise --inflight so that more writes share each message"
	}
	switch l := r.Link; {
	case r.Throughput.Ops == 0:
		return unclear("nothing was acknowledged")
	case l != nil && l.Utilization >= saturated:
		return limit(LimitLink, r.fewerBytes("raise --link-bandwidth"), "the link from node %d to node %d is the limit: "+
			"it was %s full", l.From, l.To, wholePercent(l.Utilization))
	case slices.Contains(r.Validity.Codes, reason.GeneratorCPU):
		return limit(LimitGenerator, "raise --generators", "the load generator is the limit: a process used all its cores")
	case full && r.GeneratorCores > nodes && r.lagging() && slices.Contains(r.Validity.Codes, reason.GeneratorLate):
		return Bottleneck{} // longestStage names the cause; more cores do not help a saturated thread
	case full && r.GeneratorCores > nodes:
		return limit(LimitGenerator, c.ownMachine(), "the load generator is the limit: "+
			"it used %.2f of %.3g cores, and the nodes %.2f", r.GeneratorCores, machine, nodes)
	case r.dominates(r.Breakdown.Apply):
		return Bottleneck{} // a slow state machine uses CPU time too, and is the more exact answer
	case full && c.Cluster == "inproc":
		return unclear("the nodes and the load generator together used %.2f of %.3g cores; measure them apart with "+
			"--cluster process", nodes, machine)
	case full:
		return limit(LimitNodeCPU, cmp.Or(batchMore, "give them machines of their own with --hosts"),
			"the nodes' CPU is the limit: they used %.2f of %.3g cores, and the load generator %.2f",
			nodes, machine, r.GeneratorCores)
	}
	for _, n := range r.Nodes {
		if used := r.cores(n.CPU); c.Procs > 0 && used >= saturated*float64(c.Procs) {
			return limit(LimitNodeCPU, cmp.Or(batchMore, "raise --procs"),
				"node %d's CPU is the limit: it used %.2f of its %d cores", n.Node, used, c.Procs)
		}
	}
	return Bottleneck{}
}

// ownMachine advises how to give the load generator a machine of its own. Other hosts cannot reach nodes that the run
// starts on this machine, so those nodes have to move instead.
func (c *Config) ownMachine() string {
	switch {
	case c.Cluster == "inproc":
		return "move the nodes to other machines with --cluster process and --hosts"
	case c.Cluster == "remote" || c.elsewhere():
		return "give it a machine of its own with --load-hosts"
	}
	return "move the nodes to other machines with --hosts"
}

// dominates reports whether a stage is slow, and takes most of the time from a batch's proposal to its answer.
func (r *Result) dominates(stage int64) bool {
	b := &r.Breakdown
	return (stage >= longStageBusy || stage >= longStage && !r.Validity.Busy) && 5*stage >= 3*(b.Disk+b.Quorum+b.Apply)
}

// lagging reports whether operations spent most of their time waiting to be sent.
func (r *Result) lagging() bool { return 2*r.Latency.Lag.Mean > r.Latency.Response.Mean }

// waitsForLink reports whether a shaped link's round trip explains most of an operation's time. Stale reads and reads
// under a lease do not cross the link. An operation that is clearly faster than a round trip cannot have crossed it.
func (r *Result) waitsForLink() bool {
	local, mean := r.Config.ReadMode == "stale" || r.Config.ReadMode == "lease", r.Latency.Response.Mean
	return r.Link != nil && (r.Config.Reads == 0 || !local) && 5*r.Link.RoundTrip >= 3*mean && 4*r.Link.RoundTrip <= 5*mean
}

// fewerBytes advises compression if the values allow it, and returns otherwise if not.
func (r *Result) fewerBytes(otherwise string) string {
	if c := &r.Config; c.Compress == "none" && c.ValueRatio < 1 {
		return "compress the batches with --compress s2"
	}
	return otherwise
}

// longestStage names the limit by the stage in which writes spend most of their time. A long wait for a batch usually
// follows from a slow stage that keeps the earlier batches in flight, so it is named only if no such stage dominates.
func (r *Result) longestStage() Bottleneck {
	b, c := &r.Breakdown, &r.Config
	pipeline, lagging := b.Disk+b.Quorum+b.Apply, r.lagging()
	takes := func(stage int64) string { return Duration(stage) + " of a write's " + Duration(b.Mean) }
	// In a closed loop, a fixed wait costs less if more writes share it.
	share := func(open string) string {
		switch {
		case b.Batch > 2*pipeline:
			return "keep more batches in flight with a larger --window"
		case c.Rate == 0:
			return "raise --inflight so that more operations share the wait"
		}
		return open
	}
	perSync, busiest := r.Cost.WALBytes/r.Cost.Fsyncs, r.GeneratorCores // busiest is the most cores that a process used
	for _, n := range r.Nodes {
		busiest = max(busiest, r.cores(n.CPU))
	}
	largeSyncs := r.dominates(b.Disk) && perSync >= largeSync && r.Cost.Fsyncs > 0 && len(r.Faults) == 0
	switch {
	case lagging && slices.Contains(r.Validity.Codes, reason.GeneratorLate):
		cause, advice := r.lateness()
		return limit(LimitGenerator, advice, "the load generator is the limit: it sent operations %s late on average; %s",
			Duration(r.Latency.Lag.Mean), cause)
	case b.Mean == 0 && r.waitsForLink():
		return limit(LimitRoundTrip, share("lower --link-rtt"), "the round trip between nodes is the limit: it takes %s, "+
			"and an operation %s", Duration(r.Link.RoundTrip), Duration(r.Latency.Response.Mean))
	case b.Mean == 0:
		return unclear("no link or CPU was saturated, and the stages of a write were not measured")
	case 2*b.Unexplained > b.Mean:
		return unclear("%s is unexplained", takes(b.Unexplained))
	case c.BatchDelay > 0 && b.Batch > pipeline && b.Batch <= 2*c.BatchDelay:
		return limit(LimitInflight, "lower --batch-delay", "too few operations in flight are the limit: waiting for a "+
			"batch to fill takes %s", takes(b.Batch))
	case r.dominates(b.Apply) && c.Extra["store"] == "disk":
		return limit(LimitStateMachine, "try --store memory", "the state machine is the limit: applying takes %s", takes(b.Apply))
	case r.dominates(b.Apply):
		return limit(LimitStateMachine, "apply in parallel with more --groups", "the state machine is the limit: "+
			"applying takes %s", takes(b.Apply))
	case largeSyncs && r.Limits.FsyncP50 == 0:
		return unclear("syncing %s at a time takes %s; the disk's idle sync time was not measured, so either its "+
			"bandwidth or its sync time may be the limit", Bytes(perSync), takes(b.Disk))
	case largeSyncs && b.Disk > 3*r.Limits.FsyncP50:
		return limit(LimitDiskBandwidth, r.fewerBytes("put --data-dir on a faster disk"), "the disk's bandwidth is the "+
			"limit: syncing %s at a time takes %s", Bytes(perSync), takes(b.Disk))
	case lagging && r.Throughput.OpsPerSec*float64(r.Latency.Service.Mean)/1e9 >= saturated*float64(c.Clients*c.Inflight) &&
		b.Batch <= 2*pipeline:
		return limit(LimitInflight, "raise --inflight", "too few operations in flight are the limit: waiting for the "+
			"client's earlier ones takes %s", takes(b.Client))
	case lagging: // an outage or a burst has left a backlog, which says nothing about the stages
		return unclear("waiting in the client takes %s", takes(b.Client))
	case r.dominates(b.Disk) && cmp.Or(c.Fsync, "always") == "always" && r.Cost.Fsyncs > 0:
		return limit(LimitDiskSync, share("put --data-dir on a disk that syncs faster"), "the disk's sync time is the "+
			"limit: it takes %s", takes(b.Disk))
	case r.dominates(b.Quorum) && (c.Network() != "" || c.elsewhere() || c.Cluster == "remote"):
		closer := map[bool]string{true: "lower --link-rtt", false: "place the nodes closer together"}[c.Network() != ""]
		return limit(LimitRoundTrip, share(closer), "the round trip to a majority is the limit: it takes %s", takes(b.Quorum))
	case r.Validity.Busy:
		return unclear("the machine was busy, and no stage stands out")
	case c.Rate != 0 || c.Cluster == "remote" || c.elsewhere(): // the remaining rules need a closed loop on this machine
	case busiest >= saturated || c.Cluster == "inproc" && r.Cost.CPU*r.Throughput.OpsPerSec/1e9 >= saturated:
		return unclear("a process used most of a core or more, so one of its threads may be the limit")
	case 2*b.Client > b.Mean:
		return unclear("waiting in the client takes %s", takes(b.Client))
	case b.Batch > 2*pipeline && c.Clients*c.Inflight > c.Window:
		return limit(LimitInflight, share(""), "the window is the limit: waiting for a batch takes %s", takes(b.Batch))
	case max(b.Client, b.Batch, b.Disk, b.Quorum, b.Apply) < longStage:
		return limit(LimitInflight, "raise --inflight", "too few operations in flight are the limit: no stage is slow, "+
			"and no link or CPU was saturated")
	}
	return unclear("no link or CPU was saturated, and no stage stands out")
}

// lateness returns the likely cause of a late generator, and the remedy.
func (r *Result) lateness() (cause, advice string) {
	cores := float64(max(r.Env.Cores, 1))
	stolen, own := r.cores(r.Env.StealNanos)/cores, r.GeneratorCores
	busy := (r.cores(r.Env.OthersNanos) + r.Cost.CPU*r.Throughput.OpsPerSec/1e9 + own) / cores
	switch {
	case own >= saturated*float64(max(r.Config.Generators, 1)):
		return fmt.Sprintf("it used %.2f cores", own), "lower --rate"
	case own == 0 && r.Config.Cluster != "inproc": // it ran on other hosts, so this machine's figures say nothing
		return "the cause is unclear", "see the load hosts' CPU time"
	case stolen >= stolenDelays:
		return "the hypervisor took " + wholePercent(stolen) + " of the CPU time", "use a machine with dedicated cores"
	case busy >= saturated:
		return "it had to wait for a core, because " + wholePercent(min(busy, 1)) + " of the CPU time was in use",
			"stop other programs, or " + r.Config.ownMachine()
	}
	return "cores were free, so its timers fired late, as is common on virtual machines",
		"use a physical machine, or accept it with --allow-disturbed"
}
