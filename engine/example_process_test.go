package engine_test

import (
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"log"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// This example shows one process of a three-node cluster. All three run the same program, each with its own ID and
// directory.
func Example_process() {
	ctx, id := context.Background(), wire.NodeID(1)
	members := map[wire.NodeID]string{1: "10.0.0.1:7001", 2: "10.0.0.2:7001", 3: "10.0.0.3:7001"}
	node, err := engine.Open(engine.Config{
		Node: id, Cluster: 7, Members: members, Dir: "data", Unattended: true,
		NewStateMachine: func(wire.GroupID) engine.StateMachine {
			seen := map[string]int{} // the replicated state, which must start empty
			return engine.Simple{
				Do:   func(cmd []byte) []byte { seen[string(cmd)]++; return fmt.Append(nil, seen[string(cmd)]) },
				Read: func(key []byte) ([]byte, error) { return fmt.Append(nil, seen[string(key)]), nil },
				Save: func(w io.Writer) error { return gob.NewEncoder(w).Encode(seen) }, // lets the node trim its log
				Load: func(r io.Reader) error { clear(seen); return gob.NewDecoder(r).Decode(&seen) },
			}
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	count, err := node.Group(1).Do(ctx, []byte("tea")) // on any node; executed exactly once
	fmt.Printf("%s %v\n", count, err)
}
