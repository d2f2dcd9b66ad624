package runner

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
)

// runOverLinks runs one load. On a shaped network, it also measures the busiest link and the round trip.
func (r *Session) runOverLinks(ctx context.Context, l load.Config) (*load.Result, error) {
	if !r.config.Network.Shaped() || r.config.Nodes == 1 {
		return r.runWitnessed(ctx, l)
	}
	var (
		mesh       = r.subject.Nodes().(fault.Proxied).Mesh()
		idle       = readLinks(mesh)
		begin, end linkCounts
		roundTrip  time.Duration
		wait       sync.WaitGroup
		started    = l.Started
	)
	during, over := context.WithCancel(ctx)
	l.Started = func(measuring time.Time) {
		wait.Go(func() {
			if await.Sleep(during, time.Until(measuring)) != nil {
				return
			}
			if r.config.Network.Regions == "" { // otherwise no one round trip stands for all links
				wait.Go(func() { roundTrip = r.config.Network.RoundTrip(during) })
			}
			if begin = readLinks(mesh); l.Duration > 0 {
				_ = await.Sleep(during, time.Until(measuring.Add(l.Duration))) // the window also ends if the load does
			} else {
				<-during.Done()
			}
			end = readLinks(mesh)
		})
		if started != nil {
			started(measuring)
		}
	}
	loaded, err := r.runWitnessed(ctx, l)
	over()
	wait.Wait()
	if r.window.link = nil; loaded == nil || !end.at.After(begin.at) {
		return loaded, err
	}
	for i := range end.sent {
		end.sent[i] -= begin.sent[i]
	}
	i := slices.Index(end.sent, slices.Max(end.sent))
	link := &result.Link{From: i/mesh.Nodes() + 1, To: i%mesh.Nodes() + 1, RoundTrip: int64(roundTrip),
		BytesPerSec: float64(end.sent[i]) / end.at.Sub(begin.at).Seconds()}
	if b := r.config.Network.Bandwidth; b > 0 {
		link.Utilization = link.BytesPerSec / float64(b)
	}
	if written := loaded.Ledger.Written; written > 0 {
		var sent uint64 // on all links, because several nodes may have led
		for i, n := range readLinks(mesh).sent {
			sent += n - idle.sent[i]
		}
		link.Amplification = float64(sent) / float64(written) / float64(mesh.Nodes()-1)
	}
	r.window.link = link
	return loaded, err
}

// noteFewOperations warns if the operations in flight at the window's ends can skew the throughput by more than a tenth.
// With large values on a slow link, it can then even exceed the bandwidth.
func noteFewOperations(out *result.Result) {
	c := &out.Config
	if inflight := uint64(c.Clients * c.Inflight); out.Link != nil && c.Rate == 0 && 10*inflight > out.Throughput.Ops {
		Note(out, "only %d operations were acknowledged in the window, with %d in flight at its ends, so the throughput "+
			"is rough; the busiest link's rate is exact", out.Throughput.Ops, inflight)
	}
}

// linkCounts holds the bytes that the links between nodes had sent at one time, ordered by sender and then receiver.
type linkCounts struct {
	at   time.Time
	sent []uint64
}

func readLinks(m *proxy.Mesh) (c linkCounts) {
	for from := 1; from <= m.Nodes(); from++ {
		for to := 1; to <= m.Nodes(); to++ {
			c.sent = append(c.sent, m.Path(from, to).Sent())
		}
	}
	c.at = time.Now()
	return c
}
