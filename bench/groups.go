package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Rest is the resource usage of an idle (quiescent) cluster.
type Rest struct {
	Memory uint64  `json:"memory_bytes"` // largest resident set of any node
	Cores  float64 `json:"cores"`        // CPU cores used, summed over all nodes
}

// Rest measures the resource usage of the idle nodes for the given duration. The nodes must be separate processes.
func (b *Testbed) Rest(ctx context.Context, length time.Duration) (rest Rest, err error) {
	c, err := b.cluster()
	if err != nil {
		return rest, err
	}
	read := func() (cpu time.Duration, err error) {
		for _, m := range c.Members() {
			p, err := env.ReadProcess(m.PID())
			if err != nil {
				return 0, fmt.Errorf("bench: node %d: %w", m.Node(), err)
			}
			cpu, rest.Memory = cpu+p.CPU, max(rest.Memory, p.Memory)
		}
		return cpu, nil
	}
	before, err := read()
	if err != nil {
		return rest, err
	}
	begun := time.Now()
	if err := await.Sleep(ctx, length); err != nil {
		return rest, err
	}
	after, err := read()
	rest.Cores = float64(after-before) / float64(time.Since(begun))
	return rest, err
}

// Loss describes the failover after a node was lost.
type Loss struct {
	Led  int   `json:"led"`     // number of groups that the node led
	Back int64 `json:"back_ns"` // time until all groups had leaders again
}

// Lose fails the node that leads the most groups and measures the failover. It kills the node or, if silent is true,
// pauses it as if its machine had failed. It then brings the node back and waits for it to catch up.
func (b *Testbed) Lose(ctx context.Context, silent bool) (Loss, error) {
	c, err := b.cluster()
	if err != nil {
		return Loss{}, err
	}
	nodes := c.Nodes()
	waiting, cancel := context.WithTimeout(ctx, runner.ConvergeLimit)
	defer cancel()
	leaders, err := nodes.Leaders(waiting)
	if err != nil {
		return Loss{}, err
	}
	led := map[wire.NodeID]int{}
	for _, node := range leaders {
		led[node]++
	}
	m := c.Members()[0]
	for _, o := range c.Members() {
		if led[o.Node()] > led[m.Node()] {
			m = o
		}
	}
	inject, repair := m.Kill, func() error { return m.Start(ctx) }
	if silent {
		inject, repair = m.Pause, m.Resume
	}
	begun := time.Now()
	err = nodes.LedWithout(waiting, m.Node(), inject)
	l := Loss{Led: led[m.Node()], Back: int64(time.Since(begun))}
	if err = errors.Join(err, repair()); err == nil {
		err = nodes.CaughtUp(waiting, m.Node())
	}
	return l, err
}

// cluster returns the testbed's nodes, if they are processes of this engine on this machine.
func (b *Testbed) cluster() (*launch.Cluster, error) {
	s, ok := b.subject.(*own.Subject)
	if !ok || len(b.config.Hosts) > 0 {
		return nil, errors.New("bench: this measurement works only for this engine on this machine")
	}
	return s.Cluster(), nil
}
