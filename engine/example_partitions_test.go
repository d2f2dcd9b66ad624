package engine_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

const partitionGroups = 3

// partitioned is the state machine of one group. It holds a counter for each of the group's partitions.
type partitioned map[uint32]uint64

// apply executes a command, whose first four bytes name its partition.
func (p partitioned) apply(cmd []byte) []byte {
	if len(cmd) < 4 {
		return nil
	}
	partition := binary.BigEndian.Uint32(cmd)
	p[partition]++
	return binary.BigEndian.AppendUint64(nil, p[partition])
}

// groupOf returns the group that holds a partition. The result must never change for a cluster.
func groupOf(node *engine.Node, partition uint32) *engine.Group {
	return node.Group(wire.GroupID(partition%partitionGroups + 1))
}

// This example keeps 4,096 partitions in three groups. The partitions of a group share its batches, so their number does
// not affect the cost of a write. docs/embed/partitions.md compares this with one group for each partition.
func Example_partitions() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := engine.Open(engine.Config{
		Node: 1, Cluster: 44, Members: map[wire.NodeID]string{1: "one:7001"}, Dir: dir, Bootstrap: true,
		Groups: partitionGroups, GroupsFixed: true,
		NewStateMachine: func(wire.GroupID) engine.StateMachine {
			p := partitioned{}
			return engine.Simple{
				Do:   p.apply,
				Save: func(w io.Writer) error { return json.NewEncoder(w).Encode(p) },
				Load: func(r io.Reader) error { clear(p); return json.NewDecoder(r).Decode(&p) },
			}
		},
		Transport: transport.NewLoopback(1).Node(1), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for _, partition := range []uint32{7, 4095, 7} {
		result, err := groupOf(node, partition).Do(ctx, binary.BigEndian.AppendUint32(nil, partition))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("partition", partition, "count", binary.BigEndian.Uint64(result))
	}
	// Output:
	// partition 7 count 1
	// partition 4095 count 1
	// partition 7 count 2
}
