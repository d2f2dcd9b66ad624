package engine

import (
	"context"
	"encoding/json"
	"maps"
	"time"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/server"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// Welcome is the JSON response to a client's Hello frame.
type Welcome struct {
	Node    wire.NodeID    `json:"node"`
	Cluster wire.ClusterID `json:"cluster"`
	// Leader is the leader of the requested group. It is 0 if the leader is unknown, or if this node leads but cannot
	// reach a majority.
	Leader  wire.NodeID            `json:"leader"`
	Members map[wire.NodeID]string `json:"members"`
	Groups  int                    `json:"groups"`

	// ReadReplicas holds the addresses of the group's read replicas.
	ReadReplicas map[wire.NodeID]string `json:"read_replicas,omitempty"`

	// Short names the resource whose shortage keeps the node from voting: "room" for disk space or "files" for file
	// descriptors. It is empty if there is no shortage.
	Short string `json:"short,omitempty"`

	// Founding is the cluster UUID in hexadecimal, or empty if none has been chosen yet.
	Founding string `json:"founding,omitempty"`

	// AwaitsInit reports that the node is empty, has found no cluster, and waits for [Node.Bootstrap].
	AwaitsInit bool `json:"awaits_init,omitempty"`

	// Queries is always true. A client of v0.9.0 sends Queries frames only if it is set.
	Queries bool `json:"queries,omitempty"`

	// SlowQueries reports whether the group may run queries in the background, and accepts wire.Queries.SkipSlow.
	SlowQueries bool `json:"slow_queries,omitempty"`

	// Forwards reports whether this node does not lead, but can serve a client that cannot reach the leader. See
	// wire.HelloForward.
	Forwards bool `json:"forwards,omitempty"`
}

// newServer creates the server for the node's remote clients.
func (n *Node) newServer() *server.Server {
	return server.New(server.Config{Cluster: n.c.Cluster, Node: n.c.Node, Groups: n.c.Groups,
		Auxiliary: n.c.auxiliary(), BackupChunkBytes: budget.Scale(wire.ControlBytesMax, n.c.MemoryBudget)}, serverHost{n})
}

// serveClient creates the handler for a new client connection.
func (n *Node) serveClient(c *transport.ClientConn) transport.ClientHandler {
	p := n.server.Open(c)
	p.OwnReader = true
	return p
}

// serverHost implements server.Host for a node.
type serverHost struct{ n *Node }

func (h serverHost) Now() int64                { return h.n.nanotime() }
func (h serverHost) Go(fn func()) bool         { return h.n.groups[0].spawn(fn) }
func (h serverHost) Stopping() <-chan struct{} { return h.n.stopping }
func (h serverHost) GroupsStatus() any         { return h.n.groupsStatus() }

func (h serverHost) Reach(m wire.Member) adminapi.Link { return h.n.addrs.Reach(m) }

func (h serverHost) Bootstrap(ctx context.Context) error { return h.n.Bootstrap(ctx) }

// Health adds the findings of the other duties to the node's checkup.
func (h serverHost) Health() *adminapi.Report {
	n := h.n
	r := n.checkup.Report()
	r.Resources = n.headroom.Resources()
	r.RefusesGrowth = n.headroom.GroupsAtCeiling() > 0
	r.Joining = n.sponsor.List()
	r.Unfinished = n.unfinishedChanges()
	if err := n.Ready(); err != nil {
		r.NotReady = err.Error()
	}
	return r
}

// NoteJoiner shares j with the peers, because j may not reach the leaders, which must know it to cancel it.
func (h serverHost) NoteJoiner(j adminapi.Joiner, share bool) {
	n := h.n
	n.sponsor.Note(j)
	if !share {
		return
	}
	for _, peer := range n.view.Peers() {
		n.relay.Tell(peer, j.Op(adminapi.JoiningOp))
	}
}

func (h serverHost) Within(limit time.Duration) (context.Context, context.CancelFunc) {
	return h.n.view.Within(limit)
}

func (h serverHost) Group(id wire.GroupID) server.Group {
	if g := h.n.Group(id); g != nil {
		return servedGroup{g}
	}
	return nil
}

func (h serverHost) Removed(id wire.GroupID, node wire.NodeID) bool {
	if g := h.n.Group(id); g != nil {
		m := g.newestMembers()
		if m.Used(node) {
			return m.Removes(node)
		}
	}
	// A node whose join was cancelled may have been added only to group 1.
	return h.n.groups[0].newestMembers().Removes(node)
}

// newestMembers returns the newest configuration. The applier has a peer's snapshot before the loop knows of it.
func (g *Group) newestMembers() *wire.Membership {
	newest := g.loop.Members().Newest()
	restored := g.applier.Installed(newest.Slot)
	if restored == nil {
		return newest
	}
	if m := &restored.Members[len(restored.Members)-1]; m.Slot > newest.Slot {
		return m
	}
	return newest
}

func (h serverHost) Welcome(id wire.GroupID) []byte {
	n := h.n
	w := encodedWelcome{
		Welcome:    Welcome{Node: n.c.Node, Cluster: n.c.Cluster, Members: n.c.Members, Groups: n.c.Groups, Queries: true},
		Recovering: n.admission.State() != admission.Intact,
	}
	if g := n.Group(id); g != nil {
		w.Members = n.addrs.Members(&g.view)
		w.ReadReplicas = g.readReplicas()
		w.SlowQueries = g.applier.Reader.HasSlowQueries()
		if !g.loop.Alone() {
			w.Leader = g.loop.Leader()
		}
		if w.Leader != 0 && w.Leader == g.forwardTo() && !n.c.auxiliary() {
			st := g.loop.Status()
			w.Forwards = !st.Removed && st.Suspect == "" && !st.Behind
		}
	}
	w.Founding = n.ClusterUUID()
	w.Short = n.waiting.Short()
	w.AwaitsInit = n.admission.AwaitsInit()
	if w.AwaitsInit {
		w.Leader = 0 // in the modes without a leader, the node would name itself
	}
	cached := &n.welcomes[w.Leader%wire.NodeID(len(n.welcomes))]
	if c := cached.Load(); c != nil && c.Leader == w.Leader && c.Short == w.Short && c.Founding == w.Founding &&
		c.Forwards == w.Forwards && c.SlowQueries == w.SlowQueries && c.Recovering == w.Recovering &&
		c.AwaitsInit == w.AwaitsInit && maps.Equal(c.Members, w.Members) && maps.Equal(c.ReadReplicas, w.ReadReplicas) {
		return c.text
	}
	text, err := json.Marshal(w)
	if err != nil {
		panic("BUG: engine: " + err.Error())
	}
	cached.Store(&encodedWelcome{w.Welcome, w.Recovering, text})
	return text
}

// readReplicas returns the addresses of the group's read replicas, or nil if it has none.
func (g *Group) readReplicas() map[wire.NodeID]string {
	replicas := g.loop.Members().Newest().ReadReplicas
	if len(replicas) == 0 {
		return nil
	}
	addrs := make(map[wire.NodeID]string, len(replicas))
	for _, m := range replicas {
		addrs[m.Node] = m.Addr
	}
	return addrs
}

// encodedWelcome is a cached answer. During an election, every client of every group asks for one of the same few.
type encodedWelcome struct {
	Welcome
	Recovering bool `json:"recovering,omitempty"` // in any group; a damaged peer then keeps its log
	text       []byte
}

// servedGroup implements server.Group.
type servedGroup struct{ g *Group }

func (s servedGroup) Ask(q *request.Query, mode wire.QueryMode) { s.g.requests.Ask(q, mode) }
func (s servedGroup) Claim(kind wire.Kind) bool                 { return s.g.loop.Claim(kind) }
func (s servedGroup) RoomSoon(within time.Duration) bool        { return s.g.loop.RoomSoon(within) }
func (s servedGroup) RunClaimed()                               { s.g.loop.RunClaimed() }
func (s servedGroup) Feed(f *request.Feed) bool                 { return s.g.loop.Feed(f) }
func (s servedGroup) Status(fn func(any))                       { s.g.readStatus(func(st Status) { fn(st) }) }

func (s servedGroup) Read(ctx context.Context, req []byte) ([]byte, error) { return s.g.Read(ctx, req) }

func (s servedGroup) Propose(frame *wire.Buffer, blk wire.Block, timeout uint64, done Completion) wire.Status {
	return s.g.propose(frame, blk, timeout, done)
}

func (s servedGroup) Forward(frame *wire.Buffer, blk wire.Block, timeout uint64, done Completion) wire.Status {
	return s.g.proposeAnywhere(frame, blk, timeout, done)
}

func (s servedGroup) Metrics(all, reset bool) any { return s.g.metrics(all, reset) }

func (s servedGroup) Members(history bool) any {
	changing := "" // read first, so that a change that completes meanwhile is in the configurations
	if ch := s.g.loop.Changing(); ch != nil {
		changing = adminapi.FormatChange(*ch)
	}
	m := map[string]any{"leader": s.g.loop.Leader(), "configurations": s.g.Members()}
	if history {
		newest := s.g.loop.Members().Newest()
		m["initial"], m["highest"] = s.g.node.admission.InitialMembers(), newest.Last
		m["unused"] = append([]wire.IDRange{}, newest.UnusedAfter(0)...)
		m["changing"] = changing
	}
	return m
}

func (s servedGroup) ChangeMembers(ch paxos.Change, done func(error)) error {
	return s.g.changeMembers(ch, done)
}
func (s servedGroup) Transfer(ctx context.Context, to wire.NodeID) error {
	return s.g.Transfer(ctx, to)
}

func (s servedGroup) Backup(at wire.Slot, wait func() bool) (any, snapshotter.Source, error) {
	sender, err := s.g.backupOf(at, wait)
	return s.g.describeBackup(sender), sender, err
}

func (s servedGroup) Digest(at wire.Slot, wait func() bool) (adminapi.Digest, error) {
	return s.g.digest(at, wait)
}
