package result

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/engine"
)

// diagnosis explains a stage by what the nodes measured. Each stage waits for one resource, or for a later stage. A method
// that checks for one cause returns the zero Bottleneck if the measurements do not show it.
type diagnosis struct {
	r      *Result
	c      *Config
	kind   string // "write" or "read"
	stages Breakdown
	node   int                  // the node at which requests spent the most time
	at     engine.Activity      // that node's
	times  engine.CommandStages // that node's
}

func (r *Result) diagnosis() *diagnosis {
	d := &diagnosis{r: r, c: &r.Config, kind: "write", stages: r.Breakdown}
	if r.ReadBreakdown.Mean > 0 && r.LatencyOf("reads").total() > r.LatencyOf("writes").total() {
		d.kind, d.stages = "read", r.ReadBreakdown
	}
	for _, n := range r.Nodes {
		if n.Activity.Requests > d.at.Requests {
			d.node, d.at = n.Node, n.Activity
			d.times = n.PerCommand
		}
	}
	return d
}

func (l Latency) total() float64 { return float64(l.Count) * float64(l.Mean) }

// largest returns the largest of the stages whose names are accepted.
func (d *diagnosis) largest(accept func(name string) bool) WriteStage {
	all := slices.DeleteFunc(d.stages.Each(), func(s WriteStage) bool { return !accept(s.Name) })
	return slices.MaxFunc(all, func(a, b WriteStage) int { return cmp.Compare(*a.Nanos, *b.Nanos) })
}

func (d *diagnosis) cause(stage string) Bottleneck {
	switch {
	case stage == "client":
		return d.client()
	case d.at.Elapsed == 0:
		return cmp.Or(d.link(), d.cores(), d.distance(), unclear("the nodes' build does not measure why"))
	case stage == "batch":
		return d.batch()
	case stage == "disk":
		return d.disk()
	case stage == "quorum":
		return d.quorum()
	case stage == "apply":
		return d.apply()
	case stage == "unexplained":
		return cmp.Or(d.generatorLimit(), d.fullApplier(), d.link(), d.scheduling())
	}
	return limit(LimitRoundTrip, d.shareWait("place the clients closer to the leader"),
		"the clients' round trip to the leader is %s", Duration(d.stages.Network+d.stages.Reply))
}

// because puts a measured wait before its cause.
func because(wait string, b Bottleneck) Bottleneck {
	b.Text = wait + ", and " + b.Text
	return b
}

// shareWait returns the advice for a wait of a fixed length. In a closed loop, it costs less if more operations share it.
func (d *diagnosis) shareWait(open string) string {
	if d.c.Rate == 0 {
		return "raise --inflight so that more operations share the wait"
	}
	return open
}

// fault checks whether the faults caused most of the waiting. The usual latency comes from the fastest other phase. A
// latency that is even higher after the fault points to an overload instead.
func (d *diagnosis) fault() Bottleneck {
	var added, most float64
	var name string
	slowest := float64(d.r.Latency.Response.Max) // an unanswered operation waits at least as long
	for _, f := range d.r.Faults {
		own := 0.0
		for _, p := range []*Phases{f.Writes, f.Reads} {
			if p != nil {
				own += slowest * float64(p.During.Failed+p.During.Unsent)
			}
			if p != nil && p.During.Response.Mean > p.After.Response.Mean {
				before, during, after := p.Before.Response.Mean, p.During.Response, p.After.Response.Mean
				during.Mean = max(during.Mean-min(cmp.Or(before, after), cmp.Or(after, before)), 0)
				own += during.total()
			}
		}
		added += own
		if own > most {
			most, name = own, d.r.faultRow(&f)[0]
		}
	}
	all := d.r.Latency.Response.total() + slowest*float64(d.r.Unanswered("response"))
	if 2*added <= all {
		return Bottleneck{}
	}
	subject := "the fault " + name
	if len(d.r.Faults) > 1 {
		subject = "the faults, above all " + name + ","
	}
	advice := "leave out --fault to find the limit of a healthy cluster"
	if !d.r.Injected() {
		subject = strings.Replace(subject, "the fault ", "the ", 1)
		advice = "if you did not cause this fault, see the nodes' logs"
	}
	return limit(LimitFault, advice, "%s caused %s of all waiting", subject, shareOf(added, all))
}

func (d *diagnosis) client() Bottleneck {
	r := d.r
	if b := cmp.Or(d.generatorLimit(), d.generator(), d.dueInPause()); b.Limit != "" {
		return b
	}
	next := d.cause(d.largest(func(name string) bool { return name != "client" }).Name)
	inflight := r.Throughput.OpsPerSec * float64(r.Latency.Service.Mean) / 1e9
	fixed := slices.Contains([]string{LimitRoundTrip, LimitDiskSync, LimitRate, LimitUnclear}, next.Limit)
	switch {
	case d.c.Rate > 0 && fixed && inflight >= saturated*float64(d.c.Clients*d.c.Inflight):
		return limit(LimitInflight, "raise --inflight", "the clients were at their limit of %d in flight each", d.c.Inflight)
	case fixed && d.stages.Client > d.stages.Mean/2:
		return limit(LimitInflight, "raise --clients", "each client sends only a few requests at a time")
	}
	return because("earlier operations were still in flight", next)
}

// generator checks whether the load generator could not keep up.
func (d *diagnosis) generator() Bottleneck {
	switch r := d.r; {
	case slices.Contains(r.Validity.Codes, reason.GeneratorCPU):
		return limit(LimitGenerator, "raise --generators", "a process of the load generator used all its cores")
	case slices.Contains(r.Validity.Codes, reason.GeneratorLate) && (r.lagging() || d.stages.Mean > 0):
		cause, advice := r.lateness()
		return limit(LimitGenerator, advice, "the load generator sent operations %s late on average; %s",
			Duration(r.Latency.Lag.Mean), cause)
	}
	return Bottleneck{}
}

// portion is one part of a measured time.
type portion struct {
	name  string
	nanos uint64
}

// mostOf returns the largest part and the sum of all.
func mostOf(parts ...portion) (most portion, sum uint64) {
	for _, p := range parts {
		sum += p.nanos
		if p.nanos > most.nanos {
			most = p
		}
	}
	return most, sum
}

func longestWait(w engine.BatchWaits) (most portion, sum uint64) {
	return mostOf(portion{"window", w.Window}, portion{"pipeline", w.Pipeline}, portion{"link", w.Link}, portion{"delay", w.Delay},
		portion{"clients", w.Clients}, portion{"disk", w.Disk}, portion{"applier", w.Applier}, portion{"memory", w.Memory},
		portion{"log full", w.LogFull}, portion{"protocol", w.Protocol}, portion{"interval", w.Interval})
}

func longestCall(t engine.ApplierTimes) (most portion, sum uint64) {
	return mostOf(portion{"commands", t.Apply}, portion{"queries", t.Query}, portion{"commits", t.Commit},
		portion{"snapshots", t.Snapshot}, portion{"sessions and replies", t.Other})
}

func (d *diagnosis) batch() Bottleneck {
	switch wait, _ := longestWait(d.at.Waits); wait.name {
	case "window", "pipeline", "protocol":
		return cmp.Or(d.fullApplier(), d.slots(wait.name == "window"))
	case "link":
		return cmp.Or(d.link(), d.cores(), limit(LimitLink, d.r.fewerBytes("use a faster network"),
			"node %d's links to a quorum were full", d.node))
	case "delay":
		return limit(LimitInflight, "lower --batch-delay", "batches waited up to %s to fill", Duration(d.c.BatchDelay))
	case "interval":
		return d.interval()
	case "clients":
		return because("the leader waited for the clients of the previous batch", d.scheduling())
	case "disk":
		return because("the log's queue was full", d.disk())
	case "applier":
		return because("the state machine's queue was full", d.apply())
	case "memory":
		return cmp.Or(d.fullApplier(), d.link(), limit(LimitMemory, "raise --memory-budget",
			"node %d had no memory for more batches", d.node))
	case "log full":
		return limit(LimitSnapshot, "raise --snapshot-bytes", "the log was full until a snapshot was written")
	}
	return d.scheduling()
}

// slots explains a wait for earlier batches. windowFull is true if their number had reached --window. Larger or more
// batches help only if the earlier ones wait for a fixed time, and not for bytes to be written or sent.
func (d *diagnosis) slots(windowFull bool) Bottleneck {
	stage := d.largest(func(name string) bool { return name == "disk" || name == "quorum" }).Name
	next, wait := d.cause(stage), "earlier batches were still in flight"
	if windowFull {
		wait = fmt.Sprintf("the window of %s was full", plural(uint64(d.c.Window), "slot"))
	}
	full := 2*d.at.FullBatches > d.at.Batches
	switch {
	case next.Limit == LimitLink || next.Limit == LimitDiskBandwidth:
	case full && d.c.BatchBytes < largeWrite:
		return limit(LimitInflight, "raise --batch-bytes", "%s, and %s of the batches reached their limit of %s", wait,
			shareOf(d.at.FullBatches, d.at.Batches), Bytes(float64(d.c.BatchBytes)))
	case windowFull && (full || stage == "quorum"):
		return limit(LimitInflight, "raise --window", "%s", wait)
	}
	return because(wait, next)
}

// alsoBatch adds the wait for a batch to the cause of a fixed wait, if it is the next largest stage and a setting causes
// it. With one slot in flight, a write waits half a round trip for its batch, so that stage is never the largest.
func (d *diagnosis) alsoBatch(stage string, b Bottleneck) Bottleneck {
	if stage == "batch" || b.Limit != LimitRoundTrip && b.Limit != LimitDiskSync || 5*d.stages.Batch < d.stages.Mean {
		return b
	}
	also := d.batch()
	if !slices.Contains([]string{"window", "batch-delay", "batch-interval", "batch-bytes"}, also.Setting) {
		return b
	}
	cause, _, _ := strings.Cut(b.Text, "; ")
	also.Text = fmt.Sprintf("%s; waiting for a batch takes another %s: %s", cause, shareOf(d.stages.Batch, d.stages.Mean),
		also.Text)
	return also
}

// largeWrite is the size from which the time for a write to the log can depend on its bytes.
const largeWrite = 256 << 10

// quorumNode returns the slowest node of the fastest quorum. It sorts nodes, which must not be empty.
func (d *diagnosis) quorumNode(nodes []Node, took func(Node) uint64) Node {
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(took(a), took(b)) })
	quorum := len(nodes)/2 + 1
	_, _ = fmt.Sscanf(d.c.Extra["quorum"], "p1=%d,p2=%d", new(int), &quorum) // any other text means a majority
	return nodes[min(max(quorum, 1), len(nodes))-1]
}

func (d *diagnosis) disk() Bottleneck {
	each := func(n Node) uint64 { return n.Activity.Log / n.Activity.LogWrites }
	nodes := slices.DeleteFunc(slices.Clone(d.r.Nodes), func(n Node) bool { return n.Activity.LogWrites == 0 })
	if len(nodes) == 0 {
		return d.scheduling()
	}
	n := d.quorumNode(nodes, each)
	a := n.Activity
	measured := fmt.Sprintf("node %d's log was busy %s of the time, taking %s for each write of %s", n.Node,
		shareOf(a.Log, a.Elapsed), Duration(int64(each(n))), Bytes(float64(a.LogBytes/a.LogWrites)))
	emulated, _ := time.ParseDuration(d.c.Extra["sync_time"])
	faster := "put --data-dir on a disk that syncs faster"
	if emulated > 0 {
		faster = "lower --sync-time"
	}
	sync := max(a.LogFastest, uint64(emulated), uint64(d.r.Limits.FsyncP50)) // the fastest may be far from typical
	switch cores := d.cores(); {
	case each(n) <= 2*sync && d.c.Fsync == "always": // most of it is the sync
	case a.LogBytes/a.LogWrites >= largeWrite:
		return limit(LimitDiskBandwidth, d.r.fewerBytes("put --data-dir on a faster disk"), "%s", measured)
	case cores.Limit != "" || d.c.Fsync != "always":
		return because(measured, d.scheduling())
	}
	return limit(LimitDiskSync, d.shareWait(faster), "%s and its sync", measured)
}

func (d *diagnosis) quorum() Bottleneck {
	if (d.c.Mode == "fast" || d.c.Mode == "basic") && d.c.Network() != "" && 10*int64(d.at.RoundTrip) >= d.stages.Quorum {
		return cmp.Or(d.link(), limit(LimitRoundTrip, d.shareWait("try --mode multi"), "mode %s waits for a larger quorum or "+
			"for more round trips, and node %d's round trip to a quorum is %s", d.c.Mode, d.node,
			Duration(int64(d.at.RoundTrip))))
	}
	if trip := int64(d.at.RoundTrip); 3*trip >= d.stages.Quorum {
		return cmp.Or(d.link(), limit(LimitRoundTrip, d.shareWait(d.closer()), "node %d's round trip to a quorum is %s",
			d.node, Duration(trip)))
	}
	return cmp.Or(d.link(), d.distance(), because("the round trip is only "+Duration(int64(d.at.RoundTrip)), d.scheduling()))
}

func (d *diagnosis) closer() string {
	if d.c.Extra["regions"] != "" && d.c.Mode == "multi" {
		return "try another --leader"
	}
	if d.c.Extra["link_rtt"] != "" {
		return "lower --link-rtt"
	}
	return "place the nodes closer together"
}

// distance checks whether a shaped link's round trip explains most of an operation's time.
func (d *diagnosis) distance() Bottleneck {
	if !d.r.waitsForLink() {
		return Bottleneck{}
	}
	return limit(LimitRoundTrip, d.shareWait(d.closer()), "the round trip between nodes takes %s, and an operation %s",
		Duration(d.r.Link.RoundTrip), Duration(d.r.Latency.Response.Mean))
}

// link checks whether a shaped link was full.
func (d *diagnosis) link() Bottleneck {
	l := d.r.Link
	if l == nil || l.Utilization < saturated {
		return Bottleneck{}
	}
	return limit(LimitLink, d.r.fewerBytes("raise --link-bandwidth"), "the link from node %d to node %d was %s full",
		l.From, l.To, wholePercent(l.Utilization))
}

func (d *diagnosis) usedUp(nanos uint64) bool {
	return nanos > 0 && float64(nanos) >= saturated*float64(d.at.Elapsed)
}

// fullApplier checks whether the state machine was always busy. Operations then queue in every stage before it.
func (d *diagnosis) fullApplier() Bottleneck {
	if _, busy := longestCall(d.at.Applier); d.usedUp(busy) {
		return d.apply()
	}
	return Bottleneck{}
}

func (d *diagnosis) apply() Bottleneck {
	call, busy := longestCall(d.at.Applier)
	measured := fmt.Sprintf("node %d's state machine was busy %s of the time, %s of that with %s", d.node,
		shareOf(busy, d.at.Elapsed), shareOf(call.nanos, busy), call.name)
	advice := "spread the work over more --groups, or make the " + call.name + " cheaper"
	waited := uint64(d.stages.Apply*d.r.LatencyOf("reads").Count) / uint64(max(d.c.Groups, 1))
	switch {
	case d.cores().Limit != "" && 2*busy < d.at.Elapsed:
		return because(measured, d.cores())
	case call.name == "snapshots":
		return limit(LimitSnapshot, "raise --snapshot-bytes", "%s", measured)
	case d.kind == "read" && 10*busy < min(d.at.Elapsed, waited):
		return unclear(fmt.Sprintf("node %d's state machine was busy only %s of the time, but queries that run in the "+
			"background are not timed", d.node, shareOf(busy, d.at.Elapsed)))
	case d.c.Extra["store"] == "disk" && d.c.SM == "kv":
		advice = "try --store memory"
	case call.name == "commits":
		advice = "make Commit cheaper, or let it sync in the background"
	}
	return limit(LimitStateMachine, advice, "%s", measured)
}

// batchMore advises more operations in flight if that would save CPU time, and returns "" if not.
func (d *diagnosis) batchMore() string {
	if d.c.Rate == 0 && d.r.Cost.Messages >= 1 {
		return "raise --inflight so that more operations share each message"
	}
	return ""
}

// cores checks whether the run used up the machine's cores, or a node its share.
func (d *diagnosis) cores() Bottleneck {
	if b := d.throttled(throttledOften); b.Limit != "" {
		return b
	}
	r, c, nodes, machine := d.r, d.c, 0.0, float64(d.r.Env.Cores)
	if quota := r.Env.CPUQuota; quota > 0 {
		machine = min(machine, quota)
	}
	if !c.elsewhere() && c.Cluster != "remote" {
		nodes = r.Cost.CPU * r.Throughput.OpsPerSec / 1e9
	}
	batchMore := d.batchMore()
	switch {
	case machine == 0 || nodes+r.GeneratorCores < saturated*machine:
	case r.GeneratorCores > nodes:
		return limit(LimitGenerator, c.ownMachine(), "the load generator used %.2f of %.3g cores, and the nodes %.2f",
			r.GeneratorCores, machine, nodes)
	case c.Cluster == "inproc":
		return limit(LimitNodeCPU, cmp.Or(batchMore, c.ownMachine()),
			"the nodes and the load generator together used %.2f of %.3g cores", nodes, machine)
	default:
		return limit(LimitNodeCPU, cmp.Or(batchMore, "give them machines of their own with --hosts"),
			"the nodes used %.2f of %.3g cores, and the load generator %.2f", nodes, machine, r.GeneratorCores)
	}
	for _, n := range r.Nodes {
		if used := r.cores(n.CPU); c.Procs > 0 && used >= saturated*float64(c.Procs) {
			more := "raise --procs"
			if c.Cluster == "remote" {
				more = "give it more cores"
			}
			return limit(LimitNodeCPU, cmp.Or(batchMore, more), "node %d used %.2f of its %d cores", n.Node, used, c.Procs)
		}
	}
	return Bottleneck{}
}

// others checks whether other programs kept the machine busy.
func (d *diagnosis) others() Bottleneck {
	if !d.r.Validity.Busy {
		return Bottleneck{}
	}
	e := &d.r.Env
	took := min(d.r.cores(e.OthersNanos+e.StealNanos), float64(e.Cores)) // the first reading comes a little early
	return limit(LimitNodeCPU, "stop them, or use a quieter machine", "other programs took %.2f of %d cores", took, e.Cores)
}

// scheduling explains time in which an operation waited for a goroutine to run.
func (d *diagnosis) scheduling() Bottleneck {
	_, applier := longestCall(d.at.Applier)
	remote := d.c.elsewhere() || d.c.Cluster == "remote"
	switch cores := d.cores(); {
	case d.usedUp(d.at.Loop):
		return limit(LimitNodeCPU, "spread the work over more --groups", "node %d's event loop was busy %s of the time",
			d.node, shareOf(d.at.Loop, d.at.Elapsed))
	case cores.Limit != "":
		return cores
	case d.r.Validity.Busy:
		return d.others()
	case slices.Contains(d.r.Validity.Codes, reason.GeneratorCPU):
		return d.generator()
	case !remote && d.r.cpuInUse() >= saturated:
		return limit(LimitNodeCPU, cmp.Or(d.batchMore(), d.r.freeCores()), "%s", d.r.cpuWords())
	}
	free := "cores were free"
	if remote {
		free = "no node used all its cores (other use of their hosts is not measured)"
	}
	idle := fmt.Sprintf("%s, with node %d's event loop busy %s of the time and its state machine %s", free, d.node,
		shareOf(d.at.Loop, d.at.Elapsed), shareOf(applier, d.at.Elapsed))
	if d.c.Rate > 0 {
		return limit(LimitRate, "there is room for a higher --rate", "%s", idle)
	}
	return limit(LimitInflight, "raise --inflight", "%s", idle)
}
