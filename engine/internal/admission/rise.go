package admission

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"go.uber.org/atomic"
)

// Once no old build is left, nothing checks what the new build does with a command of the old version. So commands wait
// while each node compares its typed states with all its peers', and the version rises when all have found them equal.

// rise is the node's state for that rule. Only Step writes it.
type rise struct {
	presented identity.Stage // this node's
	stage     identity.Stage // the cluster's, at the last step
	since     int64          // when the node began to wait for its peers at that stage, by Host.Now
	overdue   atomic.Bool    // commands wait no longer
}

// riseWait is how long commands wait for a member that has not started, or has not finished its check.
const riseWait = 10 * time.Second

// stage returns the lowest stage of the members, or Checking if that is lower.
func (a *Controller) stage() identity.Stage {
	stage := identity.Checking
	if a.build.objects.Load() {
		stage = identity.Objecting
	} else if a.c.Descriptor.Hold {
		stage = identity.Holding
	}
	for _, id := range a.replicas() {
		if id != a.c.Node {
			stage = min(stage, a.c.Descriptor.StageOf(id))
		}
	}
	return stage
}

// HoldsCommands reports whether commands must wait in a group whose version is pending.
func (a *Controller) HoldsCommands() bool {
	stage := a.stage()
	if stage < identity.Holding || a.build.rise.overdue.Load() {
		return false
	}
	return stage > identity.Holding || a.build.pending.Load()
}

// RunsWithoutOldBuild reports whether the cluster is meant to serve the old version with only the new build: under
// HoldUpgrade, or if it already has, which includes the time since a restore.
func (a *Controller) RunsWithoutOldBuild(already bool) bool {
	stage := a.stage()
	if stage < identity.Holding || a.build.pending.Load() {
		return false
	}
	return stage == identity.Holding || already
}

// hurries reports whether commands wait for the next steps. An Exchange cannot hurry, because all answers must arrive
// within one step.
func (a *Controller) hurries() bool {
	if a.build.digest == "" || a.registry == nil {
		return false
	}
	waits := func(g *group) bool { return g.Leader() != 0 && g.Version() < a.c.Descriptor.Version }
	return slices.ContainsFunc(a.groups, waits) && a.HoldsCommands()
}

// prepareRise takes a step towards offering the upgrade.
func (a *Controller) prepareRise() {
	r := &a.build.rise
	now := a.host.Now()
	if stage := a.stage(); stage != r.stage {
		r.stage = stage
		r.since = now
		for _, g := range a.groups {
			g.canary.last = comparison{}
			g.canary.equal = false
		}
	}
	pending := a.build.pending.Load()
	starting := pending && (a.build.begun || a.groups[0].Leader() == 0)
	if starting || r.stage < identity.Unknown && !pending {
		r.since = now
	}
	// A cluster that already serves without a member is not starting, so that member is down rather than late.
	down := r.stage == identity.Unknown && !pending && slices.ContainsFunc(a.groups, (*group).serves)
	r.overdue.Store(down || now-r.since > int64(riseWait))
	if !pending {
		a.watchBuild()
		a.present(a.ownStage())
	}
}

// serves reports whether the group has executed a command since the node accepted its build. A group that is not typed
// never waits, so it does not count.
func (g *group) serves() bool {
	return g.Build().Comparable() && g.Build().Commands() > g.canary.commands
}

// ownStage returns the stage of a node that has accepted its build.
func (a *Controller) ownStage() identity.Stage {
	if a.build.objects.Load() {
		return identity.Objecting
	}
	stage := identity.Offering
	if a.Levels().Version >= a.c.Descriptor.Version {
		return stage
	}
	for _, g := range a.groups {
		if !a.mayRise(g) {
			stage = identity.Checking
		}
	}
	return stage
}

// mayRise takes a step in a group's last comparison, and reports whether that has passed.
func (a *Controller) mayRise(g *group) bool {
	c := &g.canary
	upgraded := a.build.rise.stage == identity.Checking
	unconfirmed := g.Build().Unconfirmed()
	if unconfirmed || upgraded && !c.equal {
		peers := a.peersWithState(g)
		equal, _ := a.compare(g, &c.last, peers)
		c.equal = equal == len(peers) || !g.Build().Comparable()
	}
	return upgraded && c.equal && !unconfirmed
}
