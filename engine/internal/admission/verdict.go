package admission

import (
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// Once a voter's state differs from a replica's, the replica answers nothing until a majority of the voters has one hash at
// one slot. If that is the replica's hash, it goes on. Otherwise it is outvoted, and stops its node. Consensus continues
// meanwhile, because the repair needs a leader and a recovery quorum.

// verdict is a group's state for that rule.
type verdict struct {
	agreed    wire.Slot       // the last slot at which a majority had this replica's hash in this run
	confirmed adminapi.Sample // the last such hash that a replay must reach
	outvoted  bool

	// These describe a divergence that no majority has decided yet.
	diverged     wire.Slot // the slot from which a majority must confirm the replica, or 0 if there is no divergence
	began, askAt int64     // by Host.Now
}

// divergenceInterval is the time between two steps during a divergence.
const divergenceInterval = 50 * time.Millisecond

// majority is a majority of a group's voters that had one hash at one slot.
type majority struct {
	adminapi.Sample
	nodes []wire.NodeID
}

func (a *Controller) votersWithState(g *group) (voters []wire.NodeID) {
	for _, m := range g.Members().Newest().Members {
		if !slices.Contains(a.c.AuxiliaryNodes, m.Node) {
			voters = append(voters, m.Node)
		}
	}
	return voters
}

// lastMajority returns the latest of a node's samples that can be compared with a majority. ok is false if there is none.
func (h *hashes) lastMajority(node wire.NodeID, voters []wire.NodeID) (own adminapi.Sample, m majority, ok bool) {
	for _, x := range slices.Backward(h.samples[node]) {
		own, _ = adminapi.At(h.samples[node], x.Slot)
		sides := map[uint64][]wire.NodeID{}
		for _, id := range voters {
			y, sampled := adminapi.At(h.samples[id], x.Slot)
			if !sampled || y.Results != own.Results {
				continue
			}
			sides[y.Hash] = append(sides[y.Hash], id)
			if 2*len(sides[y.Hash]) > len(voters) {
				return own, majority{y, sides[y.Hash]}, true
			}
		}
	}
	return own, m, false
}

// judge updates the verdict from the samples. differs is the slot at which a voter has begun to differ, or 0. It returns the
// majority that has just outvoted this replica, or nil. The caller holds the lock of g.hashes.
func (a *Controller) judge(g *group, voters []wire.NodeID, differs wire.Slot) *majority {
	v := &g.hashes.verdict
	if v.outvoted {
		return nil
	}
	own, m, decided := g.hashes.lastMajority(a.c.Node, voters)
	decided = decided && own.Slot >= v.agreed
	if decided && own.Hash == m.Hash {
		a.agree(g, own)
	}
	if a.c.Audited {
		return nil
	}
	if decided && own.Hash != m.Hash {
		v.outvoted = true
		a.beginDivergence(g, own.Slot)
		return &m
	}
	if differs > v.agreed {
		a.beginDivergence(g, differs)
	}
	return nil
}

// agree notes that a majority has had this replica's hash.
func (a *Controller) agree(g *group, own adminapi.Sample) {
	v := &g.hashes.verdict
	v.agreed = own.Slot
	if own.Slot > v.confirmed.Slot && !a.mayRefuseBuild(g) {
		v.confirmed = own
		g.Saving(own.Slot) // so that a replay gets there without its peers
		a.file.outdated.Store(true)
	}
	if v.diverged == 0 || own.Slot < v.diverged {
		return
	}
	if g.Divergence().Refuses() {
		a.c.Log.Info("a majority has this node's state, so it serves requests again", "group", uint32(g.id))
	}
	v.diverged = 0
	a.divergences.Add(-1)
	a.file.outdated.Store(true)
	g.SetDivergence(nil)
}

// beginDivergence makes the replica wait for a majority that has its hash at the given slot, or at a later one.
func (a *Controller) beginDivergence(g *group, slot wire.Slot) {
	v := &g.hashes.verdict
	if v.diverged == 0 {
		v.began = a.host.Now()
		v.askAt = v.began
		a.divergences.Add(1)
		g.SetDivergence(&apply.Divergence{Since: slot})
	}
	v.diverged = max(v.diverged, slot)
	a.file.outdated.Store(true)
	a.file.urgent.Store(true)
	await.Offer(a.schedule.wake, struct{}{})
}

// mayRefuseBuild reports whether the group runs an edited typed build that is still being checked, or whose version is pending.
// Such a build may be wrong on a majority, so the previous one must be able to start and to replay the log.
func (a *Controller) mayRefuseBuild(g *group) bool {
	if a.build.digest == "" || !g.Build().Edited() {
		return false
	}
	return a.build.pending.Load() || g.Version() < a.c.Descriptor.Version
}

// stopOutvoted stops the node.
func (a *Controller) stopOutvoted(g *group, m majority) {
	a.saveVerdicts()
	why := fmt.Sprintf("in group %d, nodes %s had another state or other results than this node at slot %d", g.id,
		units.List(m.nodes, ", ", func(id wire.NodeID) string { return fmt.Sprint(uint32(id)) }), m.Slot)
	if a.mayRefuseBuild(g) {
		g.Build().RefuseBuild(fmt.Errorf("%w (%w: %s)", errBuildDiffers, api.ErrDiverged, why))
		return
	}
	a.host.Outvoted(g.id, why)
}

// stepDivergences asks for the hashes that could decide each divergence, and reports whether there is any.
func (a *Controller) stepDivergences() bool {
	if a.divergences.Load() == 0 {
		return false
	}
	for _, g := range a.groups {
		if a.stepDivergence(g) {
			a.requestHashes(g)
		}
	}
	return true
}

// stepDivergence makes requests fail once a divergence has lasted for compareWait. It reports whether a request for hashes
// is due.
func (a *Controller) stepDivergence(g *group) (ask bool) {
	g.hashes.mu.Lock()
	defer g.hashes.mu.Unlock()
	v := &g.hashes.verdict
	if v.diverged == 0 {
		return false
	}
	now := a.host.Now()
	if g.Divergence().Waits() && now-v.began >= int64(compareWait) {
		d := &apply.Divergence{Since: v.diverged, Why: fmt.Sprintf(noMajority, g.id, v.diverged)}
		a.c.Log.Error(d.Err().Error(), "group", uint32(g.id))
		g.SetDivergence(d)
	}
	if now < v.askAt {
		return false
	}
	pause := max(time.Duration(now-v.began), requestPauseMin)
	v.askAt = now + int64(min(pause, a.c.HashInterval))
	return true
}

const noMajority = "group %d refuses reads, writes and backups, because no majority of its voters has had the same state since " +
	"slot %d. Start the voters that are down. If that does not help: (1) run the same deterministic build on all nodes, and " +
	"decide which node's state is right; (2) make that node the leader of every group that 'paxbench status' shows to differ, " +
	"with 'paxbench transfer --to NODE --group GROUP'; (3) stop one node that differs from it or cannot catch up, move its data " +
	"directory aside, and start it again; (4) once that node votes again, repeat this for the " +
	"next. The state machine must take snapshots. Outside mode multi, stop all nodes instead, and run 'paxbench refound " +
	"--from DIR --to NEWDIR' with the right node's directory"
