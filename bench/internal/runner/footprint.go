package runner

import (
	"context"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/prometheus/procfs"
)

// Footprint is described in bench.Footprint.
type Footprint struct{ Memory, Resident, Disk uint64 }

// WatchFootprint samples the memory in each memoryEvery, and the disk space with every diskEvery-th of these samples.
const (
	memoryEvery = 100 * time.Millisecond
	diskEvery   = 10
)

// WatchFootprint samples the nodes until the caller calls end. It sees only nodes that run directly on this machine.
func (r *Session) WatchFootprint() (end func() Footprint) {
	var peak Footprint
	local, ok := r.site.Nodes[0].Host.(*host.Local)
	if !ok {
		return func() Footprint { return peak }
	}
	ctx, cancel := context.WithCancel(context.Background())
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for n := 1; await.Sleep(ctx, memoryEvery) == nil; n++ {
			if r.paused.Load() {
				continue
			}
			peak.sampleMemory(local.Nodes())
			if n%diskEvery == 0 {
				peak.sampleDisks(r.site.Nodes)
			}
		}
	})
	return func() Footprint {
		cancel()
		sampler.Wait()
		peak.sampleMemory(local.Nodes())
		peak.sampleDisks(r.site.Nodes)
		return peak
	}
}

func (f *Footprint) sampleMemory(nodes []host.Process) {
	for _, node := range nodes {
		p, err := procfs.NewProc(node.PID())
		if err != nil {
			continue // it has just exited
		}
		if s, err := p.NewStatus(); err == nil {
			f.Memory = max(f.Memory, s.RssAnon+s.RssShmem+s.VmSwap)
			f.Resident = max(f.Resident, s.VmHWM)
		}
	}
}

func (f *Footprint) sampleDisks(places []host.Place) {
	for _, place := range places {
		size, _ := env.Bytes(place.Dir) // unreadable files are not counted
		f.Disk = max(f.Disk, uint64(size))
	}
}
