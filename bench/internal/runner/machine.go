package runner

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/machine"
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

// others returns the CPU time of processes that are not part of the benchmark. It subtracts the time of nodes that the
// run did not start here, unless they are known to run on other machines.
func (r *Session) others() time.Duration {
	w := &r.window
	others := w.span.Others
	if !r.config.nodesHere() {
		nodes := time.Duration(w.cost.CPU * float64(counted(r.loaded)))
		if s, ok := r.subject.(Located); ok {
			nodes -= s.RemoteCPU()
		}
		others -= max(nodes, 0)
	}
	return max(others, 0)
}

// assessCPU adds a note, or invalidates the run, if the benchmark had to compete for CPU time.
func (r *Session) assessCPU(out *result.Result) {
	for _, h := range out.Hosts {
		others := (h.BusyCores - h.RunCores) / float64(max(h.Info.Cores, 1))
		if !r.config.nodesHere() && others > othersInvalid {
			Note(out, "on %s, other processes used %.0f%% of the CPU time", h.Name, 100*others)
		}
	}
	if c := r.config; c.QuietHosts && len(c.Hosts)+len(c.LoadHosts) > 0 {
		for _, name := range slices.Sorted(maps.Keys(r.window.hosts)) {
			assessSpan(out, "host "+name+": ", r.window.hosts[name])
		}
	}
	if len(r.config.LoadHosts) > 0 {
		return // nothing was measured on this machine
	}
	s := r.window.span
	s.Others = r.others()
	if !r.config.nodesHere() {
		assessGeneratorLimit(out, s, r.env.CPUQuota, runtime.GOMAXPROCS(0))
	}
	assessSpan(out, "", s)
	if s.Cores > 0 {
		Figure(out, "stolen_share", s.Share(s.Stolen))
		Figure(out, "others_share", s.Share(s.Others))
		Figure(out, "idle_share", s.Share(s.Idle))
	}
	if quota := r.env.CPUQuota; quota > 0 && quota < float64(s.Cores) {
		Note(out, "a CPU quota allows the benchmark %.3g of %d cores; it throttled processes for %s, summed over the cores",
			quota, s.Cores, s.Throttled.Round(time.Millisecond))
	}
}

// quotaPeriod is the usual period of a CPU limit, and so the longest time for which it stops a process.
const quotaPeriod = 100 * time.Millisecond

// assessGeneratorLimit invalidates the run if a CPU limit, which the nodes do not share, stopped the generator for long
// enough to lower the throughput or to account for p99. Rare stops must not excuse a stall of the cluster.
func assessGeneratorLimit(out *result.Result, s env.Span, cores float64, threads int) {
	stopped := s.Throttled / time.Duration(threads) // the kernel counts a stop once for each thread that was running
	if cores == 0 || stopped <= s.Length/100 {
		return
	}
	exhausted := s.Own.Seconds() > 0.9*cores*s.Length.Seconds()
	explainsTail := time.Duration(out.Ranked("response").P99) <= 3*min(stopped, quotaPeriod)
	if exhausted || explainsTail {
		out.Validity.Add(reason.GeneratorThrottled.New("generator throttled: its CPU limit of %.3g cores stopped it for "+
			"%s, summed over the cores; raise that limit, or lower the load", cores, s.Throttled.Round(time.Millisecond)))
	}
}

func noteThrottling(out *result.Result) {
	for _, t := range out.Throttling {
		if t.ThrottledPeriods > 0 {
			Note(out, "%s", t)
		}
	}
}

// noteUnmeasured says what a run does not know about the machine.
func (r *Session) noteUnmeasured(out *result.Result) {
	if !machine.Linux {
		Note(out, "not measured without Linux: this machine's CPU model, memory, file system and pauses, and the CPU time "+
			"of other processes; a busy machine may have disturbed the run unnoticed")
	} else if why := r.window.noWitness; why != nil {
		Note(out, "the machine's pauses were not measured: %v", why)
	}
}

// assessSpan assesses the CPU usage of one machine. Its messages start with where.
func assessSpan(out *result.Result, where string, s env.Span) {
	if share := s.Share(s.Stolen); share > stolenInvalid {
		out.Validity.Busy = true
		out.Validity.Add(reason.CPUStolen.New("%sthe hypervisor gave %.0f%% of the CPU time to other guests "+
			"during the run; repeat it on a quieter machine", where, 100*share))
	} else if share > stolenNote {
		Note(out, "%sthe hypervisor gave %.1f%% of the CPU time to other guests during the run; these pauses add to "+
			"the latencies and delay the generator", where, 100*share)
	}
	switch others, idle := s.Share(s.Others), s.Share(s.Idle); {
	case others > othersInvalid && idle < idleEnough:
		out.Validity.Busy = true
		out.Validity.Add(reason.MachineBusy.New("%sthe machine was busy: other processes used %.0f%% of the CPU time, "+
			"and %.0f%% was idle; stop them, or repeat the run when they are done", where, 100*others, 100*idle))
	case others > othersNote:
		Note(out, "%sother processes used %.0f%% of the CPU time during the run; %.0f%% was idle", where, 100*others,
			100*idle)
	}
}

// assessDisk adds a note, or invalidates the run, if fsync on the data disk does not make writes durable.
func (r *Session) assessDisk(out *result.Result) {
	if out.System == nil || !out.System.Durable {
		return
	}
	if r.config.nodesHere() {
		r.assessOneDisk(out, "", r.env.Disk, r.syncs)
	}
	for _, h := range r.config.nodeHosts(out.Hosts) {
		syncs := env.Times{P50: h.FsyncP50, Count: int(min(h.FsyncP50, 1))}
		r.assessOneDisk(out, "host "+h.Name+": ", h.Info.Disk, syncs)
	}
}

func (r *Session) assessOneDisk(out *result.Result, where string, disk env.Disk, syncs env.Times) {
	why, flag := disk.Forgets(syncs), "--data-dir"
	if where != "" {
		flag = "--host-dir"
	}
	switch {
	case why != "" && r.config.AllowMemory:
		Note(out, "%s%s", where, why)
	case why != "":
		out.Validity.Add(reason.FsyncNotDurable.New("%s%s; choose a %s on a disk, or --fsync never, "+
			"or --allow-tmpfs to accept it", where, why, flag))
	case disk.NoBarrier:
		Note(out, "%s is mounted without barriers: fsync leaves data in the disk's cache, which is lost on power failure unless the disk protects it", where+disk.Mount)
	}
}

// MemoryDiskError reports that a run with fsync enabled has its data directory on an in-memory file system.
type MemoryDiskError struct{ Disk env.Disk }

func (e *MemoryDiskError) Error() string {
	return fmt.Sprintf("%s is on %s, in memory: fsync means nothing there, so the results would not reflect a disk. "+
		"Choose a --data-dir on a disk, or --fsync never, or --allow-tmpfs to run anyway", e.Disk.Path, e.Disk.Type)
}

func checkDisk(c *Config, disk env.Disk) error {
	if disk.Memory() && c.Syncs && !c.AllowMemory {
		return &MemoryDiskError{disk}
	}
	return nil
}
