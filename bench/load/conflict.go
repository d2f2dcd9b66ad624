package load

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// Conflict makes clients of different nodes propose at the same time. It requires a closed loop.
//
// Clients come in pairs. The first client of a pair sends continuously to the first node. The second, the contender,
// uses one of the other nodes (assigned round-robin) and is normally idle. Each time the first client submits a block,
// the contender may, at random, submit a block of the same size at the same moment.
//
// Share is the fraction of all operations that are in such simultaneous blocks. At 0, one node proposes everything. At
// 1, the contender matches every block.
//
// In modes where every node proposes (basic and fast), each of the two nodes uses the first slot that it believes to be
// free. Unless one has already heard of the other's proposal, they pick the same slot and conflict. In a mode with a
// leader there is no conflict.
type Conflict struct {
	On    bool
	Share float64
}

// ParseConflict parses the value of --conflict.
func ParseConflict(s string) (Conflict, error) {
	if s == "off" {
		return Conflict{}, nil
	}
	if number, ok := strings.CutSuffix(s, "%"); ok {
		if p, err := strconv.ParseFloat(number, 64); err == nil && p >= 0 && p <= 100 {
			return Conflict{true, p / 100}, nil
		}
	}
	return Conflict{}, wrong("conflict", s, "want off, or a share from 0%% to 100%%")
}

// String returns c in the syntax that ParseConflict accepts.
func (c Conflict) String() string {
	if !c.On {
		return "off"
	}
	return strconv.FormatFloat(100*c.Share, 'g', 12, 64) + "%"
}

// perBlock returns the probability q with which the contender client matches a block. For each block of the first client,
// the pair submits 1+q blocks on average, and 2q of them conflict. So Share = 2q/(1+q), which perBlock solves for q.
func (c Conflict) perBlock() float64 { return c.Share / (2 - c.Share) }

// FirstNode returns the zero-based index of the node that client i connects to first, in a cluster of n nodes.
func (c *Config) FirstNode(i, n int) int {
	switch {
	case len(c.Places) > 0:
		return (c.Place(i) - 1) % n
	case c.Conflict.On && n > 1 && i%2 == 1:
		return 1 + i/2%(n-1)
	case c.Conflict.On || c.OneNode:
		return 0
	}
	return i % n
}

// conflictStream seeds a separate random generator for conflicts, so that enabling them does not change the keys and
// values.
const conflictStream = 1 << 50

// pair makes contender the client that submits blocks at the same time as d, to cause conflicts (see Conflict).
func (d *driver) pair(contender *driver) {
	c := d.worker.run.config
	d.contender, d.rng = contender, rand.New(rand.NewPCG(c.Seed, conflictStream|uint64(d.number)))
	contender.isContender, contender.credit = true, 0
}

// triggerContender is called after d has submitted a block of n operations. It decides at random whether the client paired
// with d submits a conflicting block of the same size (see Conflict).
func (d *driver) triggerContender(n int, now int64) {
	if d.contender != nil && d.rng.Float64() < d.worker.run.config.Conflict.perBlock() {
		d.contender.credit += n
		d.contender.issueClosed(now)
	}
}

// checkConflict returns an error if Conflict is enabled together with an incompatible setting.
func (c *Config) checkConflict() error {
	if !c.Conflict.On {
		return nil
	}
	for _, bad := range []struct {
		is   bool
		text string
	}{
		{c.Rate > 0, "it needs a closed loop: leave out --rate"},
		{c.Clients%2 == 1, "clients come in pairs: give an even number of --clients"},
		{c.Ops > 0, "give --duration, not --ops"},
		{c.API == APICall, "it works on blocks: use --api block"},
		{c.Own() < c.Clients, "both clients of a pair must run in one process: leave out --generators"},
		{c.Groups > 1, "it needs a cluster with one group"},
		{c.OneNode, "--one-node leaves no other node for the contenders"},
	} {
		if bad.is {
			return wrong("conflict", c.Conflict, "%s", bad.text)
		}
	}
	return nil
}

// workerClients returns the indexes of the clients that the worker with the given number drives.
func (c *Config) workerClients(number, workers, clients int) (mine []int) {
	step := 1
	if c.Conflict.On {
		step = 2 // clients that must conflict come in pairs, and each pair needs to share a worker
	}
	for i := number * step; i < clients; i += workers * step {
		for k := range step {
			mine = append(mine, i+k)
		}
	}
	return slices.Clip(mine)
}

var _ fmt.Stringer = Conflict{}
