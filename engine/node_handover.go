package engine

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/handover"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// speedWatch connects package handover to a node. It measures the node, exchanges reports with the other voters, and
// passes the verdicts to the groups.
type speedWatch struct {
	n        *Node
	interval time.Duration

	mu    sync.Mutex      // guards judge; never held during a send, which may deliver a frame at once
	judge *handover.Judge // nil if the node takes no part

	degraded  atomic.Pointer[[]wire.NodeID]
	displaced atomic.Uint32 // handover.Judge.Displaced
	moved     atomic.Bool   // a group has been handed over since the last step
	last      atomic.Pointer[lastHandover]

	// The caller of step owns these fields.
	totals    speedTotals
	delivered map[wire.NodeID]int64 // flow.Links.Delivered at the last step
	rate      float64               // moving average of handover.Sample.Rate, because receipts come in bursts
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

func (w *speedWatch) start(n *Node, interval time.Duration) {
	w.n = n
	w.interval = interval
	w.totals.at = n.leaseTime()
	w.delivered = map[wire.NodeID]int64{}
	if n.c.Mode == paxos.ModeMulti && !n.c.KeepSlowLeader && !n.c.auxiliary() {
		w.judge = handover.New(w.totals.at, interval)
	}
}

// run calls step until the node stops. The pauses vary, or the samples could keep missing a periodic CPU limit.
func (w *speedWatch) run() {
	random := rand.New(rand.NewPCG(w.n.c.Seed, uint64(w.n.c.Node)))
	timer := time.NewTimer(w.interval)
	defer timer.Stop()
	for w.judge != nil {
		pause := w.interval*3/4 + time.Duration(random.Int64N(int64(w.interval/2)))
		due := time.Now().Add(pause)
		timer.Reset(pause)
		select {
		case <-timer.C:
		case <-w.n.stopping:
			return
		}
		runtime.Gosched() // a timer's goroutine skips the queue in which the others wait
		w.step(time.Since(due))
	}
}

// stepIfDue takes the place of run in a simulation.
func (w *speedWatch) stepIfDue() {
	if late := time.Duration(w.n.leaseTime()-w.totals.at) - w.interval; w.judge != nil && late >= 0 {
		w.step(max(late-w.n.c.Tick, 0))
	}
}

func (w *speedWatch) step(late time.Duration) {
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
		w.reconnect(id)
	}
	for _, id := range s.Peers {
		w.report(id)
	}
	w.carryOut(verdict)
}

func (w *speedWatch) sample(late time.Duration) handover.Sample {
	n := w.n
	was := w.totals
	now := speedTotals{at: n.leaseTime(), writes: n.logTimes.writes.Load(), writeNanos: n.logTimes.nanos.Load()}
	if n.driver == nil {
		now.cpu = cpuNanos()
	}
	now.clientBytes = n.net.Stats().ClientBytesSent
	for _, g := range n.groups {
		now.backlogNanos += g.loop.Count.Waits.Disk.Load() + g.loop.Count.Waits.Memory.Load()
	}
	w.totals = now
	seconds := max(time.Duration(now.at-was.at), 1).Seconds()
	s := handover.Sample{Now: now.at, Late: late, CPU: time.Duration(float64(now.cpu-was.cpu) / seconds),
		Leads: slices.ContainsFunc(n.groups, (*Group).ledHere), Moved: w.moved.Swap(false),
		Backlogged: now.backlogNanos > was.backlogNanos}
	if now.writes > was.writes {
		s.Wrote = true
		s.Write = time.Duration((now.writeNanos - was.writeNanos) / (now.writes - was.writes))
	} else if began := n.writing.Load(); began != 0 && nanotime()-began > int64(w.interval/2) {
		s.Wrote = true
		s.Write = time.Duration(nanotime() - began)
	}
	s.Peers, s.Quorum = w.voters()
	var bytes int64
	for _, id := range s.Peers {
		delivered := n.links.Delivered(id)
		bytes = max(bytes, delivered-w.delivered[id])
		w.delivered[id] = delivered
	}
	bytes += int64(now.clientBytes - was.clientBytes)
	w.rate = (w.rate + float64(bytes)/seconds) / 2
	s.Rate = w.rate
	return s
}

// voters returns the other voters that can lead, and the size of a quorum. The first group stands for all of them.
func (w *speedWatch) voters() (peers []wire.NodeID, quorum int) {
	c := &w.n.c
	members := w.n.groups[0].loop.Members().Newest()
	if !members.Has(c.Node) {
		return nil, 1
	}
	w.peers = w.peers[:0]
	for _, m := range members.Members {
		if m.Node != c.Node && !slices.Contains(c.Auxiliary, m.Node) {
			w.peers = append(w.peers, m.Node)
		}
	}
	return w.peers, c.Quorums.Of(len(members.Members)).Accept
}

// reconnect drops the data that is on its way to a peer. The protocol sends again what it still needs.
func (w *speedWatch) reconnect(peer wire.NodeID) {
	if n := w.n; n.tcp != nil {
		n.log.Warn("the link to a peer has become too slow for the data that it holds: connecting again", "peer", uint32(peer))
		n.links.Restart(peer)
		n.tcp.Part(peer)
	}
}

// report sends a report to a peer whose build reads it. A peer without a connection may return with an older build.
func (w *speedWatch) report(to wire.NodeID) {
	n := w.n
	if n.tcp != nil && n.tcp.PeerAddr(to) == "" || !n.admission.ReadsSpeed(to) {
		return
	}
	w.mu.Lock()
	r := w.judge.Report(to, n.leaseTime())
	w.mu.Unlock()
	w.data = r.Append(w.data[:0])
	m := wire.Message{Kind: wire.KindSpeed, Group: 1, From: n.c.Node, Data: w.data}
	n.net.Send(to, m.Encode(n.c.Cluster))
}

// isReport reports whether f is a Speed or a Capacity frame.
func isReport(f *wire.Buffer) bool {
	return f.Len() >= wire.HeaderSize && (flow.KindOf(f) == wire.KindSpeed || flow.KindOf(f) == wire.KindCapacity)
}

// receive handles a Speed frame. It keeps no reference to f.
func (w *speedWatch) receive(f *wire.Buffer) error {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		return err
	}
	r, err := handover.Decode(m.Data)
	if err == nil && w.judge != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.judge.Receive(m.From, r, w.n.leaseTime())
	}
	return err
}

// handoversMax is the most groups that are handed over in one step, so that their elections can finish.
const handoversMax = 512

// carryOut spreads the node's groups over the successors. A group that refuses one is offered another in the next step.
func (w *speedWatch) carryOut(v handover.Verdict) {
	if len(v.Successors) == 0 {
		w.attempts = 0
		return
	}
	if prefer := w.n.c.Prefer; w.attempts == 0 && slices.Contains(v.Successors, prefer) {
		v.Successors = []wire.NodeID{prefer}
	}
	asked := 0
	for _, g := range w.n.groups {
		if asked < handoversMax && g.ledHere() {
			g.loop.HandOver(v.Successors[(w.attempts+asked)%len(v.Successors)], v.Reason)
			asked++
		}
	}
	w.attempts++
}

// isDegraded reports whether a peer has asked not to be given leadership.
func (w *speedWatch) isDegraded(peer wire.NodeID) bool {
	ids := w.degraded.Load()
	return ids != nil && slices.Contains(*ids, peer)
}

// handedOver is called by each group that has handed over. It logs one line for the groups that move together.
func (w *speedWatch) handedOver(to wire.NodeID, reason string) {
	w.moved.Store(true)
	now := w.n.leaseTime()
	if was := w.last.Swap(&lastHandover{reason, now}); was == nil || now-was.at > int64(time.Second) {
		w.n.log.Warn("this node is degraded and hands over its leadership", "peer", uint32(to), "reason", reason)
	}
}

// describe adds the latest handover to a status.
func (w *speedWatch) describe(s *NodeStatus) {
	if last := w.last.Load(); last != nil {
		s.HandoverReason = last.reason
		s.HandoverAgeNanos = w.n.leaseTime() - last.at
	}
}
