package engine_test

import (
	"context"
	"fmt"
	"log"
	"strconv"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/wire"
)

// This example shows one process of a three-node cluster. All three run the same program, each with its own ID and
// directory.
func Example_process() {
	ctx, id := context.Background(), wire.NodeID(1)
	members := map[wire.NodeID]string{1: "10.0.0.1:7001", 2: "10.0.0.2:7001", 3: "10.0.0.3:7001"}
	seen := map[string]int{} // the replicated state
	node, err := engine.Open(engine.Config{
		Node: id, Cluster: 7, Members: members, Dir: "data", Unattended: true,
		NewStateMachine: func(wire.GroupID) engine.StateMachine {
			return engine.Simple{Do: func(cmd []byte) []byte {
				seen[string(cmd)]++
				return strconv.AppendInt(nil, int64(seen[string(cmd)]), 10)
			}}
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	c, err := client.Dial(ctx, client.Config{Cluster: 7, Addrs: []string{members[id]}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	count, err := c.Do(ctx, []byte("tea")) // sent to the leader, executed once on every node
	fmt.Printf("%s %v\n", count, err)
}
