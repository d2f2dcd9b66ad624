package load

import (
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// NewDiscard returns a target that acknowledges everything immediately and stores nothing. Use it to measure the
// generator's own limit on a machine.
func NewDiscard() Target { return &discard{session: wire.SessionID(discards.Add(1)) << 16} }

// discards counts the discard targets, to give each one a different session.
var discards aligned.Uint64

type discard struct {
	session wire.SessionID
	seq     wire.Seq
	slot    wire.Slot
	spare   []*discardBlock
	reply   Reply
}

type discardBlock struct {
	bytes []byte
	count int
}

func (b *discardBlock) Add(cmd []byte) bool {
	if b.count == wire.BlockCommandsMax || len(b.bytes)+len(cmd)+4 > wire.BlockBytesMax && b.count > 0 {
		return false
	}
	b.bytes = wire.AppendCommand(b.bytes, cmd)
	b.count++
	return true
}

func (d *discard) NewBlock() Block {
	if n := len(d.spare); n > 0 {
		b := d.spare[n-1]
		d.spare = d.spare[:n-1]
		return b
	}
	return &discardBlock{}
}

func (d *discard) Submit(blk Block, done Completion) error {
	b := blk.(*discardBlock)
	d.complete(b.count, done)
	d.put(b)
	return nil
}

func (d *discard) put(b *discardBlock) {
	b.bytes, b.count = b.bytes[:0], 0
	d.spare = append(d.spare, b)
}

func (d *discard) Call(_ []byte, done Completion) error {
	d.complete(1, done)
	return nil
}

func (d *discard) Query(_ []byte, _ ReadMode, done Completion) error {
	d.reply = Reply{}
	done.Complete(&d.reply)
	return nil
}

func (d *discard) NewQueries(ReadMode) Queries { return d.NewBlock() }

func (d *discard) Ask(q Queries, done Completion) error {
	d.put(q.(*discardBlock))
	return d.Query(nil, 0, done)
}

func (d *discard) Close() error { return nil }

func (d *discard) complete(count int, done Completion) {
	d.slot++
	d.reply = Reply{Slot: d.slot, Session: d.session, First: d.seq + 1}
	d.seq += wire.Seq(count)
	done.Complete(&d.reply)
}
