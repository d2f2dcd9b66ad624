// Ledger is a typed service that loads itself, and builds with the last release too.
//
//	ledger ID DIR BUILD ADDR1 ADDR2 ADDR3
//
// BUILD is "first", "renamed" or "extended". Ledger prints each acknowledged entry. The first SIGTERM ends the load, and
// the second prints the state.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/typed"
	"github.com/paxbench/paxbench/wire"
)

type first struct{ Key string }
type renamed struct{ Name string }

type extended struct {
	Key  string
	Note int
}

func main() {
	switch os.Args[3] {
	case "first":
		serve(0, func(key string) first { return first{key} })
	case "renamed":
		serve(1, func(key string) renamed { return renamed{key} })
	case "extended":
		serve(1, func(key string) extended { return extended{key, len(key) % 2} })
	}
}

func serve[E any](version int, entry func(string) E) {
	app := typed.New[[]E]()
	add := typed.NewCommand(app, "add", func(s *[]E, _ typed.Env, e E) (int, error) {
		*s = append(*s, e)
		return len(*s), nil
	})
	list := typed.NewQuery(app, "list", func(s *[]E, _ typed.Env, _ struct{}) ([]E, error) { return *s, nil })
	id, _ := strconv.Atoi(os.Args[1])
	node, err := engine.Open(engine.Config{Node: wire.NodeID(id), Cluster: 7, Dir: os.Args[2], Unattended: true,
		Members:         map[wire.NodeID]string{1: os.Args[4], 2: os.Args[5], 3: os.Args[6]},
		NewStateMachine: app.NewStateMachine, StateMachineVersion: version})
	if err != nil {
		log.Fatal(err)
	}
	go func() { log.Fatal(node.Wait()) }()
	loading, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	ctx := context.Background()
	g := node.Group(1)
	for i := 1; loading.Err() == nil; i++ {
		e := entry(fmt.Sprint(os.Getpid(), "-", i))
		if _, err := add.Do(ctx, g, e); err == nil {
			fmt.Println("acknowledged", e)
		}
		if i%100 == 0 && node.Ready() == nil {
			if id != 1 { // node 1 replays its whole log
				g.Snapshot(ctx)
			}
			fmt.Println("ready at version", g.StateMachineVersion())
		}
		time.Sleep(time.Millisecond)
	}
	dumping, _ := signal.NotifyContext(ctx, syscall.SIGTERM)
	fmt.Println("idle")
	<-dumping.Done()
	entries, err := list.Read(ctx, g, struct{}{})
	for _, e := range entries {
		fmt.Println("stored", e)
	}
	fmt.Println("listed", err)
	select {}
}
