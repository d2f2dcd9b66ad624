package bench

import (
	"time"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/wal"
)

// This file assesses whether the machine disturbed the measurement.

// Fractions of CPU time, stolen by the hypervisor or used by other processes, above which a run gets a note or is
// invalid.
const (
	stolenNote    = 0.02
	stolenInvalid = 0.10
	othersNote    = 0.05
	othersInvalid = 0.10
	// idleEnough is the fraction of idle CPU time above which other processes do not invalidate a run.
	idleEnough = 0.10
)

// others returns the CPU time of processes that are not part of the benchmark. It subtracts the time of a remote
// cluster's nodes, because they may be running on this machine.
func (r *run) others() time.Duration {
	others := r.span.Others
	if r.config.Cluster == Remote {
		others -= time.Duration(r.spent.cpu)
	}
	return max(others, 0)
}

// assessCPU adds a note, or invalidates the run, if the benchmark had to compete for CPU time.
func (r *run) assessCPU(out *result.Result, note func(string, ...any)) {
	s := &r.span
	if share := s.Share(s.Stolen); share > stolenInvalid {
		out.Validity.Busy = true
		out.Invalidate("the hypervisor gave %.0f%% of the CPU time to other guests during the run; repeat it on a quieter machine", 100*share)
	} else if share > stolenNote {
		note("the hypervisor gave %.1f%% of the CPU time to other guests during the run; these pauses add to the latencies and delay the generator", 100*share)
	}
	others, idle := s.Share(r.others()), s.Share(s.Idle)
	switch {
	case others > othersInvalid && idle < idleEnough:
		out.Validity.Busy = true
		out.Invalidate("the machine was busy: other processes used %.0f%% of the CPU time, and %.0f%% was idle; stop them, or repeat the run when they are done", 100*others, 100*idle)
	case others > othersNote:
		note("other processes used %.0f%% of the CPU time during the run; %.0f%% was idle", 100*others, 100*idle)
	}
	if quota := r.env.CPUQuota; quota > 0 && quota < float64(s.Cores) {
		note("a CPU quota allows the benchmark %.3g of %d cores; it throttled processes for %s, summed over the cores",
			quota, s.Cores, s.Throttled.Round(time.Millisecond))
	}
}

// assessDisk adds a note, or invalidates the run, if fsync on the data disk does not make writes durable.
func (r *run) assessDisk(out *result.Result, note func(string, ...any)) {
	policy, err := wal.ParsePolicy(r.config.Engine.Fsync)
	if err != nil || policy.Mode != wal.Always || r.cluster == nil {
		return
	}
	why := r.env.Disk.Forgets(r.syncs)
	switch {
	case why != "" && r.config.AllowMemory:
		note("%s", why)
	case why != "":
		out.Invalidate("%s; choose a --data-dir on a disk, or --fsync never, or --allow-tmpfs to accept it", why)
	case r.env.Disk.NoBarrier:
		note("%s is mounted without barriers: fsync leaves data in the disk's cache, which is lost on power failure unless the disk protects it", r.env.Disk.Mount)
	}
}
