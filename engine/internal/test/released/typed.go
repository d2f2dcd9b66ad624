package main

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/typed"
	"github.com/paxbench/paxbench/wire"
)

// The script "make" leaves this file out for a release without package typed.
func init() { writers["typed"] = writeTyped }

// The stored logs and schemas depend on these declarations, so they must not change.
type (
	shop     struct{ Stock map[string]int }
	delivery struct {
		Item  string
		Count int
		Note  string
	}
)

var (
	app     = typed.New[shop]()
	deliver = typed.NewCommand(app, "deliver", func(s *shop, _ typed.Env, d delivery) (int, error) {
		s.Stock[d.Item] += d.Count
		return s.Stock[d.Item], nil
	})
	stock = typed.NewQuery(app, "stock", func(s *shop, _ typed.Env, _ struct{}) (map[string]int, error) {
		return maps.Clone(s.Stock), nil
	})
)

func shopConfig(dir string, id wire.NodeID, members map[wire.NodeID]string) engine.Config {
	c := embeddedConfig(dir, id, members)
	c.NewStateMachine = app.NewStateMachine
	return c
}

func writeTyped(dir string) {
	members := freeAddrs(3)
	config := func(id wire.NodeID) engine.Config { return shopConfig(dir, id, members) }
	runEmbedded(dir, config, func(groups []*engine.Group, f *facts) {
		for i := range 24 { // the notes fill the log for a snapshot
			d := delivery{Item: fmt.Sprint("item ", i%7), Count: i, Note: strings.Repeat("-", 1000)}
			_, err := deliver.Do(context.Background(), groups[i%len(groups)], d)
			must(err)
		}
		var err error
		f.Stock, err = stock.Read(context.Background(), groups[0], struct{}{})
		must(err)
	})
}
