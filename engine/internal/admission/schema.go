package admission

import (
	"errors"
	"math/bits"
	"slices"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/wire"
)

// A schema does not show what the commands do. An edited build must therefore also compute the same state as its peers.
// Until the node is ready, a difference stops it. Later it only holds the upgrade back, because a majority may run the build.

// Build is a group's part in the check of a typed state machine's build. The methods are documented at apply.Applier.
type Build interface {
	CheckBuild() bool
	Edited() bool
	Objection() error
	AcceptBuild()
	RefuseBuild(why error)
	DistrustBuild(why error)
}

// buildCheck is the node's state of that check.
type buildCheck struct {
	digest  string
	pending atomic.Bool // a group has yet to accept the build
	held    bool        // a group has an objection
}

// canary is the state of a group's first comparison with its peers.
type canary struct {
	steps    uint
	since    wire.Slot // the applied slot in the first step
	deadline int64     // by Host.Now
	passed   bool
	refused  bool
}

// compareWait is how long a node waits for the hashes of its peers, which may be down.
const compareWait = 10 * time.Second

var errBuildDiffers = errors.New("engine: this build computes another state or other results from the log than its " +
	"peers. The data is intact: go back to the previous build. While env.Version is lower than the build's, each command " +
	"must change the old fields as before; delete no command, migration or field that is in use. If 'paxbench status' " +
	"also reports a divergence with the previous build, repair that first")

// UseSchema makes the node present the digest of its typed state machines' schemas, and offer no upgrade before they have
// checked the build. Call it before Started.
func (a *Controller) UseSchema(digest string) {
	a.build.digest = digest
	a.build.pending.Store(true)
	a.offerUpgrade(false)
}

func (a *Controller) offerUpgrade(offer bool) {
	if a.registry != nil {
		a.registry.SetSchema(a.build.digest, offer)
	} else {
		a.exchange.SetSchema(a.build.digest, offer)
	}
}

// upgrading reports whether the build supports more than the cluster has reached.
func (a *Controller) upgrading() bool { return !a.Levels().Covers(a.c.Descriptor.Supported()) }

// ChecksBuild reports whether the node runs a new build that it may yet refuse.
func (a *Controller) ChecksBuild() bool {
	if !a.build.pending.Load() {
		return false
	}
	return a.upgrading() || slices.ContainsFunc(a.groups, func(g *group) bool { return g.Build().Edited() })
}

// checkBuild has every group check the build once the node has caught up, and reports whether that is done.
func (a *Controller) checkBuild() (done bool) {
	if a.build.digest == "" {
		return true
	}
	if !a.build.pending.Load() {
		a.watchBuild()
		return true
	}
	if a.host.Ready() != nil {
		return false
	}
	done = true
	for _, g := range a.groups {
		if !g.canary.passed {
			g.canary.passed = g.Build().CheckBuild() && a.matchesPeers(g)
		}
		done = done && g.canary.passed
	}
	if !done {
		return false
	}
	for _, g := range a.groups {
		g.Build().AcceptBuild()
	}
	a.watchBuild()
	a.offerUpgrade(!a.build.held)
	a.build.pending.Store(false)
	return true
}

// matchesPeers takes a step in a group's first comparison, and reports whether that has passed.
func (a *Controller) matchesPeers(g *group) bool {
	peers := a.peersWithState(g)
	if !g.Build().Edited() || len(peers) == 0 {
		return true
	}
	c := &g.canary
	if c.refused {
		return false
	}
	if c.steps == 0 {
		c.since = max(g.Applied(), 1)
		c.deadline = a.host.Now() + int64(compareWait)
		if a.Levels().Level < feature.Schemas { // the peers may ignore requests
			c.deadline += int64(idleHashEvery * hashInterval)
		}
	}
	c.steps++
	equal, different := g.hashes.tally(a.c.Node, peers, c.since)
	_, amongPeers := g.hashes.tally(peers[0], peers, c.since)
	switch {
	case equal > 0, amongPeers > 0: // if the peers disagree, the cause need not be this build
		return true
	case different < len(peers) && a.host.Now() < c.deadline:
		if bits.OnesCount(c.steps) == 1 && a.EntryLevel() >= feature.HashExchange { // the pauses double
			a.requestHashes(g)
		}
		return false
	case different > 0:
		c.refused = true
		g.Build().RefuseBuild(errBuildDiffers)
		return false
	}
	a.c.Log.Warn("this build's state could not be compared with a peer's: run 'paxbench status' before you upgrade the "+
		"next node", "group", uint32(g.id))
	return true
}

func (a *Controller) peersWithState(g *group) (peers []wire.NodeID) {
	for _, m := range g.Members().Newest().All() {
		if m.Node != a.c.Node && !slices.Contains(a.c.AuxiliaryNodes, m.Node) {
			peers = append(peers, m.Node)
		}
	}
	return peers
}

// watchBuild holds the upgrade back, until the node restarts, once a group has an objection to the build.
func (a *Controller) watchBuild() {
	if !a.upgrading() {
		return
	}
	for _, g := range a.groups {
		b := g.Build()
		if b.Edited() && g.hashes.diverged() {
			b.DistrustBuild(errBuildDiffers)
		}
		if err := b.Objection(); err != nil && !a.build.held {
			a.build.held = true
			a.offerUpgrade(false)
			a.c.Log.Error("this node holds the upgrade back and takes no snapshots", "group", uint32(g.id), "err", err)
		}
	}
}

// MayRecordSchema reports false while a member's state machine is in a wrapper, and would stop at a schema.
func (a *Controller) MayRecordSchema() bool {
	return !slices.ContainsFunc(a.peersWithState(a.groups[0]), a.c.Descriptor.Schemaless)
}
