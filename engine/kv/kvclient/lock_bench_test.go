package kvclient

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// countingNode counts how often waiters are woken, or poll.
type countingNode struct {
	localNode
	waits *aligned.Int64
}

func (n countingNode) pick(context.Context) (node, error) {
	n.waits.Add(1)
	return n, nil
}

// BenchmarkHandOver lets contenders on the leader or on a follower take one lock in a loop, and release it at once. For
// each hand-over, it reports all commands, which include joining the queue and renewing its entries, and the waits at a
// node. With a distance between the nodes, it also reports the time in round trips. Use -benchtime 256x.
func BenchmarkHandOver(b *testing.B) {
	for _, rtt := range []time.Duration{0, roundTrip} {
		for _, contenders := range []int{8, 200} {
			for _, ttl := range []time.Duration{entryTTLMax, time.Minute} {
				for _, at := range []string{"leader", "follower"} {
					b.Run(fmt.Sprintf("rtt=%v/contenders=%d/ttl=%v/%s", rtt, contenders, ttl, at), func(b *testing.B) {
						benchHandOver(b, benchNode(b, rtt, at == "leader"), rtt, ttl, contenders)
					})
				}
			}
		}
	}
}

// benchNode returns one of three nodes that are rtt apart.
func benchNode(b *testing.B, rtt time.Duration, leader bool) *engine.Node {
	log := testcluster.Logger(b)
	cluster := testcluster.New(b, 3, false, func(n testcluster.NodeConfig) (*engine.Node, error) {
		return engine.Open(engine.Config{Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap,
			Transport: n.Transport, Logger: log, SegmentBytes: 4 << 20,
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() }})
	})
	var id wire.NodeID
	testcluster.Eventually(b, "the cluster is upgraded", func() bool {
		_, err := Local(cluster.Nodes[1]).Compact(b.Context())
		id = cluster.Nodes[1].Group(1).Status().Leader
		return err == nil && id != 0
	})
	cluster.Net.SetFault(transport.Fault{DelayMin: rtt / 2, DelayMax: rtt / 2})
	if !leader {
		id = id%3 + 1
	}
	return cluster.Nodes[id]
}

func benchHandOver(b *testing.B, node *engine.Node, rtt, ttl time.Duration, contenders int) {
	var commands, waits aligned.Int64
	c := withHook(Local(node), func(ctx context.Context, g group, cmd []byte) ([]byte, error) {
		commands.Add(1)
		return g.do(ctx, cmd)
	})
	c.nodes = countingNode{localNode{node}, &waits}
	ctx, cancel := context.WithCancel(b.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	held := make(chan struct{})
	for range contenders {
		all.Go(func() {
			for {
				l, err := c.Lock(ctx, "l", ttl)
				if ctx.Err() != nil && err != nil {
					return
				}
				select {
				case held <- struct{}{}:
				case <-ctx.Done():
				}
				must(0, must(l, err).Unlock(b.Context()))
			}
		})
	}
	testcluster.Eventually(b, "all contenders wait", func() bool { return int(waits.Load()) >= contenders-1 })
	<-held
	commands.Store(0)
	waits.Store(0)
	for b.Loop() {
		<-held
	}
	b.ReportMetric(float64(commands.Load())/float64(b.N), "commands/op")
	b.ReportMetric(float64(waits.Load())/float64(b.N), "waits/op")
	if rtt > 0 {
		b.ReportMetric(float64(b.Elapsed())/float64(rtt)/float64(b.N), "round-trips/op")
	}
}
