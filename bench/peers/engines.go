package main

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/bench/peers/baseline"
	"github.com/paxbench/paxbench/bench/peers/dragonboat"
	"github.com/paxbench/paxbench/bench/peers/hashicorp"
	"github.com/paxbench/paxbench/bench/peers/paxos"
	"github.com/paxbench/paxbench/bench/peers/peer"
)

// engines returns all engines in the comparison, starting with paxbench.
func engines() []peer.Engine {
	return []peer.Engine{
		paxos.Engine(), paxos.ClientEngine(), etcdRaft36(), etcdRaft37(), hashicorp.Engine(),
		dragonboat.Engine(1, dragonboat.Tan), dragonboat.Engine(1, dragonboat.Pebble),
		dragonboat.Engine(16, dragonboat.Tan), dragonboat.Engine(16, dragonboat.Pebble), baseline.Pipe(), baseline.Echo(),
	}
}

func findEngine(name string) (peer.Engine, error) {
	var names []string
	for _, e := range engines() {
		if e.Name == name {
			return e, nil
		}
		names = append(names, e.Name)
	}
	return peer.Engine{}, fmt.Errorf("%w: no engine %q; there are %s", errUsage, name, strings.Join(names, ", "))
}

// findEngines returns the engines in a comma-separated list of names, or every engine if names is "all".
func findEngines(names string) (found []peer.Engine, err error) {
	if names == "all" {
		return engines(), nil
	}
	for name := range strings.SplitSeq(names, ",") {
		e, err := findEngine(name)
		if err != nil {
			return nil, err
		}
		found = append(found, e)
	}
	return found, nil
}

// describeAll returns the engines' descriptions for a record.
func describeAll(engines []peer.Engine, replicas int, single bool) (all []engineRecord, err error) {
	for _, e := range engines {
		d, err := describe(e, procs(e, replicas, single))
		if err != nil {
			return nil, err
		}
		all = append(all, d)
	}
	return all, nil
}
