package host

import (
	"context"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/env"
)

// How long each host's probes run.
const (
	fsyncProbe = 100 * time.Millisecond
	rttProbe   = 50 * time.Millisecond
)

// note updates the host's report.
func (r *remote) note(update func(*env.Host)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	update(&r.report)
}

var opFsync = define("fsync", func(_ *agent, dir string, _ *stream) (env.Times, error) {
	return env.Fsync(context.Background(), dir, fsyncProbe)
})

// probeDisks measures fsync where each host's first node will write. It takes one host at a time, because hosts may
// share a disk.
func (s *Site) probeDisks(ctx context.Context) error {
	for _, r := range s.nodeHosts() {
		dir := r.dir
		if s.plan.Volumes {
			dir = nodeDir(dir, r.nodes[0]) // outside the data directory, which must stay empty after a power loss
		}
		t, err := opFsync.call(ctx, r, dir)
		if err != nil {
			return err
		}
		r.note(func(h *env.Host) { h.FsyncP50, h.FsyncP99 = t.P50, t.P99 })
	}
	return nil
}

// opUsage returns the CPU use since the previous call, measured with the host's own clock.
var opUsage = define("usage", func(a *agent, _ none, _ *stream) (env.Span, error) {
	now := env.ReadUsage()
	a.mu.Lock()
	defer a.mu.Unlock()
	span := now.Since(a.mark)
	a.mark = now
	return span, nil
})

// Measure starts to measure the hosts' CPU use, and returns the function that ends the measurement. That
// function returns the CPU use of each host other than this machine, by name.
func (s *Site) Measure(ctx context.Context) (end func() map[string]env.Span) {
	begun := make([]bool, len(s.hosts))
	_ = each(s.hosts, func(i int, r *remote) error {
		begun[i] = opUsage.do(ctx, r, none{}) == nil
		return nil
	})
	return func() map[string]env.Span {
		// An interrupted run still reports what it measured. A lost host reports no CPU use.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		spans := make([]env.Span, len(s.hosts))
		_ = each(s.hosts, func(i int, r *remote) (err error) {
			if begun[i] {
				spans[i], err = opUsage.call(ctx, r, none{})
			}
			return err
		})
		cores := func(i int, used time.Duration) float64 { return float64(used) / float64(max(spans[i].Length, 1)) }
		remote := map[string]env.Span{}
		for i, r := range s.hosts {
			if r.self == nil {
				remote[r.name] = spans[i]
			}
			own := cores(i, spans[i].Own)
			for j, other := range s.hosts {
				if other.parent == r {
					own -= cores(j, spans[j].Own)
				}
			}
			r.note(func(h *env.Host) {
				h.RunCores, h.BusyCores = max(own, 0), cores(i, spans[i].Busy)
				h.Info.StealNanos, h.Info.ThrottledNanos = int64(spans[i].Stolen), int64(spans[i].Throttled)
			})
		}
		return remote
	}
}

// Report describes the hosts. It returns nil if everything ran directly on this machine.
func (s *Site) Report() []env.Host {
	var hosts []env.Host
	for _, r := range s.hosts {
		r.note(func(h *env.Host) { hosts = append(hosts, *h) })
		h := &hosts[len(hosts)-1]
		h.Name, h.Nodes, h.Load = r.name, slices.Clone(r.nodes), r.load
	}
	return hosts
}
