// Command paxbench-systems holds the adapters for "paxbench run --system etcd|nats|zookeeper". See
// docs/benchmark/systems.md.
package main

import (
	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/systems/internal/etcd"
	"github.com/paxbench/paxbench/bench/systems/internal/nats"
	"github.com/paxbench/paxbench/bench/systems/internal/zookeeper"
)

func main() { bench.ServeSystems(etcd.System{}, nats.System{}, &zookeeper.System{}) }
