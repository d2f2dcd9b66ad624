package admission

import (
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/await"
	"github.com/paxbench/paxbench/internal/base/units"
	"github.com/paxbench/paxbench/wire"
)

// Once a voter's state differs from a replica's, the replica answers nothing until a majority of the voters has one hash at
// one slot. If that is the replica's hash, it goes on. Otherwise it is outvoted, and stops its node. Consensus continues
// during a dispute, because the repair needs a leader and a recovery quorum.

// verdict is a group's state for that rule.
type verdict struct {
	stored             // survives a restart
	agreed   wire.Slot // the last slot at which a majority had this replica's hash
	outvoted bool

	// These describe the present dispute.
	began, askAt int64 // by Host.Now
	refuses      bool  // requests fail, instead of waiting
}

// disputeInterval is the time between two steps during a dispute.
const disputeInterval = 50 * time.Millisecond

// majority is a majority of a group's voters that had one hash at one slot.
type majority struct {
	health.Sample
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
func (h *hashes) lastMajority(node wire.NodeID, voters []wire.NodeID) (own health.Sample, m majority, ok bool) {
	for _, x := range slices.Backward(h.samples[node]) {
		own, _ = health.At(h.samples[node], x.Slot)
		sides := map[uint64][]wire.NodeID{}
		for _, id := range voters {
			y, sampled := health.At(h.samples[id], x.Slot)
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

// judge updates the verdict from the samples. disputed is the slot at which a voter has begun to differ, or 0. It returns the
// majority that has just outvoted this replica, or nil. The caller holds the lock of g.hashes.
func (a *Controller) judge(g *group, voters []wire.NodeID, disputed wire.Slot) *majority {
	v := &g.hashes.verdict
	if v.outvoted {
		return nil
	}
	own, m, decided := g.hashes.lastMajority(a.c.Node, voters)
	decided = decided && own.Slot >= v.agreed
	if decided && own.Hash != m.Hash {
		v.outvoted = true
		a.dispute(g, own.Slot)
		return &m
	}
	if decided {
		a.agree(g, own)
	}
	if disputed > v.agreed {
		a.dispute(g, disputed)
	}
	return nil
}

// agree notes that a majority has had this replica's hash.
func (a *Controller) agree(g *group, own health.Sample) {
	v := &g.hashes.verdict
	v.agreed = own.Slot
	// An edited build may be wrong on a majority, and the previous build must then be able to replay the log.
	if own.Slot > v.Confirmed.Slot && !a.edited(g) {
		v.Confirmed = own
		a.verdicts.unsaved.Store(true)
	}
	if v.Disputed == 0 || own.Slot < v.Disputed {
		return
	}
	if v.refuses {
		a.c.Log.Info("a majority has this node's state, so it serves requests again", "group", uint32(g.id))
	}
	v.Disputed = 0
	v.refuses = false
	a.verdicts.disputes.Add(-1)
	a.verdicts.unsaved.Store(true)
	g.SetDispute(nil)
}

// dispute makes the replica wait for a majority that has its hash at the given slot, or at a later one.
func (a *Controller) dispute(g *group, slot wire.Slot) {
	v := &g.hashes.verdict
	if v.Disputed == 0 {
		v.began = a.host.Now()
		v.askAt = v.began
		a.verdicts.disputes.Add(1)
		g.SetDispute(&apply.Dispute{Since: slot})
		await.Offer(a.schedule.wake, struct{}{})
	}
	v.Disputed = max(v.Disputed, slot)
	a.verdicts.unsaved.Store(true)
}

func (a *Controller) edited(g *group) bool { return a.build.digest != "" && g.Build().Edited() }

// stopOutvoted stops the node. An edited build is only refused, so that the previous one starts without an operator's consent.
func (a *Controller) stopOutvoted(g *group, m majority) {
	a.saveVerdicts()
	why := fmt.Sprintf("in group %d, nodes %s had another state or other results than this node at slot %d", g.id,
		units.List(m.nodes, ", ", func(id wire.NodeID) string { return fmt.Sprint(uint32(id)) }), m.Slot)
	if a.edited(g) {
		g.Build().RefuseBuild(fmt.Errorf("%w (%w: %s)", errBuildDiffers, api.ErrDiverged, why))
		return
	}
	a.host.Outvoted(g.id, why)
}

// pressDisputes asks for the hashes that could end each dispute, and reports whether there is any.
func (a *Controller) pressDisputes() bool {
	if a.verdicts.disputes.Load() == 0 {
		return false
	}
	for _, g := range a.groups {
		if a.pressDispute(g) && a.peersReadHashes() {
			a.requestHashes(g)
		}
	}
	return true
}

// pressDispute makes requests fail once a dispute has lasted for compareWait. It reports whether a request for hashes is due.
func (a *Controller) pressDispute(g *group) (ask bool) {
	g.hashes.mu.Lock()
	defer g.hashes.mu.Unlock()
	v := &g.hashes.verdict
	if v.Disputed == 0 {
		return false
	}
	now := a.host.Now()
	if !v.refuses && now-v.began >= int64(compareWait) {
		v.refuses = true
		d := &apply.Dispute{Since: v.Disputed, Why: fmt.Sprintf(noMajority, g.id, v.Disputed)}
		a.c.Log.Error(d.Err().Error(), "group", uint32(g.id))
		g.SetDispute(d)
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
	"decide which node's state is right; (2) make that node the leader with 'paxbench transfer'; (3) stop one node that " +
	"differs from it, move its data directory aside, and start it with --start auto (Config.Unattended); (4) once that node " +
	"votes again, repeat this for the next. Outside mode multi, or without snapshots, stop all nodes instead, and run " +
	"'paxbench refound --from DIR' with the right node's directory. 'paxbench status' shows which nodes differ"
