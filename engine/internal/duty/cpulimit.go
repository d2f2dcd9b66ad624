package duty

import (
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/internal/machine"
)

const (
	stepEvery   = 200 * time.Millisecond // two of the kernel's usual periods
	searchEvery = 5 * time.Second        // a limit may be added or moved while the node runs
	recentFor   = 5 * time.Second
)

// CPUWork holds a node's totals since its start.
type CPUWork struct {
	Commands  uint64 // that it has proposed
	LogWrites uint64
	CPU       time.Duration // of the process
}

// A CPUWatch follows the CPU limit of this process. The zero value is ready to use. It is safe for concurrent use.
type CPUWatch struct {
	mu      sync.Mutex
	limiter *machine.CPULimiter // nil if there is no limit
	recent  []reading           // under the current limit, oldest first
}

// Limit returns the limit and the kernel's counters, which are all zero if there is no limit.
func (w *CPUWatch) Limit() machine.CPULimit {
	w.mu.Lock()
	limiter := w.limiter
	w.mu.Unlock()
	if limiter == nil {
		return machine.CPULimit{}
	}
	return limiter.Read()
}

// Throttled returns the share of the periods in which the kernel has stopped the process, during a few recent seconds.
func (w *CPUWatch) Throttled() float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.recent) == 0 {
		return 0
	}
	first := w.recent[0].limit
	last := w.recent[len(w.recent)-1].limit
	if last.Periods <= first.Periods {
		return 0
	}
	return float64(last.ThrottledPeriods-first.ThrottledPeriods) / float64(last.Periods-first.Periods)
}

// Cores returns the limit at the last reading, or 0 if there was none. Unlike Limit, it reads no file.
func (w *CPUWatch) Cores() float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.recent) == 0 {
		return 0
	}
	return w.recent[0].limit.Cores
}

// Run sets the gate's interval, unless that is fixed, until stop is closed.
func (w *CPUWatch) Run(gate *pacing.Gate, work func() CPUWork, stop <-chan struct{}) {
	var g governor
	w.search()
	last := reading{time.Now(), w.Limit(), work()}
	searched := last.at
	for {
		w.record(last)
		pause := stepEvery
		if last.limit.Cores == 0 {
			pause = searchEvery
		}
		select {
		case <-time.After(pause):
		case <-stop:
			return
		}
		now := reading{time.Now(), w.Limit(), work()}
		if u, ok := now.since(last); ok {
			g.step(u)
		} else {
			g = governor{}
		}
		gate.Adapt(g.interval)
		if now.at.Sub(searched) >= searchEvery {
			w.search()
			now.limit = w.Limit()
			searched = now.at
		}
		last = now
	}
}

// search finds the cgroup that limits the process.
func (w *CPUWatch) search() {
	limiter, limited := machine.FindCPULimiter(0)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limiter = nil
	if limited {
		w.limiter = &limiter
	}
}

// record adds a reading to the recent ones.
func (w *CPUWatch) record(r reading) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recent = slices.DeleteFunc(w.recent, func(old reading) bool {
		return old.limit.Cores != r.limit.Cores || r.at.Sub(old.at) > recentFor
	})
	w.recent = append(w.recent, r)
}

// reading holds the counters at one time.
type reading struct {
	at    time.Time
	limit machine.CPULimit
	work  CPUWork
}

// since returns the usage between two readings. ok is false unless both are under the same limit.
func (r reading) since(was reading) (u usage, ok bool) {
	u = usage{
		elapsed:   r.at.Sub(was.at),
		used:      r.work.CPU - was.work.CPU,
		throttled: r.limit.Throttled - was.limit.Throttled,
		batches:   r.work.LogWrites - was.work.LogWrites,
		commands:  r.work.Commands - was.work.Commands,
	}
	u.quota = time.Duration(r.limit.Cores * float64(u.elapsed))
	if r.limit.HasUsed && was.limit.HasUsed { // other processes may share the quota
		u.used = r.limit.Used - was.limit.Used
	}
	return u, r.limit.Cores > 0 && r.limit.Cores == was.limit.Cores
}
