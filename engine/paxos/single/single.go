// Package single is plumbing for the engine: it implements single-decree Paxos. This is the synod protocol of Lamport's
// The Part-Time Parliament (section 2), with the roles of Paxos Made Simple (section 2). A Proposer proposes, an
// Acceptor promises and votes, and a Learner counts votes. A process may play any role, or all three. Together
// they choose one value, which never changes.
//
// The package is built from the engine's own parts, so it shows what every mode of the engine does in each slot.
// Messages and records come from package wire. paxos.Seat holds the acceptor state, paxos.Tally and paxos.Quorums count
// promises and votes, paxos.HigherVote picks the value, and paxos.State recovers from disk.
//
//	Proposer                 Acceptor                       Learner
//	records ballot b
//	Prepare(b)           ->  promises b, records it
//	waits for a quorum   <-  Promise(b, last vote)
//	Accept(b, value)     ->  votes, records the vote
//	(also to learners)       Accepted(b)                ->  chosen with a quorum at b
//
// The types are not safe for concurrent use, and use no clock or file. Their methods return an Out, which lists the
// records to write and then the messages to send.
package single

import (
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Slot is the slot number used in all messages and records.
const Slot = wire.Slot(1)

// Config lists the participants. It must be the same on every node, except for Self.
type Config struct {
	Cluster   wire.ClusterID
	Group     wire.GroupID // identifies the decree, starting at 1
	Self      wire.NodeID
	Acceptors []wire.NodeID // 1 to wire.NodesMax IDs, in ascending order
	Learners  []wire.NodeID // nodes that receive values and votes; defaults to the acceptors
	Quorums   paxos.Quorums // quorum sizes among the acceptors; the zero value means majorities
}

// Validate returns an error that lists every problem with the configuration, or nil.
func (c *Config) Validate() error {
	var errs []error
	if c.Group == 0 || c.Self == 0 {
		errs = append(errs, fmt.Errorf("single: group %d, node %d: both must be at least 1", c.Group, c.Self))
	}
	if n := len(c.Acceptors); n == 0 || n > wire.NodesMax {
		errs = append(errs, fmt.Errorf("single: %d acceptors: need 1 to %d", n, wire.NodesMax))
	} else if err := c.Quorums.Check(n); err != nil {
		errs = append(errs, err)
	}
	for i, n := range c.Acceptors {
		if n == 0 || i > 0 && n <= c.Acceptors[i-1] {
			errs = append(errs, fmt.Errorf("single: acceptors %v: need ascending order from 1, without repeats",
				c.Acceptors))
			break
		}
	}
	return errors.Join(errs...)
}

func (c *Config) learners() []wire.NodeID {
	if len(c.Learners) == 0 {
		return c.Acceptors
	}
	return c.Learners
}

// acceptor returns the index of node n among the acceptors, or -1.
func (c *Config) acceptor(n wire.NodeID) int { return slices.Index(c.Acceptors, n) }

func (c *Config) check() {
	if err := c.Validate(); err != nil {
		panic("BUG: " + err.Error())
	}
}

// Send is a frame addressed to a node, which may be the sender itself. It holds one reference to the frame.
type Send struct {
	To    wire.NodeID
	Frame *wire.Buffer
}

// Out is the work that a role asks its caller to do. The caller may send the messages only after the records of this
// and every earlier Out are durable. The caller owns one reference to each frame.
type Out struct {
	Records  []wire.Record
	Messages []Send
}

// add appends p to o.
func (o *Out) add(p Out) {
	o.Records = append(o.Records, p.Records...)
	o.Messages = append(o.Messages, p.Messages...)
}

// send encodes m once and adds a copy for each recipient.
func (o *Out) send(c *Config, m wire.Message, to ...wire.NodeID) {
	m.Group, m.From, m.Slot = c.Group, c.Self, Slot
	f := m.Encode(c.Cluster)
	o.frame(f, to)
	f.Release()
}

func (o *Out) frame(f *wire.Buffer, to []wire.NodeID) {
	for _, n := range to {
		o.Messages = append(o.Messages, Send{n, f.Retain()})
	}
}

// Value wraps text in a batch that holds one block with one command.
func Value(text []byte) wire.Batch {
	cmd := wire.AppendCommand(nil, text)
	p := make([]byte, wire.BatchHeaderSize)
	size := wire.BlockHeaderSize + len(cmd)
	wire.PutBatchHeader(p, wire.BatchBlocks, wire.CompressNone, 1, 1, size, size)
	p = wire.AppendBlockHeader(p, 0, 0, 0, 1, len(cmd))
	b, err := wire.ParseBatch(append(p, cmd...))
	if err != nil {
		panic("BUG: single: " + err.Error())
	}
	return b
}

// Text is the inverse of Value. It returns the first command in b, or nil if b has none.
func Text(b wire.Batch) []byte {
	blocks := b.Blocks()
	if blk, ok := blocks.Next(); ok {
		commands := blk.Commands()
		text, _ := commands.Next()
		return text
	}
	return nil
}
