package measure

import (
	"fmt"
	"math"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/spf13/pflag"
)

// loadFlags adds the flags that describe the load. The current values in c are the defaults.
func loadFlags(fs *pflag.FlagSet, c *load.Config) {
	fs.IntVar(&c.Clients, "clients", c.Clients, "number of client sessions, each with its own connection")
	fs.BoolVar(&c.OneNode, "one-node", c.OneNode,
		"connect all clients to the same node at first; by default they are spread over the nodes, which matters "+
			"in modes where every node proposes")
	fs.Var(spec(&c.Conflict, "off|P%", load.ParseConflict), "conflict",
		"share of operations that two nodes propose simultaneously; off, or a percentage as in 10%. Clients work "+
			"in pairs, one on the first node and one on another node. For this share both submit a block of the same "+
			"size at once, and the first client sends the rest alone. Requires a closed loop and an even number of "+
			"--clients")
	fs.IntVar(&c.Inflight, "inflight", c.Inflight,
		"operations in flight per client; exact in a closed loop, and a maximum in an open loop")
	fs.Float64Var(&c.Rate, "rate", c.Rate,
		"total operations per second (open loop); 0 for a closed loop, which runs as fast as the cluster answers")
	fs.Var(enum(&c.Arrival, "uniform|poisson", load.ParseArrival), "arrival",
		"spacing of the operations in an open loop")
	fs.DurationVar(&c.Duration, "duration", c.Duration, "how long to measure")
	fs.DurationVar(&c.Warmup, "warmup", c.Warmup, "how long to run the load before measuring")
	fs.DurationVar(&c.Settle, "settle", c.Settle, "maximum extra warm-up while waiting for a steady rate")
	fs.Uint64Var(&c.Ops, "ops", c.Ops, "stop after this many measured operations; 0 means that --duration decides")
	fs.Var(spec(&c.Values.Sizes, "sizes", load.ParseSizes), "value-size",
		"bytes per value: 16, uniform:1..1024 or list:16,64,1KiB")
	fs.Float64Var(&c.Values.Ratio, "value-ratio", 1,
		"incompressible share of each value; above 0 and at most 1, as in 0.25 or 25%")
	fs.IntVar(&c.Keys, "keys", c.Keys, "number of distinct keys; only used with --sm kv")
	fs.Var(spec(&c.Dist, "dist", load.ParseDist), "dist", "key distribution: uniform, zipf:0.99 or hotspot:0.2:0.8")
	fs.Float64Var(&c.Reads, "reads", c.Reads,
		"share of operations that are reads, as in 0.95 or 95%; needs --sm kv")
	fs.Var(enum(&c.ReadMode, "mode", load.ParseReadMode), "read-mode",
		"how reads are served; quorum is linearizable and has a majority confirm the leader, log goes through the "+
			"log, lease is linearizable and relies on the leader's lease, and stale reads the state of one replica")
	fs.Var(enum(&c.API, "block|call", load.ParseAPI), "api",
		"client API to use; block has one completion per block of commands, and call has one per command")
	fs.IntVar(&c.HistoryKeys, "history-keys", c.HistoryKeys,
		"number of keys whose operations are recorded and checked for linearizability; a value of at least --keys "+
			"checks all keys. Only used with --sm kv")
	fs.Uint64Var(&c.Seed, "seed", c.Seed,
		"seed for keys, values, arrival times and the choice of fault targets; 0 for a random seed, which is "+
			"reported. Timing still differs between runs")
}

// spec returns a flag value for a type that is parsed by parse and printed by its String method.
func spec[T fmt.Stringer](value *T, kind string, parse func(string) (T, error)) *cli.Parsed[T] {
	return &cli.Parsed[T]{Text: (*value).String(), Kind: kind, Value: value, Parse: parse}
}

// enum is like spec for a type whose values are numbered from 0. It finds the valid names by asking parse, so that
// shell completion cannot disagree with the parser.
func enum[T interface {
	~uint8
	fmt.Stringer
}](value *T, kind string, parse func(string) (T, error)) *cli.Parsed[T] {
	var names []string
	for v := T(0); v < math.MaxUint8; v++ {
		if _, err := parse(v.String()); err != nil {
			break
		}
		names = append(names, v.String())
	}
	p := spec(value, kind, parse)
	p.Names = names
	return p
}
