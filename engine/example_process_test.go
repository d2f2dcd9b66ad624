package engine_test

import (
	"context"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/typed"
	"github.com/paxbench/paxbench/wire"
)

// This example shows one process of a three-node cluster. All three run the same program, each with its own ID and
// directory. Once they run, "paxbench init" or Node.Bootstrap creates the cluster.
func Example_process() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	id := wire.NodeID(1)
	members := map[wire.NodeID]string{1: "127.0.0.1:7001", 2: "127.0.0.1:7002", 3: "127.0.0.1:7003"} // elsewhere, set TLS
	type state struct{ Seen map[string]int }
	app := typed.New[state]()
	visit := typed.NewCommand(app, "visit", func(s *state, _ typed.Env, page string) (int, error) {
		s.Seen[page]++
		return s.Seen[page], nil
	})
	seen := typed.NewQuery(app, "seen", func(s *state, _ typed.Env, page string) (int, error) { return s.Seen[page], nil })
	node, err := engine.Open(engine.Config{
		Node: id, Cluster: 7, Members: members, Dir: "data",
		NewStateMachine: app.NewStateMachine, StateMachineVersion: 1,
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(visit.Do(ctx, node.Group(1), "tea"))  // on any node; executed exactly once
	fmt.Println(seen.Read(ctx, node.Group(1), "tea")) // on any node; linearizable
	context.AfterFunc(ctx, func() { node.Close() })   // saves the state, so that your next build replays nothing
	if err := node.Wait(); err != nil {               // keep running, because the others need this node's vote
		log.Fatal(err)
	}
}
