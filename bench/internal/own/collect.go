package own

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
)

// sampleEvery is how often the nodes' counters are read. If a node is killed, the totals miss only the work that it did
// after its last reading.
const sampleEvery = 500 * time.Millisecond

// sampleLimit is the timeout for one reading of all nodes, because a paused node never answers. lastLimit is the longer
// timeout for the first and last readings, which determine the costs.
const (
	sampleLimit = 300 * time.Millisecond
	lastLimit   = 5 * time.Second
)

// collector samples the nodes' counters during the measurement window. Call begin, run and end in that order, never
// concurrently.
type collector struct {
	nodes  admin.Nodes
	places []host.Place // nil for a remote cluster
	// members lists the nodes of a remote cluster. If it is nil, the nodes are numbered from 1 and all start out up.
	members []admin.Replica
	// shared is true if the nodes and the generator run in one process. The CPU time, heap and allocations of that
	// process are then counted once, and include the generator.
	shared bool
	// log, if set, is called when a node stops answering and when it answers again.
	log func(format string, args ...any)

	mu     sync.Mutex
	begun  time.Time
	tracks []track
}

// track holds one node's counters. A restart resets the counters, so sum accumulates the totals of earlier processes.
type track struct {
	base, last  engine.Metrics
	sum         counts
	restarts    uint64
	slotsBefore uint64          // applied at begin
	earlier     engine.Activity // of the earlier process in which requests spent the most time
	seen        bool            // whether base has been set
	fresh       bool            // whether last was read in the current round
	downtime    downtime
	throttling  result.Throttling
	heapMax     uint64
	diskMax     int64
	samples     []result.NodeSample
}

// samplesMax is the maximum number of samples per node in a result. Longer runs are downsampled by powers of two.
const samplesMax = 256

// counts holds the counters from which costs are computed.
type counts struct {
	cpu, walBytes, netBytes, fsyncs, messages, allocs, gc, commands, elections, snapshots, installs, leaseReads,
	leaseLapses uint64

	instances engine.Instances // used in leaderless modes
	takeovers engine.Takeovers // used in modes with a leader
	stale     uint64
	slots     uint64 // number of slots applied
	engaged   uint64 // number of times that a leader engaged auxiliary nodes
	handovers uint64 // number of times that a degraded leader handed over

	timed, batchNanos, quorumNanos, applyNanos uint64 // see engine.Metrics.Timed
	queries, confirmNanos, answerNanos         uint64
}

func countsOf(m *engine.Metrics) counts {
	c := counts{
		cpu: m.CPUNanos, walBytes: m.WALBytes, netBytes: m.NetBytesSent, fsyncs: m.Fsyncs, messages: m.MessagesSent,
		allocs: m.Mallocs, gc: m.GCCount, commands: m.Commands, elections: m.Elections, snapshots: m.Snapshots,
		installs: m.SnapInstalls, handovers: m.Handovers,
		leaseReads: m.LeaseReads, leaseLapses: m.LeaseLapses,
		queries: m.Queries, confirmNanos: m.ConfirmNanos, answerNanos: m.AnswerNanos,
	}
	if m.Instances != nil {
		c.instances = *m.Instances
	}
	if m.Takeovers != nil {
		c.takeovers = *m.Takeovers
	}
	c.stale, c.slots, c.engaged = m.Stale, m.Slots, m.Engaged
	c.timed, c.batchNanos, c.quorumNanos, c.applyNanos = m.Timed, m.BatchNanos, m.QuorumNanos, m.ApplyNanos
	return c
}

func (c counts) plus(o counts) counts {
	return counts{
		c.cpu + o.cpu, c.walBytes + o.walBytes, c.netBytes + o.netBytes, c.fsyncs + o.fsyncs, c.messages + o.messages,
		c.allocs + o.allocs, c.gc + o.gc, c.commands + o.commands, c.elections + o.elections, c.snapshots + o.snapshots,
		c.installs + o.installs,
		c.leaseReads + o.leaseReads, c.leaseLapses + o.leaseLapses, c.instances.Plus(o.instances),
		c.takeovers.Plus(o.takeovers), c.stale + o.stale, c.slots + o.slots, c.engaged + o.engaged,
		c.handovers + o.handovers,
		c.timed + o.timed, c.batchNanos + o.batchNanos, c.quorumNanos + o.quorumNanos, c.applyNanos + o.applyNanos,
		c.queries + o.queries, c.confirmNanos + o.confirmNanos, c.answerNanos + o.answerNanos,
	}
}

func (c counts) minus(o counts) counts {
	return counts{
		c.cpu - o.cpu, c.walBytes - o.walBytes, c.netBytes - o.netBytes, c.fsyncs - o.fsyncs, c.messages - o.messages,
		c.allocs - o.allocs, c.gc - o.gc, c.commands - o.commands, c.elections - o.elections, c.snapshots - o.snapshots,
		c.installs - o.installs,
		c.leaseReads - o.leaseReads, c.leaseLapses - o.leaseLapses, c.instances.Minus(o.instances),
		c.takeovers.Minus(o.takeovers), c.stale - o.stale, c.slots - o.slots, c.engaged - o.engaged,
		c.handovers - o.handovers,
		c.timed - o.timed, c.batchNanos - o.batchNanos, c.quorumNanos - o.quorumNanos, c.applyNanos - o.applyNanos,
		c.queries - o.queries, c.confirmNanos - o.confirmNanos, c.answerNanos - o.answerNanos,
	}
}

// begin starts the measurement window. It records the counters' baselines and resets the histograms.
func (c *collector) begin(ctx context.Context) {
	c.begun = time.Now()
	c.tracks = make([]track, len(c.nodes.Addrs))
	for i := range c.members {
		if c.members[i].Err != nil {
			c.tracks[i].downtime.begin(0)
		}
	}
	c.each(ctx, lastLimit, true, func(t *track, m *engine.Metrics) {
		m.Activity = engine.Activity{} // it covers the time before the window
		m.PerCommand = engine.CommandStages{}
		t.base = *m
		t.slotsBefore = m.Slots
		t.last = *m
		t.seen = true
	})
	for i := range c.tracks {
		if t := &c.tracks[i]; !t.seen && !t.downtime.silent { // the node was still answering before the load
			t.downtime.begin(0)
			c.logDowntime(i)
		}
	}
}

// run takes samples until ctx is done.
func (c *collector) run(ctx context.Context) {
	start := time.Now()
	await.Every(ctx.Done(), sampleEvery, func() { c.sample(ctx, time.Since(start)) })
}

func (c *collector) sample(ctx context.Context, at time.Duration) {
	c.each(ctx, sampleLimit, false, func(t *track, m *engine.Metrics) { t.add(m, time.Since(c.begun)) })
	ctx, cancel := context.WithTimeout(ctx, sampleLimit)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.tracks {
		t := &c.tracks[i]
		heap, collections, slots, leads := t.last.HeapBytes, t.last.GCCount, t.last.Slots, t.last.Leads
		if !t.fresh { // the node is down or paused
			heap, collections, slots, leads = 0, 0, 0, false
		}
		c.updateDowntime(i, at)
		t.fresh = false
		disk := int64(0)
		if c.places != nil {
			p := &c.places[i]
			disk, _ = p.Host.Size(ctx, p.Dir) // a concurrent rename may fail this sample; the next one will work
		}
		t.heapMax, t.diskMax = max(t.heapMax, heap), max(t.diskMax, disk)
		t.samples = append(t.samples, result.NodeSample{At: int64(at), HeapBytes: heap, GCCount: collections,
			DiskBytes: disk, Slots: slots, Leads: leads})
	}
}

// each fetches the metrics of all nodes concurrently and passes them to fn one at a time. It skips nodes that do not
// answer, and waits at most sampleLimit for a node that is already known to be unresponsive.
func (c *collector) each(ctx context.Context, limit time.Duration, reset bool, fn func(*track, *engine.Metrics)) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var wait sync.WaitGroup
	for i := range c.nodes.Addrs {
		if c.members != nil && c.members[i].Err == admin.ErrForeign {
			c.tracks[i].downtime.err = admin.ErrForeign
			continue
		}
		silent := c.tracks[i].downtime.silent
		wait.Go(func() {
			ctx := ctx
			if silent {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, sampleLimit)
				defer cancel()
			}
			m, err := c.nodes.Metrics(ctx, i, reset)
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.tracks[i].downtime.err = err; err == nil {
				fn(&c.tracks[i], &m)
			}
		})
	}
	wait.Wait()
}

// add records a reading; since is the time elapsed since begin. If the node was started or restarted after begin, which
// its uptime shows, its counters count from zero. If the node was running but unresponsive at begin, they count from
// its first reading.
func (t *track) add(m *engine.Metrics, since time.Duration) {
	t.addThrottling(t.last.CPULimit, m.CPULimit)
	switch {
	case !t.seen && m.UptimeNanos > uint64(since):
		t.base, t.seen = *m, true
	case !t.seen || m.UptimeNanos < t.last.UptimeNanos:
		t.sum = t.total()
		t.earlier = t.activity()
		if t.seen {
			t.restarts++
			t.downtime.restarted = true
		}
		t.base, t.seen = engine.Metrics{}, true
	}
	t.last, t.fresh = *m, true
}

// addThrottling adds the counts between two readings. They belong to the cgroup, so a restart may or may not reset them.
func (t *track) addThrottling(before, now engine.CPULimit) {
	if before.Cores == 0 || now.Cores == 0 {
		return
	}
	if now.Periods < before.Periods || now.ThrottledNanos < before.ThrottledNanos {
		before = engine.CPULimit{}
	}
	t.throttling.Cores = now.Cores
	t.throttling.Periods += now.Periods - before.Periods
	t.throttling.ThrottledPeriods += now.ThrottledPeriods - before.ThrottledPeriods
	t.throttling.ThrottledNanos += now.ThrottledNanos - before.ThrottledNanos
}

// total returns the node's counts since begin, summed across restarts.
func (t *track) total() counts {
	if !t.seen {
		return t.sum
	}
	return t.sum.plus(countsOf(&t.last).minus(countsOf(&t.base)))
}

// activity returns the activity of the node's process in which requests spent the most time.
func (t *track) activity() engine.Activity {
	if t.earlier.Requests > t.last.Activity.Requests {
		return t.earlier
	}
	return t.last.Activity
}

// spent holds the resources used during the measurement window.
type spent struct {
	counts           // summed over all nodes
	ops       uint64 // operations acknowledged meanwhile
	chosen    uint64 // see collector.chosenSlots
	stages    result.Stages
	served    []uint64        // each node's number of commands proposed and queries answered
	tuning    engine.Tuning   // of the node that led the longest
	procs     int             // that node's GOMAXPROCS
	tunings   []engine.Tuning // of each of nodes
	periods   []runner.Downtime
	logTimes  []int64 // the mean time that a command waited for each node's log
	nodes     []result.Node
	downtimes []string // which nodes were unresponsive, and when

	throttling []result.Throttling
}

// end takes a final reading and returns the totals.
func (c *collector) end(ctx context.Context) spent {
	c.each(ctx, lastLimit, false, func(t *track, m *engine.Metrics) { t.add(m, time.Since(c.begun)) })
	s := spent{served: make([]uint64, len(c.tracks))}
	s.chosen = c.chosenSlots(ctx)
	lead := &track{}
	for i := range c.tracks {
		t := &c.tracks[i]
		if words := t.downtime.words(); words != "" {
			s.downtimes = append(s.downtimes, c.name(i)+" did not answer "+words)
		}
		s.periods = append(s.periods, t.downtime.periods(int(c.id(i)))...)
		if !t.seen {
			continue // the node never answered; zeros would wrongly suggest that it was idle
		}
		if t.last.WAL.Count > 0 {
			s.logTimes = append(s.logTimes, t.last.PerCommand.Disk.Mean)
		}
		s.tunings = append(s.tunings, t.last.Tuning)
		if t.throttling.Cores > 0 {
			t.throttling.Node = int(c.id(i))
			s.throttling = append(s.throttling, t.throttling)
		}
		n := t.total()
		s.served[i] = n.timed + n.queries
		s.nodes = append(s.nodes, t.node(int(c.id(i)), n))
		if c.shared && i > 0 {
			n.cpu, n.allocs, n.gc = 0, 0, 0 // this process has already been counted
		}
		s.counts = s.counts.plus(n)
		// Only a leader records stage latencies. Use the node with the most samples, which led the longest.
		if !lead.seen || t.last.Quorum.Count > lead.last.Quorum.Count {
			lead = t
		}
	}
	m := &lead.last
	s.tuning = m.Tuning
	s.procs = m.Procs
	s.stages = result.Stages{
		Queue: result.Latency(m.Queue), Batch: result.Latency(m.Batch), WAL: result.Latency(m.WAL),
		Quorum: result.Latency(m.Quorum), Apply: result.Latency(m.Apply),
	}
	return s
}

// chosenSlots returns the number of slots that were chosen since begin, if no node's counter has it: a node counts slots
// twice after a restart, and not at all if a snapshot covers them. Otherwise it returns 0, because asking for a status
// costs the nodes time. It also returns 0 for a remote cluster, whose counters need not start at the first slot,
// and if a node does not answer, because that node may have applied the most.
func (c *collector) chosenSlots(ctx context.Context) uint64 {
	var before, after uint64
	disturbed := false
	for i := range c.tracks {
		t := &c.tracks[i]
		if n := t.total(); t.restarts > 0 || n.installs > 0 {
			disturbed = true
		} else if n.slots > 0 {
			return 0
		}
		before = max(before, t.slotsBefore)
	}
	if !disturbed || c.members != nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, lastLimit)
	defer cancel()
	groups, errs := c.nodes.GroupStatuses(ctx, c.nodes.AllGroups())
	if errors.Join(slices.Concat(errs...)...) != nil {
		return 0
	}
	for _, replicas := range groups {
		newest := slices.MaxFunc(replicas, func(a, b engine.Status) int { return cmp.Compare(a.Applied, b.Applied) })
		after += uint64(newest.Applied)
	}
	return after - min(before, after)
}

// installs refreshes each node's count of installed snapshots, because a node that was down may catch up only after the
// load has ended.
func (c *collector) installs(ctx context.Context, nodes []result.Node) {
	c.each(ctx, lastLimit, false, func(t *track, m *engine.Metrics) { t.add(m, time.Since(c.begun)) })
	for i := range nodes {
		for k := range c.tracks {
			if nodes[i].Node == int(c.id(k)) {
				nodes[i].SnapInstalls = c.tracks[k].total().installs
			}
		}
	}
}

// node returns the node's entry for the result.
func (t *track) node(id int, n counts) result.Node {
	thin := t.samples
	for len(thin) > samplesMax {
		half := thin[:0:0]
		for i := 0; i < len(thin); i += 2 {
			half = append(half, thin[i])
		}
		thin = half
	}
	return result.Node{
		Node: id, CPU: int64(n.cpu), Restarts: t.restarts, Commands: n.commands, Slots: n.slots, Fsyncs: n.fsyncs,
		WALBytes: n.walBytes, Elections: n.elections, Handovers: n.handovers,
		Learn: result.Latency(t.last.Learn), Snapshots: n.snapshots, SnapInstalls: n.installs, GCCount: n.gc,
		HeapBytesMax: t.heapMax, DiskBytesMax: t.diskMax, Samples: thin, Activity: t.activity(),
		PerCommand: t.last.PerCommand,
	}
}

// perOp returns the cost per operation for n operations, summed over all nodes. For in-process nodes it includes the
// generator's CPU time and allocations.
func (s *spent) perOp(n uint64) result.Cost {
	if n == 0 {
		return result.Cost{}
	}
	per := func(v uint64) float64 { return float64(v) / float64(n) }
	return result.Cost{
		CPU: per(s.cpu), WALBytes: per(s.walBytes), NetBytes: per(s.netBytes), Fsyncs: per(s.fsyncs),
		Messages: per(s.messages), Allocs: per(s.allocs),
	}
}

// Breakdown implements runner.Timed.
func (r *Subject) Breakdown() (b result.Breakdown) {
	if s := &r.spent; s.timed > 0 && len(s.logTimes) > 0 {
		b.Batch, b.Quorum, b.Apply = int64(s.batchNanos/s.timed), int64(s.quorumNanos/s.timed), int64(s.applyNanos/s.timed)
		b.Disk = slices.Sorted(slices.Values(s.logTimes))[len(s.logTimes)/2] // the slowest disk of the fastest majority
	}
	b.Client = int64(r.traffic.WaitNanos / max(r.traffic.Commands, 1))
	return b
}

// clientTrip returns the mean round trip from the places of the clients to the nodes that served them.
func (r *Subject) clientTrip(out *result.Result) int64 {
	if cmp.Or(r.config.Engine.Mode, "multi") != "multi" {
		return 0 // every node serves its own clients
	}
	var sum, weights float64
	for node, served := range r.spent.served {
		for _, c := range out.Classes {
			if c.Place != 0 {
				weight := float64(served) * float64(c.Response.Count)
				sum += weight * float64(r.config.Network.Between(c.Place, node+1))
				weights += weight
			}
		}
	}
	return int64(sum / max(weights, 1))
}
