package handover

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Config holds the settings and the instruments of a Watch.
type Config struct {
	KeepSlowLeader bool
	Prefer         wire.NodeID
	Seed           uint64
	Interval       time.Duration

	Disk     *measure.Log
	CPUNanos func() uint64  // nil in a simulation
	CPULimit func() float64 // in cores, or 0 if there is none
}

// Links is the node's network.
type Links interface {
	// Delivered returns the bytes that a peer has confirmed, and ClientBytes the bytes sent to clients.
	Delivered(peer wire.NodeID) int64
	ClientBytes() uint64
	// Reconnect drops the data that is on its way to a peer, and reports whether the transport can do that.
	Reconnect(peer wire.NodeID) bool
}

// Watch runs a Judge for a node. It measures the node, exchanges reports with the other voters, and
// passes the verdicts to the groups.
type Watch struct {
	n     *duty.Node
	c     Config
	links Links

	mu    sync.Mutex // guards judge; never held during a send, which may deliver a frame at once
	judge *Judge     // nil if the node takes no part

	degraded  atomic.Pointer[[]wire.NodeID]
	displaced atomic.Uint32 // Judge.Displaced
	moved     atomic.Bool   // a group has been handed over since the last step
	last      atomic.Pointer[lastHandover]

	// The caller of step owns these fields.
	totals    speedTotals
	delivered map[wire.NodeID]int64 // flow.Links.Delivered at the last step
	rate      float64               // moving average of Sample.Rate, because receipts come in bursts
	peers     []wire.NodeID         // reused by voters
	data      []byte                // reused by report
	attempts  int                   // steps in a row with a verdict
}

// speedTotals holds a node's counters at one time.
type speedTotals struct {
	at                      int64
	writes, writeNanos, cpu uint64
	clientBytes             uint64 // sent to clients
	backlogNanos            uint64 // for which commands have waited for room in the log's queue
}

// lastHandover describes the latest time that the node gave up leadership because it was degraded.
type lastHandover struct {
	reason string
	at     int64
}

// NewWatch returns the watch of a node.
func NewWatch(n *duty.Node, c Config, links Links) *Watch {
	w := &Watch{n: n, c: c, links: links, delivered: map[wire.NodeID]int64{}}
	w.totals.at = n.Now()
	if n.Mode == paxos.ModeMulti && !c.KeepSlowLeader && !n.IsAuxiliary() {
		w.judge = New(w.totals.at, c.Interval)
	}
	return w
}

// Run calls step until the node stops. The pauses vary, or the samples could keep missing a periodic CPU limit.
func (w *Watch) Run() {
	random := rand.New(rand.NewPCG(w.c.Seed, uint64(w.n.ID)))
	timer := time.NewTimer(w.c.Interval)
	defer timer.Stop()
	for w.judge != nil {
		pause := w.c.Interval*3/4 + time.Duration(random.Int64N(int64(w.c.Interval/2)))
		due := time.Now().Add(pause)
		timer.Reset(pause)
		select {
		case <-timer.C:
		case <-w.n.Stopping:
			return
		}
		runtime.Gosched() // a timer's goroutine skips the queue in which the others wait
		w.step(time.Since(due))
	}
}

// StepIfDue takes the place of Run in a simulation.
func (w *Watch) StepIfDue() {
	if late := time.Duration(w.n.Now()-w.totals.at) - w.c.Interval; w.judge != nil && late >= 0 {
		w.step(max(late-w.n.Tick, 0))
	}
}

func (w *Watch) step(late time.Duration) {
	s := w.sample(late)
	w.mu.Lock()
	verdict := w.judge.Step(s)
	degraded := w.judge.Degraded()
	w.displaced.Store(uint32(w.judge.Displaced()))
	clogged := w.judge.Clogged()
	w.mu.Unlock()
	if was := w.degraded.Load(); was == nil || !slices.Equal(*was, degraded) {
		changed := degraded // a copy, so that only a change allocates
		w.degraded.Store(&changed)
	}
	for _, id := range clogged {
		if w.links.Reconnect(id) { // the protocol sends again what it still needs
			w.n.Log.Warn("the link to a peer has become too slow for the data that it holds: connecting again", "peer", uint32(id))
		}
	}
	for _, id := range s.Peers {
		w.report(id)
	}
	w.carryOut(verdict)
}

func (w *Watch) sample(late time.Duration) Sample {
	n := w.n
	was := w.totals
	now := speedTotals{at: n.Now(), writes: w.c.Disk.Writes.Load(), writeNanos: w.c.Disk.Nanos.Load()}
	if w.c.CPUNanos != nil {
		now.cpu = w.c.CPUNanos()
	}
	now.clientBytes = w.links.ClientBytes()
	for _, g := range n.Groups {
		now.backlogNanos += g.Loop.Count.Waits.Disk.Load() + g.Loop.Count.Waits.Memory.Load()
	}
	w.totals = now
	seconds := max(time.Duration(now.at-was.at), 1).Seconds()
	s := Sample{Now: now.at, Late: late, CPU: time.Duration(float64(now.cpu-was.cpu) / seconds),
		Leads: slices.ContainsFunc(n.Groups, n.Leads), Moved: w.moved.Swap(false),
		Backlogged: now.backlogNanos > was.backlogNanos}
	s.Limit = time.Duration(w.c.CPULimit() * float64(time.Second))
	if now.writes > was.writes {
		s.Wrote = true
		s.Write = time.Duration((now.writeNanos - was.writeNanos) / (now.writes - was.writes))
	} else if writing := w.c.Disk.Writing(); writing > w.c.Interval/2 {
		s.Wrote = true
		s.Write = writing
	}
	s.Peers, s.Quorum = w.voters()
	var bytes int64
	for _, id := range s.Peers {
		delivered := w.links.Delivered(id)
		bytes = max(bytes, delivered-w.delivered[id])
		w.delivered[id] = delivered
	}
	bytes += int64(now.clientBytes - was.clientBytes)
	w.rate = (w.rate + float64(bytes)/seconds) / 2
	s.Rate = w.rate
	return s
}

// voters returns the other voters that can lead, and the size of a quorum.
func (w *Watch) voters() (peers []wire.NodeID, quorum int) {
	members := w.n.Members().Newest()
	if !members.Has(w.n.ID) {
		return nil, 1
	}
	w.peers = w.peers[:0]
	for _, m := range members.Members {
		if m.Node != w.n.ID && !slices.Contains(w.n.Auxiliary, m.Node) {
			w.peers = append(w.peers, m.Node)
		}
	}
	return w.peers, w.n.Quorums.Of(len(members.Members)).Accept
}

// report sends a report to a peer.
func (w *Watch) report(to wire.NodeID) {
	n := w.n
	w.mu.Lock()
	r := w.judge.Report(to, n.Now())
	w.mu.Unlock()
	w.data = r.Append(w.data[:0])
	n.Send(to, wire.KindSpeed, w.data)
}

// Receive handles a peer's report. It keeps no reference to data.
func (w *Watch) Receive(from wire.NodeID, data []byte) error {
	r, err := Decode(data)
	if err == nil && w.judge != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.judge.Receive(from, r, w.n.Now())
	}
	return err
}

// GroupsMax is the most groups that are handed over in one step, so that their elections can finish.
const GroupsMax = 512

// carryOut spreads the node's groups over the successors. A group that refuses one is offered another in the next step.
func (w *Watch) carryOut(v Verdict) {
	if len(v.Successors) == 0 {
		w.attempts = 0
		return
	}
	if prefer := w.c.Prefer; w.attempts == 0 && slices.Contains(v.Successors, prefer) {
		v.Successors = []wire.NodeID{prefer}
	}
	asked := 0
	for _, g := range w.n.Groups {
		if asked < GroupsMax && w.n.Leads(g) {
			g.Loop.HandOver(v.Successors[(w.attempts+asked)%len(v.Successors)], v.Reason)
			asked++
		}
	}
	w.attempts++
}

// Degraded reports whether a peer has asked not to be given leadership.
func (w *Watch) Degraded(peer wire.NodeID) bool {
	ids := w.degraded.Load()
	return ids != nil && slices.Contains(*ids, peer)
}

// HandedOver is called by each group that has handed over. It logs one line for the groups that move together.
func (w *Watch) HandedOver(to wire.NodeID, reason string) {
	w.moved.Store(true)
	now := w.n.Now()
	if was := w.last.Swap(&lastHandover{reason, now}); was == nil || now-was.at > int64(time.Second) {
		w.n.Log.Warn("this node is degraded and hands over its leadership", "peer", uint32(to), "reason", reason)
	}
}

// Displaced returns Judge.Displaced as of the last step.
func (w *Watch) Displaced() wire.NodeID { return wire.NodeID(w.displaced.Load()) }

// Last returns the reason and the age of the latest handover. The reason is empty if there was none.
func (w *Watch) Last() (reason string, ageNanos int64) {
	if last := w.last.Load(); last != nil {
		return last.reason, w.n.Now() - last.at
	}
	return "", 0
}
