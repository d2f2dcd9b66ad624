package env

import (
	"errors"
	"os"
	"time"

	"github.com/paxbench/paxbench/internal/machine"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// clockTick is the unit of CPU times in /proc. USER_HZ is 100 on every Linux that Go supports.
const clockTick = 10 * time.Millisecond

// kernelThread is the PF_KTHREAD flag in /proc/PID/stat.
const kernelThread = 0x200000

// Usage is a snapshot of CPU usage since boot, on the cores that this process may run on.
type Usage struct {
	at         time.Time
	cores      int
	busy       time.Duration // CPU time of all processes
	soft, hard time.Duration // CPU time of interrupts
	idle       time.Duration
	stolen     time.Duration
	own        time.Duration // CPU time of this process and its descendants, including exited ones
	found      bool          // whether this process appears in /proc, which may belong to another PID namespace
	kernel     time.Duration // CPU time of kernel threads, mostly disk I/O on behalf of processes
	throttled  time.Duration
}

// Span breaks down the CPU time between two Usage snapshots. Times are summed over the cores.
type Span struct {
	Length    time.Duration
	Cores     int           // the number of cores this process may run on
	Busy      time.Duration // CPU time of all processes
	Own       time.Duration // CPU time of this process and its descendants
	Others    time.Duration // CPU time of processes other than this one and its descendants
	Idle      time.Duration
	Stolen    time.Duration // CPU time that the hypervisor gave to other virtual machines
	Throttled time.Duration // how long a CPU quota throttled this process and its children
}

func openProc() (procfs.FS, error) {
	if !machine.Linux {
		return procfs.FS{}, errors.New("env: measuring another process needs Linux")
	}
	return procfs.NewDefaultFS()
}

// ReadUsage takes a snapshot. It reads one small file for every process on the machine.
func ReadUsage() Usage {
	u := Usage{at: time.Now(), throttled: machine.ReadQuota().Throttled}
	if proc, err := openProc(); err == nil {
		if stat, err := proc.Stat(); err == nil {
			u.addCores(stat.CPU, usable())
		}
		u.addProcesses(proc, os.Getpid())
	}
	return u
}

// Since returns the breakdown of CPU time between the earlier snapshot from and u.
func (u Usage) Since(from Usage) Span {
	s := Span{
		Length: u.at.Sub(from.at), Cores: u.cores, Idle: u.idle - from.idle, Stolen: u.stolen - from.stolen,
		Throttled: u.throttled - from.throttled, Busy: u.busy - from.busy,
	}
	// A kernel that does not time hard interrupts charges soft ones, which loopback traffic causes, to the running
	// process. They must then count as busy time too, or subtracting the run's own time would hide as much of the others'.
	if u.hard == from.hard {
		s.Busy += u.soft - from.soft
	}
	// The kernel samples busy time at its ticks, so a load that is in step with them seems to run all the time. Idle time
	// is exact, and bounds that error.
	s.Busy = min(s.Busy, max(s.Length*time.Duration(s.Cores)-s.Idle, 0))
	if u.found && from.found {
		s.Own = u.own - from.own
		s.Others = max(s.Busy-s.Own-(u.kernel-from.kernel), 0)
	}
	return s
}

// Share returns part as a fraction, from 0 to 1, of the CPU time available during the span.
func (s Span) Share(part time.Duration) float64 {
	if all := float64(s.Length) * float64(s.Cores); all > 0 {
		return min(float64(part)/all, 1)
	}
	return 0
}

// addCores adds the times of the usable cores to u. If none of them is listed, as in containers that renumber their
// cores, it adds all cores.
func (u *Usage) addCores(cores map[int64]procfs.CPUStat, usable func(core int) bool) {
	for core, c := range cores {
		if usable == nil || usable(int(core)) {
			u.cores++
			u.busy += seconds(c.User + c.Nice + c.System)
			u.soft += seconds(c.SoftIRQ)
			u.hard += seconds(c.IRQ)
			u.idle += seconds(c.Idle + c.Iowait)
			u.stolen += seconds(c.Steal)
		}
	}
	if u.cores == 0 && usable != nil {
		u.addCores(cores, nil)
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * 1e9).Round(clockTick) }

// addProcesses adds the CPU time of process root and its descendants to u.own, and the CPU time of kernel threads to
// u.kernel. A process's stat file includes the time of its exited children, so no time is lost when a child exits.
func (u *Usage) addProcesses(proc procfs.FS, root int) {
	all, err := proc.AllProcs()
	if err != nil {
		return
	}
	parents, times := map[int]int{}, map[int]time.Duration{}
	for _, p := range all {
		s, err := p.Stat()
		switch used := time.Duration(s.UTime+s.STime) * clockTick; {
		case err != nil: // the process has exited
		case s.Flags&kernelThread != 0:
			u.kernel += used
		default:
			parents[s.PID], times[s.PID] = s.PPID, used+time.Duration(s.CUTime+s.CSTime)*clockTick
		}
	}
	_, u.found = times[root]
	for pid, used := range times {
		at := pid
		for at > 1 && at != root {
			at = parents[at]
		}
		if at == root {
			u.own += used
		}
	}
}

// Steal returns the CPU time stolen by the hypervisor since boot, summed over all cores, or 0 if it is unknown.
func Steal() time.Duration {
	proc, err := openProc()
	if err != nil {
		return 0
	}
	stat, _ := proc.Stat()
	return seconds(stat.CPUTotal.Steal)
}

// ProcessCPU returns the user and system CPU time that this process has used.
func ProcessCPU() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Process is the resource usage of another process.
type Process struct {
	CPU    time.Duration // user and system CPU time since the process started
	Memory uint64        // resident set size in bytes
}

// ReadProcess returns the resource usage of the process with the given ID.
func ReadProcess(pid int) (Process, error) {
	proc, err := openProc()
	if err != nil {
		return Process{}, err
	}
	p, err := proc.Proc(pid)
	if err != nil {
		return Process{}, err
	}
	s, err := p.Stat()
	return Process{seconds(s.CPUTime()), uint64(s.ResidentMemory())}, err
}
