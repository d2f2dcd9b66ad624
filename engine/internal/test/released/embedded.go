package main

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// embeddedConfig returns the configuration of a node that a program embeds.
func embeddedConfig(dir string, id wire.NodeID, members map[wire.NodeID]string) engine.Config {
	return engine.Config{
		Node: id, Cluster: clusterID, Members: members, Dir: filepath.Join(dir, fmt.Sprint(id)),
		SegmentBytes: 16 << 10, SnapshotBytes: 16 << 10, RetainBytes: 1 << 10, Logger: slog.New(slog.DiscardHandler),
	}
}

// storeConfig is embeddedConfig for a store whose program brings its own transport, so that the nodes have no identities.
func storeConfig(dir string, id wire.NodeID, network *transport.Loopback) engine.Config {
	c := embeddedConfig(dir, id, map[wire.NodeID]string{1: "node-1", 2: "node-2", 3: "node-3"})
	c.Transport = network.Node(id)
	c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return kv.New() }
	return c
}

// runEmbedded bootstraps three nodes, calls use with their groups, and completes the sample.
func runEmbedded(dir string, config func(wire.NodeID) engine.Config, use func([]*engine.Group, *facts)) {
	f := facts{Initial: 3, Nodes: []wire.NodeID{1, 2, 3}, Voters: []wire.NodeID{1, 2, 3}, Spare: 3}
	var nodes []*engine.Node
	var groups []*engine.Group
	for _, id := range f.Nodes {
		c := config(id)
		c.Bootstrap = true
		n, err := engine.Open(c)
		must(err)
		nodes = append(nodes, n)
		groups = append(groups, n.Group(1))
	}
	time.Sleep(settleTime)
	use(groups, &f)
	for _, n := range nodes {
		must(n.Close())
	}
	finish(dir, f)
}

func writeEmbedded(dir string) {
	network := transport.NewLoopback(1)
	config := func(id wire.NodeID) engine.Config { return storeConfig(dir, id, network) }
	runEmbedded(dir, config, func(groups []*engine.Group, f *facts) {
		type method func(*engine.Group, context.Context, []byte) ([]byte, error)
		onLeader := func(call method, req []byte) (answer []byte) {
			attempt := 0
			retry(func() (err error) {
				attempt++
				answer, err = call(groups[attempt%len(groups)], context.Background(), req)
				return err
			})
			return answer
		}
		for _, prefix := range []string{"first/", "snapshot/", "log/"} {
			writeKeys(prefix, func(_, cmd []byte) { onLeader((*engine.Group).Propose, cmd) })
		}
		query := func(_ wire.GroupID, req []byte) ([]byte, error) { return onLeader((*engine.Group).Query, req), nil }
		var err error
		f.State.Rows, err = readRows(1, query)
		must(err)
		f.State.Hashes, err = readHashes(1, query)
		must(err)
	})
}
