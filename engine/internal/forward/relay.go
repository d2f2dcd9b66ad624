// Package forward lets any node accept commands. A Relay passes blocks to the leader over the peers' connection, and
// brings the replies back. A Session executes commands exactly once on top of that.
//
// A Forward frame carries a client's Propose or Admin frame, or the reply to one. The leader serves a forwarding peer
// as it would a client.
package forward

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// Runner runs background work. This package starts goroutines and blocks only through it, so that the simulator can
// run the same code deterministically.
type Runner interface {
	Now() int64 // nanoseconds from any origin
	// Go runs fn in the background. It returns false without running fn if the node is stopping.
	Go(fn func()) bool
	// Wait receives from a or b, and returns that channel. If limit is not 0, it returns nil after that long.
	Wait(limit time.Duration, a, b <-chan struct{}) <-chan struct{}
	// Stopping returns a channel that is closed when the node begins to stop.
	Stopping() <-chan struct{}
}

// Host is the interface that a Relay needs from its node. Only Wait may block.
type Host interface {
	Runner
	// Send sends a frame to a peer and takes over the reference to it. It returns false if it dropped the frame.
	Send(to wire.NodeID, f *wire.Buffer) bool
	// Leader returns the leader of a group, or 0.
	Leader(g wire.GroupID) wire.NodeID
}

const (
	// pendingMax bounds the blocks that await a reply. The transport's queue bounds their bytes.
	pendingMax = 1 << 16
	// checkInterval is how often a Relay looks for blocks whose reply will not come.
	checkInterval = 10 * time.Millisecond
)

// Relay forwards the blocks of all of a node's groups. It is safe for concurrent use.
type Relay struct {
	cluster wire.ClusterID
	node    wire.NodeID
	host    Host
	asked   sync.Map // for each call of Ask, its request ID and the channel for its reply

	mu       sync.Mutex
	lastID   uint64
	pending  map[uint64]pending
	checking bool // the goroutine that runs check is active
}

type pending struct {
	group    wire.GroupID
	leader   wire.NodeID
	deadline int64
	done     api.Completion
}

// NewRelay returns a Relay. Request IDs start after firstID, which must be random: the leader may send a restarted node
// the replies to the requests of its previous run.
func NewRelay(cluster wire.ClusterID, node wire.NodeID, firstID uint64, h Host) *Relay {
	return &Relay{cluster: cluster, node: node, host: h, lastID: firstID, pending: make(map[uint64]pending)}
}

// Propose sends a copy of an encoded block to the leader, which may queue it for timeout nanoseconds (0 means no limit).
// If Propose returns StatusOK, it completes done later. The status is StatusUnknown if the leader changes, or if no
// reply arrives within wait.
func (r *Relay) Propose(g wire.GroupID, leader wire.NodeID, block []byte, timeout uint64, wait time.Duration,
	done api.Completion) wire.Status {
	id, status := r.add(pending{g, leader, r.host.Now() + int64(wait), done})
	if status != wire.StatusOK {
		return status
	}
	f := wire.NewPropose(len(block))
	f.Append(block)
	wire.SealPropose(f, r.cluster, g, id, timeout)
	if !r.Send(leader, f) && r.take(id, g, leader) != nil {
		return wire.StatusNotLeader // the block never left this node, which cannot reach the leader now
	}
	return wire.StatusOK
}

func (r *Relay) add(p pending) (id uint64, _ wire.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pending) >= pendingMax {
		return 0, wire.StatusBusy
	}
	if !r.checking && !r.host.Go(r.check) {
		return 0, wire.StatusClosed
	}
	r.checking = true
	r.lastID++
	r.pending[r.lastID] = p
	return r.lastID, wire.StatusOK
}

// take removes a pending block and returns its completion. It returns nil if there is no such block.
func (r *Relay) take(id uint64, g wire.GroupID, leader wire.NodeID) api.Completion {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, ok := r.pending[id]
	if !ok || p.group != g || p.leader != leader {
		return nil
	}
	delete(r.pending, id)
	return p.done
}

// Send sends a client frame to a peer, inside a Forward frame. It takes over the reference to f, and returns false if
// it dropped the frame.
func (r *Relay) Send(to wire.NodeID, f *wire.Buffer) bool {
	defer f.Release()
	h, err := wire.ParseHeader(f.Bytes())
	if err != nil || f.Len() > wire.FrameMax-wire.AcceptHeadroom { // the results of a block are much smaller
		return false
	}
	m := wire.Message{Kind: wire.KindForward, Group: h.Group, From: r.node, Data: f.Bytes()}
	return r.host.Send(to, m.Encode(r.cluster))
}

// Receive handles a Forward frame. It completes a pending block with the reply that the frame carries. If the frame
// carries a request instead, Receive returns a copy of that frame, for the caller to serve.
func (r *Relay) Receive(f *wire.Buffer) (request *wire.Buffer, err error) {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		return nil, err
	}
	switch h, _ := wire.ParseHeader(m.Data); h.Kind { // DecodeMessage has checked the header
	case wire.KindPropose, wire.KindAdmin:
		return wire.GetCopy(m.Data), nil
	case wire.KindAdminReply:
		return nil, r.Answer(m.Data)
	}
	result := resultPool.Get().(*api.Result)
	if err = wire.DecodeReply(m.Data, &result.Reply); err == nil {
		if done := r.take(result.Request, m.Group, m.From); done != nil {
			done.Complete(result)
		}
	}
	*result = api.Result{}
	resultPool.Put(result)
	return nil, err
}

var resultPool = sync.Pool{New: func() any { return new(api.Result) }}

// check completes the blocks whose reply will not come. It runs while blocks are pending.
func (r *Relay) check() {
	for more := true; more; {
		stopping := r.host.Wait(checkInterval, r.host.Stopping(), nil) != nil
		now, lost := r.host.Now(), map[uint64]api.Completion{}
		r.mu.Lock()
		for id, p := range r.pending {
			if stopping || now >= p.deadline || r.host.Leader(p.group) != p.leader {
				lost[id] = p.done
				delete(r.pending, id)
			}
		}
		more = len(r.pending) > 0
		r.checking = more
		r.mu.Unlock()
		for _, id := range slices.Sorted(maps.Keys(lost)) { // in a fixed order, for the simulator
			lost[id].Complete(&api.Result{Reply: wire.Reply{Status: wire.StatusUnknown}})
		}
	}
}
