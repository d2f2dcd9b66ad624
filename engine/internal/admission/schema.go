package admission

import (
	"errors"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A schema does not show what the commands do. An edited build must therefore also compute the same state as its peers.
// Until the node is ready, any difference stops it. Later a majority may run the build, and then holds the upgrade back.

// Build is a group's part in the check of a typed state machine's build. The methods are documented at apply.Typed.
type Build interface {
	CheckBuild() bool
	Edited() bool
	Objection() error
	AcceptBuild()
	RefuseBuild(why error)
	DistrustBuild(why error)
	Comparable() bool
	Commands() uint64
	Dropped() upkeep.Drop
	Unconfirmed() bool
	Matched(wire.Slot)
	SnapshotsHeld() error
}

// buildCheck is the node's state of that check.
type buildCheck struct {
	digest  string
	pending atomic.Bool // a group has yet to accept the build
	begun   bool        // the node has caught up
	objects atomic.Bool // a group has an objection
	rise    rise
}

// canary is a group's state of that check.
type canary struct {
	current  atomic.Bool // a read barrier has passed
	first    comparison  // before the node is ready
	passed   bool
	refused  bool
	commands uint64 // that the replica had executed when the node accepted the build

	last  comparison // before the version rises
	equal bool       // all peers had the same state in it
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
	a.present(identity.Checking)
}

func (a *Controller) present(stage identity.Stage) {
	if a.build.rise.presented == stage {
		return
	}
	a.build.rise.presented = stage
	if a.registry != nil {
		a.registry.SetSchema(a.build.digest, stage)
	} else {
		a.exchange.SetSchema(a.build.digest, stage)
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
	a.build.begun = a.build.begun || a.caughtUp()
	if a.build.pending.Load() && a.build.begun && a.groupsAccept() {
		a.build.pending.Store(false)
	}
	a.prepareRise()
	return !a.build.pending.Load()
}

// caughtUp reports whether an edited build has executed every acknowledged command. A node can be ready without them,
// while a new leader still proposes the last ones again.
func (a *Controller) caughtUp() bool {
	if a.host.Ready() != nil {
		return false
	}
	all := true
	for _, g := range a.groups {
		if g.Build().Edited() && !g.canary.current.Load() {
			g.ReadBarrier(func() { g.canary.current.Store(true) })
			all = false
		}
	}
	return all
}

// groupsAccept takes a step in each group's check, and reports whether all have passed.
func (a *Controller) groupsAccept() bool {
	all := true
	for _, g := range a.groups {
		if !g.canary.passed {
			g.canary.passed = g.Build().CheckBuild() && a.matchesPeers(g)
		}
		all = all && g.canary.passed
	}
	if all {
		for _, g := range a.groups {
			g.Build().AcceptBuild()
			g.canary.commands = g.Build().Commands()
		}
	}
	return all
}

// matchesPeers takes a step in a group's first comparison, and reports whether that has passed.
func (a *Controller) matchesPeers(g *group) bool {
	b := g.Build()
	c := &g.canary
	if c.refused || !b.Edited() {
		return !c.refused
	}
	peers := a.peersWithState(g)
	equal, different := a.compare(g, &c.first, peers)
	switch err := b.SnapshotsHeld(); {
	case equal > 0, g.hashes.disagree(peers, c.first.since): // if the peers disagree, the cause need not be this build
		return true
	case different < len(peers) && a.host.Now()-c.first.began < int64(compareWait):
		return false
	case different > 0:
		c.refused = true
		b.RefuseBuild(errBuildDiffers)
	case err != nil && a.stage() != identity.OtherVersion:
		c.refused = true
		b.RefuseBuild(err)
	case len(peers) > 0:
		a.c.Log.Warn("this build's state could not be compared with a peer's: run 'paxbench status' before you upgrade "+
			"the next node", "group", uint32(g.id))
	}
	return !c.refused
}

func (a *Controller) peersWithState(g *group) (peers []wire.NodeID) {
	for _, m := range g.Members().Newest().All() {
		if m.Node != a.c.Node && !slices.Contains(a.c.AuxiliaryNodes, m.Node) {
			peers = append(peers, m.Node)
		}
	}
	return peers
}

// upgradesEditedBuild reports whether the node has accepted an edited build, which has yet to raise the level or the version.
func (a *Controller) upgradesEditedBuild(g *group) bool {
	accepted := a.build.digest != "" && !a.build.pending.Load()
	return accepted && g.Build().Edited() && a.upgrading()
}

// watchBuild holds the upgrade back, until the node restarts, once a group has an objection to the build.
func (a *Controller) watchBuild() {
	if !a.upgrading() {
		return
	}
	for _, g := range a.groups {
		if err := g.Build().Objection(); err != nil && !a.build.objects.Swap(true) {
			a.c.Log.Error("this node holds the upgrade back and takes no snapshots", "group", uint32(g.id), "err", err)
		}
	}
}

// MayRecordSchema reports false while a member's state machine is in a wrapper, and would stop at a schema.
func (a *Controller) MayRecordSchema() bool {
	return !slices.ContainsFunc(a.peersWithState(a.groups[0]), a.c.Descriptor.Schemaless)
}
