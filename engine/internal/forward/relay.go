// Package forward lets any node accept commands. A Relay passes blocks to the leader over the peers' connection, and
// brings the replies back. A Session executes commands exactly once on top of that.
//
// A Forward frame carries a client's Propose or Admin frame, or the reply to one. The leader serves a forwarding peer
// as it would a client.
//
// No timer can tell a lost block from one that waits for a slow link, so a Relay never gives up on a block because time
// has passed. The leader answers a group's blocks in the order of the log, which is the order of their arrival. A block
// is therefore lost if the log has answered a later one. If no reply arrives for a while, the Relay sends a small probe
// to get that evidence. On a transport that reorders frames, this can cost a needless resend.
package forward

import (
	"cmp"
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
	// pendingMax bounds the blocks that await a reply. The queue of flow control bounds their bytes.
	pendingMax = 1 << 16
	// checkInterval is how often a Relay looks for blocks whose reply will not come.
	checkInterval = 10 * time.Millisecond

	// A probe follows a silence of twice the last reply's latency. That time doubles with each probe, within these limits.
	probeAfterMin, probeAfterMax = int64(100 * time.Millisecond), int64(2 * time.Second)
)

// probe is a block that passes through the log of any build and changes nothing: it closes a session that is not open.
var probe = wire.AppendBlockHeader(nil, 1<<64-1, 0, 0, 0, 0)

// Relay forwards the blocks of all of a node's groups. It is safe for concurrent use.
type Relay struct {
	cluster wire.ClusterID
	node    wire.NodeID
	host    Host
	asked   sync.Map // for each call of Ask, its request ID and the channel for its reply

	mu       sync.Mutex
	lastID   uint64
	pending  map[uint64]pending
	streams  map[route]*stream
	checking bool // the goroutine that runs check is active
}

type route struct {
	group  wire.GroupID
	leader wire.NodeID
}

// stream is the sequence of blocks on one route.
type stream struct {
	route
	sending sync.Mutex // makes the blocks leave in the order of their IDs

	// Relay.mu guards the remaining fields.
	answered   uint64 // the highest ID that the log has answered
	quiet      int64  // when the log last answered, or the last probe was sent
	probeAfter int64
}

type pending struct {
	*stream
	sent      int64
	overtaken bool // the last check found a later block answered; waiting for one more tolerates slight reordering
	done      api.Completion
}

// NewRelay returns a Relay. Request IDs start after firstID, which must be random: the leader may send a restarted node
// the replies to the requests of its previous run.
func NewRelay(cluster wire.ClusterID, node wire.NodeID, firstID uint64, h Host) *Relay {
	return &Relay{cluster: cluster, node: node, host: h, lastID: firstID, pending: make(map[uint64]pending),
		streams: make(map[route]*stream)}
}

// Propose sends a copy of an encoded block to the leader, which may queue it for timeout nanoseconds (0 means no limit).
// If Propose returns StatusOK, it completes done later. The status is StatusUnknown if the leader changes, or if the
// block or its reply is lost.
func (r *Relay) Propose(g wire.GroupID, leader wire.NodeID, block []byte, timeout uint64, done api.Completion) wire.Status {
	r.mu.Lock()
	s := r.streams[route{g, leader}]
	if s == nil {
		s = &stream{route: route{g, leader}, probeAfter: probeAfterMin}
		r.streams[s.route] = s
	}
	r.mu.Unlock()
	return r.propose(s, block, timeout, done)
}

// propose implements Propose. done is nil for a probe.
func (r *Relay) propose(s *stream, block []byte, timeout uint64, done api.Completion) wire.Status {
	f := wire.NewPropose(len(block))
	f.Append(block)
	s.sending.Lock()
	defer s.sending.Unlock()
	id, status := r.add(pending{stream: s, sent: r.host.Now(), done: done})
	if status != wire.StatusOK {
		f.Release()
		return status
	}
	wire.SealPropose(f, r.cluster, s.group, id, timeout)
	if !r.Send(s.leader, f) && (done == nil || r.take(id, s.route, false) != nil) {
		return wire.StatusNotLeader // the block never left this node, which cannot reach the leader now
	}
	return wire.StatusOK
}

func (r *Relay) add(p pending) (id uint64, _ wire.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch r.lastID++; {
	case p.done == nil:
	case len(r.pending) >= pendingMax:
		return 0, wire.StatusBusy
	case !r.checking && !r.host.Go(r.check):
		return 0, wire.StatusClosed
	default:
		r.checking, r.pending[r.lastID] = true, p
	}
	return r.lastID, wire.StatusOK
}

// take removes a pending block and returns its completion. It returns nil if there is no such block. logged means that
// the log has answered the request. A refusal proves nothing about earlier blocks, because it overtakes them.
func (r *Relay) take(id uint64, from route, logged bool) api.Completion {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, p := r.streams[from], r.pending[id]
	if s == nil || id > r.lastID { // a reply to an earlier run of this node
		return nil
	}
	if logged {
		s.answered, s.quiet = max(s.answered, id), r.host.Now()
	}
	if p.stream != s {
		return nil
	}
	if logged {
		s.probeAfter = min(max(2*(s.quiet-p.sent), probeAfterMin), probeAfterMax)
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
		if done := r.take(result.Request, route{m.Group, m.From}, result.Slot != 0); done != nil {
			done.Complete(result)
		}
	}
	*result = api.Result{}
	resultPool.Put(result)
	return nil, err
}

var resultPool = sync.Pool{New: func() any { return new(api.Result) }}

// check completes the blocks whose reply will not come, and sends probes. It runs while blocks are pending.
func (r *Relay) check() {
	for more := true; more; {
		stopping := r.host.Wait(checkInterval, r.host.Stopping(), nil) != nil
		now, lost, silent := r.host.Now(), map[uint64]api.Completion{}, []*stream(nil)
		r.mu.Lock()
		for id, p := range r.pending {
			switch {
			case stopping || p.overtaken || r.host.Leader(p.group) != p.leader:
				lost[id] = p.done
				delete(r.pending, id)
			case id < p.answered:
				p.overtaken = true
				r.pending[id] = p
			case now-max(p.sent, p.quiet) >= p.probeAfter:
				p.quiet, p.probeAfter = now, min(2*p.probeAfter, probeAfterMax)
				silent = append(silent, p.stream)
			}
		}
		more = len(r.pending) > 0
		r.checking = more
		r.mu.Unlock()
		for _, id := range slices.Sorted(maps.Keys(lost)) { // in a fixed order, for the simulator
			lost[id].Complete(&api.Result{Reply: wire.Reply{Status: wire.StatusUnknown}})
		}
		slices.SortFunc(silent, func(a, b *stream) int { return cmp.Compare(a.group, b.group) })
		for _, s := range silent {
			if r.propose(s, probe, 0, nil) != wire.StatusOK { // the connection is gone, and its frames with it
				r.mu.Lock()
				s.answered = r.lastID
				r.mu.Unlock()
			}
		}
	}
}
