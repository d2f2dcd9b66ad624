package bench

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// result assembles the measurements and the audit findings.
func (r *run) result() *result.Result {
	c := r.config
	out := result.New(r.loaded, load.Limits{Faults: len(c.Faults) > 0 ||
		r.cluster == nil && len(r.spent.downtimes) > 0})
	out.Name = c.Name
	c.recorded(&out.Config)
	r.describeStore(out)
	out.Env = r.env
	out.Env.StealNanos, out.Env.OthersNanos, out.Env.ThrottledNanos = int64(r.spent.stolen), int64(r.others()),
		int64(r.span.Throttled)
	out.Limits = result.Limits{
		FsyncP50: r.limits.Fsync.P50, FsyncP99: r.limits.Fsync.P99, LoopbackRTTP50: r.limits.LoopbackRTT.P50,
		PipeOpsPerSec: r.limits.Pipe.OpsPerSecond,
	}
	out.Stages = r.spent.stages
	out.Throughput.Resent, out.Throughput.Busy = r.resent, r.busy
	out.Cost = r.spent.perOp(r.counted())
	out.Cost.CPU = math.Round(out.Cost.CPU) // the record format requires whole nanoseconds
	out.Nodes = r.spent.nodes
	for _, id := range c.Engine.AuxiliaryNodes() {
		for i := range out.Nodes {
			if n := &out.Nodes[i]; n.Node == int(id) && r.cluster != nil {
				n.Auxiliary = true
			}
		}
	}
	out.Stale = r.spent.stale
	if i := r.spent.instances; i != (result.Instances{}) {
		out.Instances = &i
	}
	if t := r.spent.takeovers; t != (result.Takeovers{}) {
		out.Takeovers = &t
	}
	r.faults(out)
	r.safety(out)
	r.assess(out)
	return out
}

// counted returns the number of operations acknowledged while costs were counted, that is, during the measurement
// window and the drain after it.
func (r *run) counted() (n uint64) {
	for _, i := range r.loaded.Intervals {
		if i.Start >= 0 {
			n += i.Ops
		}
	}
	return max(n, r.loaded.Ops) // if the last warm-up interval closed late, it holds some measured operations
}

func (r *run) faults(out *result.Result) {
	for _, i := range r.injected {
		f := result.Fault{Kind: string(i.Kind), Target: i.Target, At: int64(i.Struck.Sub(r.measuring)),
			Healed: result.Never, CaughtUp: result.Never}
		if !i.Healed.IsZero() {
			f.Healed = int64(i.Healed.Sub(r.measuring))
		}
		if !i.CaughtUp.IsZero() {
			f.CaughtUp = int64(i.CaughtUp.Sub(r.measuring))
		}
		for _, node := range i.Nodes {
			f.Nodes = append(f.Nodes, int(node))
		}
		f.Params, f.LeaderBefore, f.LeaderAfter, f.Notes = i.Params.String(), int(i.LeaderBefore),
			int(i.LeaderAfter), i.Notes
		out.Faults = append(out.Faults, f)
	}
	result.MeasureFaults(out.Faults, r.loaded)
}

func (r *run) safety(out *result.Result) {
	v := &r.verdict
	out.SetSafety(v.findings, len(v.diverged)+len(v.log.Findings) > 0)
	out.Safety.Details = append(out.Safety.Details, v.diverged...)
	out.Safety.Details = append(out.Safety.Details, v.log.Findings...)
	out.Safety.Lost = max(out.Safety.Lost, uint64(v.log.Lost))
	out.Safety.Unread, out.Safety.Apart = v.unread, v.apart
	if v.unfinished != "" && out.Safety.Verdict == result.OK {
		out.Safety.Verdict = result.Unchecked
	}
	r.historyVerdict(out)
}

// assess adds the notes and invalidity reasons that depend on the machine, the cluster and the faults rather than on
// the load itself.
func (r *run) assess(out *result.Result) {
	note := func(format string, args ...any) {
		out.Validity.Notes = append(out.Validity.Notes, fmt.Sprintf(format, args...))
	}
	r.assessCPU(out, note)
	r.assessDisk(out, note)
	if r.cluster != nil && r.config.Engine.Fsync != "always" {
		note("fsync policy %s: an acknowledged write may not survive a power loss", r.config.Engine.Fsync)
	}
	if i := r.spent.instances; r.config.Engine.Mode == paxos.ModeFast.String() && i.Won > 0 {
		note("fast rounds: %d batches, %d of them chosen by a fast quorum; collisions in %d slots; %d slots recovered by the coordinator (%d of them with a prepare phase, %d with a no-op); %d batches displaced to another slot",
			i.Won, i.Fast, i.Collisions, i.Recovered, i.Ballots, i.Holes, i.Displaced)
	} else if i.Won > 0 {
		note("every slot was a separate Paxos instance: %d ballots for %d batches (%.2f each), %d duels, %d batches displaced to another slot, %d abandoned slots finished, on average %s after their last activity",
			i.Ballots, i.Won, float64(i.Ballots)/float64(i.Won), i.Duels, i.Displaced, i.Holes,
			(time.Duration(i.HoleNanos) / time.Duration(max(i.Holes, 1))).Round(time.Millisecond))
	}
	if t := r.spent.takeovers; t.Won > 0 {
		note("leaders: %d elections won in %d ballots; new leaders re-proposed %d slots and filled %d holes with no-ops, in %s per takeover",
			t.Won, t.Prepared, t.Reproposed, t.Holes,
			(time.Duration(t.FillNanos) / time.Duration(t.Won)).Round(10*time.Microsecond))
	}
	if r.cluster == nil {
		for _, s := range r.spent.downtimes {
			note("%s", s)
		}
		if out.Safety.Verdict == result.Unchecked && r.loaded.Ledger.Acked > 0 {
			out.Invalidate("no replica could be read back: it is unknown whether the %d acknowledged writes survived",
				r.loaded.Ledger.Acked)
		}
	}
	for _, n := range out.Nodes {
		if ops := r.counted(); n.Auxiliary && ops > 0 {
			note("node %d is an auxiliary node: %d fsyncs and %s of log while %d operations were acknowledged (%.4f fsyncs each); leaders engaged auxiliary nodes %d times",
				n.Node, n.Fsyncs, result.Bytes(float64(n.WALBytes)), ops, float64(n.Fsyncs)/float64(ops),
				r.spent.engaged)
		}
	}
	if r.config.byLease() {
		note("%d reads were answered by lease; %d times the lease expired during the read, which then fell back to a quorum",
			r.spent.leaseReads, r.spent.leaseLapses)
	}
	if why := r.verdict.unfinished; why != "" {
		out.Partial = true
		note("the run was interrupted, and not all was checked: %s", why)
	} else if why := r.verdict.apart; why != "" {
		out.Invalidate("%s; the nodes' logs were not compared", why)
	} else if r.cluster != nil {
		note("all nodes were restarted from disk and read back again; their logs agree in %d slots and hold %d acknowledged submissions at the right positions with the right values (%d more are covered by snapshots)",
			r.verdict.log.Slots, r.verdict.log.Blocks, r.verdict.log.Trimmed)
	}
	if missed := len(r.config.Faults) - len(r.injected); missed > 0 && !out.Partial {
		out.Invalidate("the load ended before %d of %d faults had been injected and repaired; run longer", missed,
			len(r.config.Faults))
	}
	if r.cluster != nil && cluster.NeedNetwork(r.config.Faults) {
		note("all links went through proxies in the generator's process to inject network faults, which adds latency")
	}
	for _, i := range r.injected {
		if i.CaughtUp.IsZero() {
			out.Invalidate("after %s %s did not catch up", i.Fault, nodeNames(i.Nodes))
		} else {
			note("%s: %s had caught up %s after the repair, %s", i.Fault, nodeNames(i.Nodes),
				i.CaughtUp.Sub(i.Healed).Round(time.Millisecond), caughtUpFrom(out.Nodes, i.Nodes))
		}
	}
	if r.cluster != nil && !r.cluster.InProcess() && r.loaded.Window > 0 {
		used := r.spent.generator
		for _, g := range r.loaded.Generators {
			used += g.CPU
		}
		note("generator's CPU time: %.2f cores of %d", used.Seconds()/r.loaded.Window.Seconds(), r.env.Cores)
	}
	for i, g := range r.loaded.Generators {
		note("generator %d of %d: %d clients, %d operations, %.2f cores, own lag p99 %s", i+1, len(r.loaded.Generators),
			g.Clients, g.Ops, g.CPU.Seconds()/max(r.loaded.Window.Seconds(), 1e-9),
			time.Duration(g.OwnLag).Round(time.Microsecond))
	}
}

// caughtUpFrom describes whether the given nodes caught up from a snapshot or only from a log.
func caughtUpFrom(all []result.Node, nodes []wire.NodeID) string {
	for _, n := range all {
		if n.SnapInstalls > 0 && slices.Contains(nodes, wire.NodeID(n.Node)) {
			return "from a peer's snapshot and its log"
		}
	}
	return "from a peer's log"
}

func nodeNames(nodes []wire.NodeID) string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = fmt.Sprintf("node %d", node)
	}
	return strings.Join(names, ", ")
}

// clean stops the cluster and, if remove is true, deletes the run's data. A failed run keeps its data so that the logs
// can be inspected.
func (r *run) clean(remove bool) error {
	var err error
	if r.recording != nil {
		r.recording.deliver(r.config)
		err = r.recording.clean(remove)
	}
	if r.config.Cluster == Remote && r.recording == nil {
		remove = true // the directory is empty
	}
	if r.cluster != nil {
		err = errors.Join(err, r.cluster.Close())
	}
	if r.own == nil {
		return err
	}
	if !remove || r.config.KeepData {
		r.config.log("data kept in %s", r.dir)
		return errors.Join(err, r.own.keep())
	}
	if !r.recording.spare() { // the directory holds the only copy of the history
		return errors.Join(err, os.RemoveAll(filepath.Join(r.dir, clusterDir)), r.own.keep())
	}
	err = errors.Join(err, r.own.remove())
	// Also remove the parent if it is the default directory. This fails harmlessly if the parent is not empty.
	if r.config.Cluster != Remote && filepath.Base(r.config.DataDir) == DefaultDataDir &&
		!strings.Contains(r.config.DataDir, "..") {
		_ = os.Remove(r.config.DataDir)
	}
	return err
}
