package admission

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// Nodes send each other the hashes that 'paxbench status' compares. verdict.go acts on a difference.

// An idle group sends its hashes once in idleHashEvery rounds, for peers that have restarted.
const idleHashEvery = 12

// hashes holds the latest samples of a group's replicas, including this node's.
type hashes struct {
	sentAt wire.Slot // the applied slot when Step last sent the samples

	mu      sync.Mutex
	samples map[wire.NodeID][]adminapi.Sample
	differs map[wire.NodeID]bool // the replicas that differed from this node's when last compared
	verdict verdict
}

// exchangeHashes sends the samples of each group that is due in this round to its other replicas.
func (a *Controller) exchangeHashes(round int) {
	if a.c.Auxiliary {
		return
	}
	for i, g := range a.groups {
		at := g.Applied()
		if at == 0 { // a node without data only assumes its level
			continue
		}
		if at != g.hashes.sentAt || (round+i)%idleHashEvery == 0 {
			g.hashes.sentAt = at
			a.sample(g, false)
		}
	}
}

func (a *Controller) sample(g *group, urgent bool) {
	g.Sample(urgent, func(samples []adminapi.Sample) { a.sendHashes(g, samples) })
}

// A request for hashes is a single sample of slot 0 with this Hash. v0.9.0 hashes a large typed state only for this value, and
// also asks with 0.
const askStates = 1

// requestHashes makes all replicas send their samples now.
func (a *Controller) requestHashes(g *group) {
	a.broadcastHashes(g, []adminapi.Sample{{Hash: askStates}})
	a.answerRequest(g)
}

func (a *Controller) answerRequest(g *group) {
	if !a.c.Auxiliary && g.Applied() > 0 { // a sample of slot 0 would look like a request
		a.sample(g, true)
	}
}

func (a *Controller) receiveHashes(g *group, from wire.NodeID, received []wire.Hash) {
	if len(received) == 1 && received[0].Slot == 0 {
		if received[0].Hash <= askStates && !received[0].Results {
			a.answerRequest(g)
		}
		return
	}
	samples := make([]adminapi.Sample, len(received))
	for i, h := range received {
		samples[i] = adminapi.Sample{Slot: h.Slot, Hash: h.Hash, Results: h.Results}
	}
	a.compareHashes(g, from, samples)
}

func (a *Controller) sendHashes(g *group, samples []adminapi.Sample) {
	if len(samples) == 0 {
		return
	}
	if a.build.digest == "" || !g.Build().Unconfirmed() { // two unconfirmed states must not confirm each other
		a.broadcastHashes(g, samples)
	}
	a.compareHashes(g, a.c.Node, samples) // last, because it may stop the node
}

func (a *Controller) broadcastHashes(g *group, samples []adminapi.Sample) {
	var data []byte
	for _, x := range samples {
		data = wire.AppendHashes(data, []wire.Hash{{Slot: x.Slot, Hash: x.Hash, Results: x.Results}})
	}
	for _, m := range g.Members().Newest().All() {
		if m.Node != a.c.Node {
			a.send(m.Node, wire.Message{Kind: wire.KindHashes, Group: g.id, Data: data})
		}
	}
}

// compareHashes records the samples of a node, and compares this node's samples with each peer's.
func (a *Controller) compareHashes(g *group, from wire.NodeID, samples []adminapi.Sample) {
	h := &g.hashes
	h.mu.Lock()
	if h.samples == nil {
		h.samples = map[wire.NodeID][]adminapi.Sample{}
		h.differs = map[wire.NodeID]bool{}
	}
	h.samples[from] = samples
	own := h.samples[a.c.Node]
	members := g.Members()
	voters := a.votersWithState(g)
	maps.DeleteFunc(h.differs, func(id wire.NodeID, _ bool) bool { return !members.Hears(id) })
	var differs wire.Slot
	for _, id := range members.Senders {
		switch slot, differ := adminapi.Differ(own, h.samples[id]); {
		case differ && !h.differs[id]:
			h.differs[id] = true
			a.c.Log.Error("the state or the results of a peer differ from this node's: run 'paxbench status'",
				"group", uint32(g.id), "peer", uint32(id), "slot", uint64(slot))
			if slices.Contains(voters, id) {
				differs = max(differs, slot)
			}
		case !differ && slot != 0:
			delete(h.differs, id)
			if a.build.digest != "" && id != a.c.Node && !own[len(own)-1].Results {
				g.Build().Matched(slot)
			}
		}
	}
	if len(h.differs) > 0 && a.upgradesEditedBuild(g) {
		g.Build().DistrustBuild(errBuildDiffers) // at once, because an outvoted peer may soon return with this build
	}
	outvoted := a.judge(g, voters, differs)
	h.mu.Unlock()
	if outvoted != nil {
		a.stopOutvoted(g, *outvoted)
	}
}

// Divergent returns the number of replicas on other nodes whose hashes differ from this node's.
func (a *Controller) Divergent() (n int) {
	for _, g := range a.groups {
		g.hashes.mu.Lock()
		n += len(g.hashes.differs)
		g.hashes.mu.Unlock()
	}
	return n
}

// diverged reports whether a peer differed from this node when they were last compared.
func (h *hashes) diverged() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.differs) > 0
}

// tally counts the peers that have the same hash as a node, and another one, at the given slot or later.
func (h *hashes) tally(node wire.NodeID, peers []wire.NodeID, since wire.Slot) (equal, different int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, id := range peers {
		switch slot, differ := adminapi.Differ(h.samples[node], h.samples[id]); {
		case slot < since:
		case differ:
			different++
		default:
			equal++
		}
	}
	return equal, different
}

// disagree reports whether the first of the peers differs from another, at the given slot or later.
func (h *hashes) disagree(peers []wire.NodeID, since wire.Slot) bool {
	if len(peers) == 0 {
		return false
	}
	_, different := h.tally(peers[0], peers, since)
	return different > 0
}

// comparison is an attempt to compare a replica's present state with its peers'. The zero value has not begun.
type comparison struct {
	since        wire.Slot // the applied slot when it began
	began, askAt int64     // by Host.Now
}

// requestPauseMin is the first pause between two requests for hashes. The pauses double.
const requestPauseMin = 50 * time.Millisecond

// compare takes a step in a comparison, and counts the peers that match and the peers that differ.
func (a *Controller) compare(g *group, c *comparison, peers []wire.NodeID) (equal, different int) {
	now := a.host.Now()
	if c.since == 0 {
		*c = comparison{since: max(g.Applied(), 1), began: now, askAt: now}
		g.hashes.mu.Lock()
		clear(g.hashes.samples) // they may be from a peer's previous build
		g.hashes.mu.Unlock()
	}
	if now >= c.askAt && len(peers) > 0 {
		c.askAt = now + max(now-c.began, int64(requestPauseMin))
		a.requestHashes(g)
	}
	return g.hashes.tally(a.c.Node, peers, c.since)
}
