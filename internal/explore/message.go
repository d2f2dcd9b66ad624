package explore

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// msgID identifies a message. Identical frames with the same sender and receiver have the same ID.
type msgID uint16

// message is a frame together with its sender and receiver.
type message struct {
	from, to int // node indexes
	frame    []byte
	m        wire.Message // decoded message, which points into frame
	held     *wire.Buffer // backs frame until the search ends
}

// record is a log record. Identical records have the same recID.
type record struct {
	wire.Record
	value valueID
	held  *wire.Buffer
}

// checks reports whether the given property is being checked.
func (v *interner) checks(property string) bool {
	return v.only == nil || property == "BUG" || slices.Contains(v.only, property)
}

type recID uint16

// valueID identifies a batch. Zero means no value.
type valueID uint8

// interner assigns small IDs to messages, records and values, so that sets and sequences of them are compact. IDs are
// assigned in order of first appearance, which is the same in every run.
type interner struct {
	blank    bool // whether Reductions.Unread is enabled
	syncAll  bool // whether Reductions.Sync is enabled
	scope    *Scope
	prelude  []move
	only     []string
	reads    bool
	messages []message
	byFrame  map[string]msgID
	records  []record
	byRecord map[string]recID
	values   []string // encoded batches, indexed by valueID-1
}

func newInterner(c *Scope, r Reductions, only []string) *interner {
	return &interner{scope: c, syncAll: r.Sync, only: only, blank: r.Unread, reads: c.Reads > 0,
		byFrame: map[string]msgID{}, byRecord: map[string]recID{}}
}

// message returns the ID of frame f, sent between the nodes with indexes from and to. It returns false if the message
// cannot affect its receiver, as a leader's own vote cannot.
//
// With Reductions.Unread, message clears the fields that the receiver ignores, so that equivalent messages do not
// multiply the states. These are the slot in a Reject, which only serves traces, and the chosen prefix, which is read
// only from Accept, Heartbeat, Promise, Learn, Probe and ProbeAck. It also drops two kinds of message:
//
//   - A HeartbeatAck, in scopes without reads. Apart from confirming reads, it only extends a leadership, and the
//     search can end a leadership at any time anyway.
//   - A Reject to a node that has no election left. A Reject makes a candidate or leader step down and remember the
//     higher ballot for its next election. Without another election, stepping down enables nothing new: the node
//     handles messages in the same way, and it looks like a leader whose replies are all lost.
func (v *interner) message(from, to int, f *wire.Buffer) (id msgID, ok bool) {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		panic(fmt.Sprintf("BUG: explore: node %d sends a malformed frame: %v", from+1, err))
	}
	if !v.scope.Fast && m.Kind == wire.KindAccepted && m.Ballot.Node() == m.From {
		return 0, false // a leader's own vote only reveals a rollback, which no scope has
	}
	if v.blank {
		if v.scope.Fast {
			blankFast(&m)
		}
		switch m.Kind {
		case wire.KindHeartbeatAck:
			if !v.reads {
				return 0, false
			}
			m.Chosen = 0
		case wire.KindPrepare, wire.KindAccepted, wire.KindFetch:
			m.Chosen = 0
		case wire.KindReject:
			if of(v.scope.Campaigns, to) < 2 {
				return 0, false
			}
			m.Chosen, m.Slot = 0, 0
		}
		f = m.Encode(clusterID)
		defer f.Release()
	}
	key := fmt.Sprintf("%d%d", from, to) + string(f.Bytes())
	if id, ok := v.byFrame[key]; ok {
		return id, true
	}
	held := wire.GetCopy(f.Bytes())
	msg := message{from: from, to: to, frame: held.Bytes(), m: decode(held), held: held}
	id = msgID(len(v.messages))
	if int(id) != len(v.messages) {
		panic("BUG: explore: too many different messages")
	}
	v.messages = append(v.messages, msg)
	v.byFrame[key] = id
	return id, true
}

// record returns the ID of record r.
func (v *interner) record(r *wire.Record) recID {
	key := string(r.Frame.Bytes())
	if id, ok := v.byRecord[key]; ok {
		return id
	}
	rec := record{Record: *r, held: wire.GetCopy(r.Frame.Bytes())}
	rec.Frame = rec.held
	if r.Kind == wire.KindAccept || r.Kind == wire.KindLearn {
		rec.value = v.value(wire.TrustedValue(rec.held))
	}
	id := recID(len(v.records))
	v.records = append(v.records, rec)
	v.byRecord[key] = id
	return id
}

// value returns the ID of a batch.
func (v *interner) value(b wire.Batch) valueID {
	enc := string(b.Bytes())
	i := slices.Index(v.values, enc)
	if i < 0 {
		i = len(v.values)
		v.values = append(v.values, enc)
	}
	return valueID(i + 1)
}

// name returns the printable name of a value.
func (v *interner) name(id valueID) string {
	if id == 0 {
		return "nothing"
	}
	return payload(parseBatch([]byte(v.values[id-1])))
}

func (v *interner) close() {
	for i := range v.messages {
		v.messages[i].held.Release()
	}
	for i := range v.records {
		v.records[i].held.Release()
	}
}

// proposal returns an unsealed Accept frame that holds text as its only command.
func proposal(text string) *wire.Buffer {
	cmd := wire.AppendCommand(nil, []byte(text))
	blk := append(wire.AppendBlockHeader(nil, 0, 0, 0, 1, len(cmd)), cmd...)
	f := wire.NewAccept(wire.BatchHeaderSize + len(blk))
	wire.PutBatchHeader(f.Extend(wire.BatchHeaderSize), wire.BatchBlocks, wire.CompressNone, 1, 1, len(blk), len(blk))
	f.Append(blk)
	return f
}

// payload returns the text of a batch that was built by proposal.
func payload(b wire.Batch) string {
	if b.IsNoop() {
		return "no-op"
	}
	it := b.Blocks()
	blk, _ := it.Next()
	cmds := blk.Commands()
	cmd, _ := cmds.Next()
	return string(cmd)
}

const clusterID = wire.ClusterID(7)

// config returns the configuration of node i after the given number of restarts. No timeout fires by itself. Each
// timeout is an input of the search (campaign, heartbeat, fetch) that delivers the ticks it needs, and the network's
// duplicates stand in for retransmission.
func config(c *Scope, i, restarts int) paxos.Config {
	cfg := paxos.Config{
		Cluster: clusterID, Group: 1, Self: wire.NodeID(i + 1), Window: 8,
		HeartbeatTicks: 1, ElectionTicks: electionTicks, RetransmitTicks: lateTicks, StallTicks: lateTicks, Seed: 1,
		Fresh: true, // Disks never lose durable data here, so skip the startup check in engine/paxos/startup.go.
	}
	if c.Fast {
		// Tags derive from the seed and must not repeat after a restart. For HoleTicks, see recoverLate.
		cfg.Mode, cfg.HoleTicks, cfg.Seed = paxos.ModeFast, holeTicks, 1+uint64(restarts)
	}
	for id := range c.Nodes {
		cfg.Nodes = append(cfg.Nodes, wire.NodeID(id+1))
	}
	return cfg
}

// electionTicks is small because a campaign may take three times as many ticks. It still exceeds the ticks that
// heartbeats and fetches can consume between two messages from the leader, which the number of slots bounds.
//
// lateTicks exceeds the ticks that a node gets between restarts within a scope (node.tick enforces this), yet elapses
// quickly during a liveness check.
//
// holeTicks is as small as possible, so that a coordinator does not time out and resign while it waits to recover a
// slot.
const (
	electionTicks = 8
	lateTicks     = 80
	holeTicks     = 1
)

// must panics if err is not nil. The search handles only what the core has encoded, so an error is a bug.
func must(err error) {
	if err != nil {
		panic("BUG: explore: " + err.Error())
	}
}

func decode(f *wire.Buffer) (m wire.Message) {
	must(wire.DecodeMessage(f, &m))
	return m
}

func parseBatch(p []byte) wire.Batch {
	b, err := wire.ParseBatch(p)
	must(err)
	return b
}

// step delivers the message in f to r, and releases f.
func step(r *paxos.Replica, f *wire.Buffer) {
	defer f.Release()
	m := decode(f)
	r.Step(&m)
}
