package env

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/bits"
	"net"
	"slices"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/wire"
)

// This file implements the pipe, a replication baseline without a consensus protocol. One node sends Accept frames to
// all others over the engine's transport. Each node appends them to its log, with one fdatasync per group commit, and
// replies with Accepted frames. A frame is complete when a majority has it. There are no ballots, batcher, clients or
// state machine, so the result shows what the transport and the log alone cost on this machine. It is a baseline, not
// an upper bound: the engine can exceed it.

// PipeLoad describes the load for the pipe. Each frame holds Commands commands of CommandBytes bytes, and Window frames
// are in flight at a time.
type PipeLoad struct {
	Commands     int
	CommandBytes int // at least 2
	Window       int // at most pipeWindowMax
	Length       time.Duration
}

// ProbeLoad is the load that `paxbench probe` sends through the pipe.
var ProbeLoad = PipeLoad{Commands: 512, CommandBytes: 16, Window: 32, Length: time.Second}

const (
	pipeGroup        = wire.GroupID(1)
	pipeSegmentBytes = 8 << 20
	// pipeTrimEvery is the number of slots between log trims, which bound the pipe's disk usage. A trim keeps the last
	// 2*pipeWindowMax slots.
	pipeTrimEvery = 256
	pipeWindowMax = 128
	// pipeResend is the interval at which the first frame is resent until every node has acknowledged it.
	pipeResend = 20 * time.Millisecond
	// pipeAnswerLimit is the timeout for the next acknowledgement. It is generous because a saturated disk can stall
	// for seconds.
	pipeAnswerLimit = 10 * time.Second
	// pipeConnectLimit is how long to wait for every node to acknowledge the first frame.
	pipeConnectLimit = 20 * time.Second
)

// PipeConfig configures one node of the pipe.
type PipeConfig struct {
	Node    wire.NodeID // node 1 is the leader
	Cluster wire.ClusterID
	Listen  string
	// Listener, if set, is used instead of Listen. The node takes ownership of it.
	Listener net.Listener           `json:"-"`
	Peers    map[wire.NodeID]string // all nodes; a follower needs only node 1 and itself
	Dir      string                 // the log directory, which must be empty
}

// PipeNode is a node of the pipe. A follower only needs to be opened; the leader is driven by Run.
type PipeNode struct {
	config PipeConfig
	net    *transport.TCP
	log    *wal.Log
	box    *batching.Mailbox[pipeEvent]
	done   chan struct{}
	err    error // the log's error; valid after done is closed

	// The remaining fields are used only on the leader, by the goroutine that calls Run.
	acks *batching.Mailbox[pipeAck]
	next wire.Slot // one past the last slot sent
}

type pipeEvent struct {
	frame *wire.Buffer
	from  wire.NodeID
	slot  wire.Slot
}

// pipeAck reports that node has made slots first through last durable.
type pipeAck struct {
	node        wire.NodeID
	first, last wire.Slot
}

// OpenPipe starts a node of the pipe.
func OpenPipe(c PipeConfig) (*PipeNode, error) {
	log, err := wal.Open(wal.Config{
		Dir: c.Dir, Cluster: c.Cluster, Node: c.Node, Members: slices.Sorted(maps.Keys(c.Peers)), Bootstrap: true,
		SegmentBytes: pipeSegmentBytes,
	})
	if err != nil {
		return nil, fmt.Errorf("env: pipe: %w", err)
	}
	if err := log.Replay(nil); err != nil {
		return nil, errors.Join(fmt.Errorf("env: pipe: %w", err), log.Close())
	}
	net, err := transport.Listen(transport.Config{
		Self: c.Node, Cluster: c.Cluster, Addr: c.Listen, Listener: c.Listener, Peers: c.Peers,
		Logger: slog.New(slog.DiscardHandler), // refused connections are normal while the others start
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("env: pipe: %w", err), log.Close())
	}
	n := &PipeNode{
		config: c, net: net, log: log, done: make(chan struct{}),
		box:  batching.NewMailbox[pipeEvent](1<<16, 256<<20),
		acks: batching.NewMailbox[pipeAck](1<<16, 64<<20),
	}
	go n.sync()
	if err := net.Serve(n.receive); err != nil {
		return nil, errors.Join(fmt.Errorf("env: pipe: %w", err), n.Close())
	}
	return n, nil
}

// Addr returns the address that the node listens on.
func (n *PipeNode) Addr() string { return n.net.Addr().String() }

// Close stops the node. It does not remove the directory.
func (n *PipeNode) Close() error {
	err := n.net.Close()
	for _, e := range n.box.Close() {
		e.frame.Release()
	}
	<-n.done
	n.acks.Close()
	return errors.Join(err, n.err, n.log.Close())
}

// receive handles an incoming frame. It runs on the transport's goroutines.
func (n *PipeNode) receive(from wire.NodeID, f *wire.Buffer) {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		f.Release()
		return
	}
	switch m.Kind {
	case wire.KindAccept:
		if n.box.Put(pipeEvent{f, from, m.Slot}, f.Len()) {
			return
		}
	case wire.KindAccepted:
		n.acks.PutUrgent(pipeAck{from, m.Slot, m.Slot + wire.Slot(m.Count) - 1})
	}
	f.Release()
}

// sync is the goroutine that owns the log. It writes all queued frames with one fdatasync, then sends one
// acknowledgement for each run of consecutive slots.
func (n *PipeNode) sync() {
	defer close(n.done)
	var events []pipeEvent
	var records []wire.Record
	trimmed := wire.Slot(0)
	for range n.box.Wait() {
		events = n.box.Swap(events)
		records = records[:0]
		for _, e := range events {
			var r wire.Record
			if err := wire.DecodeRecord(e.frame, &r); err != nil {
				panic("BUG: env: pipe: " + err.Error())
			}
			records = append(records, r)
		}
		if n.err == nil && len(records) > 0 {
			n.err = n.write(records)
		}
		if n.err == nil {
			n.acknowledge(events)
			if last := len(events) - 1; last >= 0 && events[last].slot > trimmed+pipeTrimEvery {
				trimmed = events[last].slot
				n.err = n.log.Trim(pipeGroup, max(trimmed, 2*pipeWindowMax)-2*pipeWindowMax)
			}
		}
		for _, e := range events {
			e.frame.Release()
		}
		if n.box.Closed() {
			return
		}
	}
}

func (n *PipeNode) write(records []wire.Record) error {
	if _, err := n.log.Append(records); err != nil {
		return err
	}
	_, err := n.log.Sync()
	return err
}

func (n *PipeNode) acknowledge(events []pipeEvent) {
	for i := 0; i < len(events); {
		j := i + 1
		for j < len(events) && events[j].slot == events[j-1].slot+1 && j-i < wire.WindowMax {
			j++ // a slow node can queue any number of frames, so the run is capped at WindowMax
		}
		ack := pipeAck{n.config.Node, events[i].slot, events[j-1].slot}
		if events[i].from == n.config.Node {
			n.acks.PutUrgent(ack)
		} else {
			m := wire.Message{Kind: wire.KindAccepted, Group: pipeGroup, From: n.config.Node, Ballot: pipeBallot,
				Slot: ack.first, Count: uint32(j - i)}
			n.net.Send(events[i].from, m.Encode(n.config.Cluster))
		}
		i = j
	}
}

// pipeBallot is the ballot in every frame. It makes node 1 the leader.
var pipeBallot = wire.NewBallot(1, 1)

// PipeResult is the result of a pipe measurement.
type PipeResult struct {
	OpsPerSecond float64 `json:"ops_per_s"`
	Frames       int     `json:"frames"`
	FrameBytes   int     `json:"frame_bytes"`
	Commands     int     `json:"commands_per_frame"`
	Window       int     `json:"frames_in_flight"`
	Latency      Times   `json:"latency_ns"` // time from sending a frame until it is durable on a majority
}

// pipeRun is the leader's side of a measurement.
type pipeRun struct {
	n        *PipeNode
	batch    []byte
	majority int
	slots    map[wire.Slot]pipeSlot
	next     wire.Slot
	lowest   wire.Slot // the lowest slot in flight
	sample   []int64
	frame    int
}

type pipeSlot struct {
	sent  time.Time
	nodes uint64 // bit set of the nodes that have acknowledged the slot
}

// Run measures the pipe under the given load, starting once every node has responded. It must be called on node 1, and
// may be called more than once.
func (n *PipeNode) Run(ctx context.Context, load PipeLoad) (PipeResult, error) {
	if load.Commands < 1 || load.CommandBytes < 2 || load.Window < 1 || load.Window > pipeWindowMax {
		return PipeResult{}, fmt.Errorf("env: pipe: invalid load %+v", load)
	}
	first := n.next + 1
	r := &pipeRun{n: n, batch: pipeBatch(load), majority: len(n.config.Peers)/2 + 1,
		slots: map[wire.Slot]pipeSlot{}, next: first, lowest: first}
	if err := r.connect(ctx); err != nil {
		return PipeResult{}, err
	}
	defer func() { n.next = r.next }()
	begin := time.Now()
	r.sample = r.sample[:0]
	var acks []pipeAck
	for len(r.sample) == 0 || time.Since(begin) < load.Length { // wait for at least one frame, even on a slow disk
		for r.next < r.lowest+wire.Slot(load.Window) {
			r.send(r.next)
			r.next++
		}
		select {
		case <-n.acks.Wait():
		case <-n.done:
			return PipeResult{}, fmt.Errorf("env: pipe: the log failed: %w", n.err)
		case <-time.After(pipeAnswerLimit):
			return PipeResult{}, fmt.Errorf("env: pipe: slot %d got no answer within %s", r.lowest, pipeAnswerLimit)
		case <-ctx.Done():
			return PipeResult{}, context.Cause(ctx)
		}
		acks = n.acks.Swap(acks)
		r.countAcks(acks)
	}
	took := time.Since(begin)
	return PipeResult{
		OpsPerSecond: float64(len(r.sample)*load.Commands) / took.Seconds(), Frames: len(r.sample), FrameBytes: r.frame,
		Commands: load.Commands, Window: load.Window, Latency: machine.TimesOf(r.sample),
	}, nil
}

// connect resends the first slot until every node has acknowledged it.
func (r *pipeRun) connect(ctx context.Context) error {
	heard := map[wire.NodeID]bool{}
	deadline := time.Now().Add(pipeConnectLimit)
	resend := time.Tick(pipeResend)
	first := r.next
	r.send(first)
	for len(heard) < len(r.n.config.Peers) {
		select {
		case <-r.n.acks.Wait():
			for _, a := range r.n.acks.Swap(nil) {
				if a.last >= first { // ignore acknowledgements left over from an earlier Run
					heard[a.node] = true
				}
			}
		case <-resend:
			if time.Now().After(deadline) {
				return fmt.Errorf("env: pipe: only %d of %d nodes answer", len(heard), len(r.n.config.Peers))
			}
			r.send(first)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	clear(r.slots)
	r.next, r.lowest = first+1, first+1
	return nil
}

func (r *pipeRun) send(s wire.Slot) {
	f := wire.NewAccept(len(r.batch))
	f.Append(r.batch)
	wire.SealAccept(f, r.n.config.Cluster, pipeGroup, r.n.config.Node, pipeBallot, s, r.lowest-1)
	r.frame = f.Len()
	r.slots[s] = pipeSlot{sent: time.Now()}
	for id := range r.n.config.Peers {
		if id != r.n.config.Node {
			r.n.net.Send(id, f.Retain())
		}
	}
	if !r.n.box.Put(pipeEvent{f, r.n.config.Node, s}, f.Len()) {
		f.Release()
	}
}

func (r *pipeRun) countAcks(acks []pipeAck) {
	now := time.Now()
	for _, a := range acks {
		for s := a.first; s <= a.last; s++ {
			p, ok := r.slots[s]
			if !ok {
				continue // the slot already has a majority, or connect sent it more than once
			}
			p.nodes |= 1 << a.node
			r.slots[s] = p
			if bits.OnesCount64(p.nodes) >= r.majority {
				r.sample = append(r.sample, int64(now.Sub(p.sent)))
				delete(r.slots, s)
			}
		}
	}
	for ; r.lowest < r.next; r.lowest++ {
		if _, open := r.slots[r.lowest]; open {
			break
		}
	}
}

// pipeBatch returns a batch that holds one block of the load's commands.
func pipeBatch(load PipeLoad) []byte {
	var commands []byte
	command := make([]byte, load.CommandBytes)
	for i := range load.Commands {
		command[0], command[1] = byte(i), byte(i>>8)
		commands = wire.AppendCommand(commands, command)
	}
	block := append(wire.AppendBlockHeader(nil, 0, 0, 0, load.Commands, len(commands)), commands...)
	batch := make([]byte, wire.BatchHeaderSize, wire.BatchHeaderSize+len(block))
	wire.PutBatchHeader(batch, wire.BatchBlocks, wire.CompressNone, 1, load.Commands, len(block), len(block))
	return append(batch, block...)
}
