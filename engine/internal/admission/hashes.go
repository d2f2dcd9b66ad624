package admission

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/wire"
)

// Nodes send each other the hashes that 'paxbench status' compares, so that a metric shows a divergence. They only report
// it, because a program may return different results on purpose.

// An idle group sends its hashes once in idleHashEvery rounds, for peers that have restarted. So does a group with a
// Hasher, whose hash may be costly.
const idleHashEvery = 12

// hashes holds the latest samples of a group's replicas, including this node's.
type hashes struct {
	sentAt wire.Slot // the applied slot when Step last sent the samples

	mu      sync.Mutex
	samples map[wire.NodeID][]health.Sample
	differs map[wire.NodeID]wire.Slot // the replicas that differed from this node's when last compared, and since when
	matched bool                      // a peer has had the same typed state in this run
}

// peersReadHashes reports whether no member can run a build that would misread the frames. Without a handshake, EntryLevel
// is 0 until every member has answered.
func (a *Controller) peersReadHashes() bool {
	return a.EntryLevel() >= feature.HashExchange || a.exchange != nil && a.exchange.Settled()
}

// exchangeHashes sends the samples of each group that is due in this round to its other replicas.
func (a *Controller) exchangeHashes(round int) {
	if a.c.Auxiliary || !a.peersReadHashes() {
		return
	}
	for i, g := range a.groups {
		at := g.Applied()
		if at == 0 { // a node without data only assumes its level
			continue
		}
		if at != g.hashes.sentAt && !g.Hasher() || (round+i)%idleHashEvery == 0 {
			g.hashes.sentAt = at
			a.sample(g, false)
		}
	}
}

func (a *Controller) sample(g *group, urgent bool) {
	g.Sample(urgent, func(samples []health.Sample) { a.sendHashes(g, samples) })
}

// A request for hashes is a single sample of slot 0. Its Hash is one of these.
const (
	askUsual  = 0
	askStates = 1 // of a typed state, even if commands must wait long for them; builds up to v0.7.0 ignore it
)

// requestHashes makes all replicas send their samples now.
func (a *Controller) requestHashes(g *group, ask uint64) {
	request := []health.Sample{{Hash: ask}}
	a.broadcastHashes(g, request)
	a.receiveHashes(g, a.c.Node, request)
}

func (a *Controller) receiveHashes(g *group, from wire.NodeID, samples []health.Sample) {
	states := slices.Equal(samples, []health.Sample{{Hash: askStates}})
	if !states && !slices.Equal(samples, []health.Sample{{Hash: askUsual}}) {
		a.compareHashes(g, from, samples)
		return
	}
	if states && a.build.digest != "" {
		g.Build().SampleStatesFor(compareWait)
	}
	if !a.c.Auxiliary {
		a.sample(g, true)
	}
}

func (a *Controller) sendHashes(g *group, samples []health.Sample) {
	if len(samples) == 0 {
		return
	}
	a.compareHashes(g, a.c.Node, samples)
	if a.build.digest == "" || !g.Build().Unconfirmed() { // two unconfirmed states must not confirm each other
		a.broadcastHashes(g, samples)
	}
}

func (a *Controller) broadcastHashes(g *group, samples []health.Sample) {
	data := wire.AppendHashes(nil, samples)
	for _, m := range g.Members().Newest().All() {
		if m.Node != a.c.Node {
			a.send(m.Node, wire.Message{Kind: wire.KindHashes, Group: g.id, Data: data})
		}
	}
}

// compareHashes records the samples of a node, and compares this node's samples with each peer's.
func (a *Controller) compareHashes(g *group, from wire.NodeID, samples []health.Sample) {
	h := &g.hashes
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.samples == nil {
		h.samples = map[wire.NodeID][]health.Sample{}
		h.differs = map[wire.NodeID]wire.Slot{}
	}
	h.samples[from] = samples
	members := g.Members()
	maps.DeleteFunc(h.differs, func(id wire.NodeID, _ wire.Slot) bool { return !members.Hears(id) })
	for _, id := range members.Senders {
		switch slot, differ := health.Differ(h.samples[a.c.Node], h.samples[id]); {
		case differ && h.differs[id] == 0:
			h.differs[id] = slot
			a.c.Log.Error("the state or the results of a peer differ from this node's: run 'paxbench status'",
				"group", uint32(g.id), "peer", uint32(id), "slot", uint64(slot))
		case !differ && slot != 0:
			delete(h.differs, id)
			if a.build.digest != "" && id != a.c.Node {
				h.matched = true
				if own := h.samples[a.c.Node]; !own[len(own)-1].Results {
					g.Build().Matched(slot)
				}
			}
		}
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

// StateSeemsWrong reports whether the comparisons speak against this node's typed state in a group.
func (a *Controller) StateSeemsWrong(id wire.GroupID) bool {
	return a.groups[id-1].hashes.seemsWrong(a.c.Node)
}

// seemsWrong reports whether this node differs from a peer, and has either matched none since it started, or is outvoted by
// the replicas on that peer's side. A mere difference is not enough, because the peers of a faulty node see one too.
func (h *hashes) seemsWrong(self wire.NodeID) bool {
	h.mu.Lock()
	differs := maps.Clone(h.differs)
	nodes := slices.Collect(maps.Keys(h.samples))
	matched := h.matched
	h.mu.Unlock()
	if !matched {
		return len(differs) > 0
	}
	others := slices.Collect(maps.Keys(differs))
	for peer, since := range differs {
		ours, _ := h.tally(self, nodes, since) // includes this node, but no peer that was down by then
		_, differFromPeer := h.tally(peer, others, 1)
		theirs := len(others) - differFromPeer
		if theirs > max(ours, 1) {
			return true
		}
	}
	return false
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
		switch slot, differ := health.Differ(h.samples[node], h.samples[id]); {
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

// compare takes a step in a comparison, and counts the peers that match and the peers that differ. states says that the
// results of a large state are not enough.
func (a *Controller) compare(g *group, c *comparison, peers []wire.NodeID, states bool) (equal, different int) {
	now := a.host.Now()
	if c.since == 0 {
		*c = comparison{since: max(g.Applied(), 1), began: now, askAt: now}
		g.hashes.mu.Lock()
		clear(g.hashes.samples) // they may be from a peer's previous build
		g.hashes.mu.Unlock()
	}
	if now >= c.askAt && len(peers) > 0 && a.peersReadHashes() {
		c.askAt = now + max(now-c.began, int64(requestPauseMin))
		if states {
			a.requestHashes(g, askStates)
		}
		a.requestHashes(g, askUsual) // also for the builds that ignore askStates
	}
	return g.hashes.tally(a.c.Node, peers, c.since)
}
