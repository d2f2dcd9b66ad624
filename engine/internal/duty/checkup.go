package duty

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// This file examines a node's health on request: its links, replicas, stores and memory. The results are the report
// that 'paxbench status' reads, and the metrics for alerts.

// Checkup holds the parts of a node that it examines. It is safe for concurrent use.
type Checkup struct {
	Node        *Node
	TCP         *transport.TCP // nil with another transport, and Report must not be called then
	Admission   *admission.Controller
	Repairs     *datadir.Repairs
	Budget      *budget.Budget
	StoreMemory *upkeep.StoreMemory
	Command     *adminapi.Command
}

// linkCheckTimeout is how long a health report waits for a peer to answer on a new connection.
const linkCheckTimeout = time.Second

// Report checks the node's links and samples its state hashes. It takes about a second if a peer or a state machine
// hangs.
func (c *Checkup) Report() *adminapi.Report {
	peers := c.Node.Peers()
	r := &adminapi.Report{Run: c.TCP.Life(), Waits: c.Admission.Waits(), Links: make([]adminapi.Link, len(peers)),
		Groups: make([]adminapi.Group, len(c.Node.Groups)), Store: c.storeReport(), Memory: c.Memory()}
	ctx, cancel := c.Node.Within(linkCheckTimeout)
	defer cancel()
	var wait sync.WaitGroup
	for i, id := range peers {
		wait.Go(func() {
			s := c.TCP.CheckLink(ctx, id)
			r.Links[i] = adminapi.Link{Peer: id, Addr: s.Addr, Reason: s.Reason, Inbound: s.Inbound, Absent: adminapi.IsAbsent(s.Err)}
			if s.Err != nil {
				r.Links[i].Error = strings.ReplaceAll(s.Err.Error(), "transport: ", "")
			}
		})
	}
	verdict := remedy.Intact
	states := make([]<-chan adminapi.Group, len(c.Node.Groups))
	for i, g := range c.Node.Groups {
		of := &r.Groups[i]
		p := g.Loop.Members()
		of.Members = p.Newest().Slot
		of.Changing = len(p.Configs) > 1 || g.Loop.Changing() != nil
		// Only voters count, because a read replica always reports that the membership has changed.
		if p.Changed && p.Newest().Has(c.Node.ID) {
			r.Changed = true
		}
		r.NeedsAll = r.NeedsAll || g.Loop.Situation().NeedsAll
		verdict = max(verdict, g.Loop.Verdict())
		c.addQuorums(g, &r.Quorums)
		if g.Store != nil { // so that the report does not call a node ready whose files were just deleted
			g.Applier.Scrubber.Scrub(g.Store.Missing, false)
		}
		if d := g.Applier.Hashes.Divergence(); d.Refuses() {
			r.Diverged = d.Why
		}
		states[i] = c.sample(g)
	}
	hashing, cancel := c.Node.Within(hashTimeout)
	defer cancel()
	for i, state := range states {
		s := awaitSamples(hashing, state)
		r.Groups[i].Busy = s.Busy
		r.Groups[i].Samples = s.Samples
		r.Groups[i].Large = s.Large
	}
	wait.Wait()
	r.Verdict = verdict.String()
	r.NeedsPeers = c.Admission.NeedsPeers()
	r.Repairs = c.Repairs.Found()
	r.Unsaved = slices.ContainsFunc(c.Node.Groups, func(g *Group) bool { return g.Applier.Scrubber.StoreLost() != nil })
	lags := c.Lags()
	for i, id := range peers {
		r.Links[i].Lag = lags[id]
	}
	for _, m := range c.Admission.Mismatches() {
		if i := slices.Index(peers, m.Peer); i >= 0 && m.Setting == identity.Origin {
			r.Links[i].Origin = m.Own
		}
	}
	if settings := c.Command.Settings; settings != nil {
		r.Settings = settings()
	}
	r.NoMembers = len(c.Node.Members().Newest().Members) == 0
	r.Start = c.Command.Start
	r.Build = c.Admission.BuildReport()
	r.Dialer = c.Admission.Dialer()
	return r
}

// hashTimeout is how long a health report waits for the hash of a large state.
const hashTimeout = time.Second

// sample asks for a group's hashes. The channel gets a description of the state machine, then one with the samples if there
// will be any, and is closed.
func (c *Checkup) sample(g *Group) <-chan adminapi.Group {
	states := make(chan adminapi.Group, 2)
	g.Applier.Status.ReadState(func(st *apply.State, busy string) {
		if st == nil || c.Node.IsAuxiliary() {
			states <- adminapi.Group{Busy: busy}
			close(states)
			return
		}
		large := g.Applier.Hashes.Large()
		states <- adminapi.Group{Large: large}
		g.Applier.Hashes.Samples(true, func(samples []adminapi.Sample) {
			states <- adminapi.Group{Large: large, Samples: samples}
			close(states)
		})
	})
	return states
}

// awaitSamples returns the last value from a channel of sample. It gives up on the hash of a large state when ctx ends.
func awaitSamples(ctx context.Context, states <-chan adminapi.Group) adminapi.Group {
	s := <-states
	var timeout <-chan struct{}
	if s.Large && len(states) == 0 {
		timeout = ctx.Done()
	}
	select {
	case sampled, ok := <-states:
		if ok {
			return sampled
		}
	case <-timeout:
	}
	return s
}

// addQuorums adds the group's configurations, and the result of a removal that is not chosen yet. An addition that is not
// chosen yet needs no entry: it waits for its node, which then supplies the one more vote that a quorum may need.
func (c *Checkup) addQuorums(g *Group, all *adminapi.Quorums) {
	add := func(m *wire.Membership, without wire.NodeID) {
		var voters []wire.NodeID
		for _, member := range m.Members {
			if member.Node != without {
				voters = append(voters, member.Node)
			}
		}
		q := c.Node.Quorums.Of(len(voters))
		all.Add(adminapi.Quorum{Voters: voters, Needed: max(q.Prepare, q.Accept)})
	}
	members := g.Loop.Members()
	for i := range members.Configs {
		add(&members.Configs[i], 0)
	}
	if change := g.Loop.Changing(); change != nil {
		add(members.Newest(), change.Remove)
	}
}

// Lags returns how far each peer is behind in the groups that this node leads.
func (c *Checkup) Lags() map[wire.NodeID]adminapi.Lag {
	lags := make(map[wire.NodeID]adminapi.Lag)
	for _, g := range c.Node.Groups {
		for _, l := range g.Loop.Lags() {
			lags[l.Node] = lags[l.Node].Max(adminapi.Lag{Slots: l.Slots, Seconds: float64(l.Ticks) * c.Node.Tick.Seconds()})
		}
	}
	return lags
}

// storeReport returns the size of the node's states.
func (c *Checkup) storeReport() (r adminapi.Store) {
	for _, g := range c.Node.Groups {
		s := g.Applier.Sizes.StateSize()
		if g.Store != nil {
			r.DiskBytes += uint64(g.Store.Bytes.Load())
		}
		r.Bytes += s.Bytes
		r.QuotaBytes += s.Quota
		r.Keys += s.Keys
		r.DeletedKeys += s.DeletedKeys
		if s.Quota > 0 {
			r.QuotaUsed = max(r.QuotaUsed, float64(s.Bytes)/float64(s.Quota))
		}
		r.SnapshotRoom += g.Snapshots.Room(uint64(g.StateBytes()))
	}
	return r
}

// Memory returns the use of each part of the budget.
func (c *Checkup) Memory() adminapi.Memory {
	b := c.Budget
	m := adminapi.Memory{Budget: b.Total}
	for _, p := range b.Parts {
		used := p.Used()
		if p == b.Stores {
			used = c.StoreMemory.Used.Load()
		}
		m.Used += used
		m.Parts = append(m.Parts, adminapi.MemoryPart{Name: p.Name, Budget: p.Assigned(), Used: used})
	}
	return m
}
