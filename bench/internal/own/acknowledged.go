package own

import (
	"cmp"
	"fmt"
	"sort"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/linearizability"
	"github.com/paxbench/paxbench/wire"
)

// acknowledged lists the submissions that were acknowledged to clients, with their log positions. A nil *acknowledged
// is an empty list.
type acknowledged struct {
	blocks []linearizability.Block // sorted by log position
	values load.Values
	sm     load.SM
	groups int
	opaque bool // the commands are a workload's, so only their positions are known
}

// acknowledged returns the acknowledged submissions in the run's history, or nil if there is no readable history.
func (r *Subject) acknowledged() *acknowledged {
	if len(r.recordings) != 1 || r.recordings[0].read == nil {
		return nil
	}
	return &acknowledged{blocks: r.recordings[0].read.History.Blocks(), values: r.loaded.Ledger.Values,
		sm: r.config.Load.SM, groups: max(r.config.Load.Groups, 1), opaque: r.program != nil}
}

// placeOf returns the group and slot of a submission.
func placeOf(b *linearizability.Block) logPlace { return logPlace{max(b.Group, 1), wire.Slot(b.Slot)} }

// in returns the acknowledged submissions in a slot.
func (p *acknowledged) in(at logPlace) []linearizability.Block {
	if p == nil {
		return nil
	}
	from := sort.Search(len(p.blocks), func(i int) bool {
		b := placeOf(&p.blocks[i])
		return cmp.Or(cmp.Compare(b.group, at.group), cmp.Compare(b.slot, at.slot)) >= 0
	})
	end := from
	for end < len(p.blocks) && placeOf(&p.blocks[end]) == at {
		end++
	}
	return p.blocks[from:end]
}

// missing describes the first acknowledged submission that the slot's value lacks. It returns "" if all are present.
func (p *acknowledged) missing(at logPlace, value []byte) string {
	blocks := p.in(at)
	if len(blocks) == 0 {
		return ""
	}
	batch, err := wire.ParseBatch(value)
	if err != nil {
		return err.Error()
	}
	buf := wire.Get(batch.RawLen())
	defer buf.Release()
	plain, err := batch.Plain(buf)
	if err != nil {
		return err.Error()
	}
	it, index := plain.Blocks(), uint32(0)
	in, ok := it.Next()
	for i := range blocks {
		b := &blocks[i]
		for ; ok && index < b.Index; index++ {
			in, ok = it.Next()
		}
		if !ok {
			return fmt.Sprintf("%s: the slot has only %d blocks", blockName(b), plain.BlockCount())
		}
		if why := p.compare(b, in); why != "" {
			return blockName(b) + ": " + why
		}
	}
	return ""
}

// compare checks a submission against the block at its log position and describes any mismatch. The submission is
// either the whole block or, if the client library batched single commands, a part of it.
func (p *acknowledged) compare(b *linearizability.Block, in wire.Block) string {
	first, count := uint64(in.First()), uint64(in.Count())
	if uint64(in.Session()) != b.Session || b.First < first || b.First+uint64(b.Count) > first+count {
		return fmt.Sprintf("that position holds the block of session %#x with commands %d to %d", uint64(in.Session()),
			first, first+count-1)
	}
	stamp := load.Stamp(b.Stamp)
	it := in.Commands()
	for n := first; n < b.First+uint64(b.Count); n++ {
		cmd, ok := it.Next()
		if n < b.First {
			continue
		}
		if !ok {
			return fmt.Sprintf("command %d is missing", n)
		}
		value, write := cmd, !p.opaque
		if p.sm == load.KV {
			c, good := kv.DecodeCommand(cmd)
			if !good {
				return fmt.Sprintf("command %d is malformed", n)
			}
			value, write = c.Value, c.Op != kv.OpGet
		}
		if write {
			if !p.values.Is(stamp, value) {
				return fmt.Sprintf("command %d does not have the value that was sent (client %d, write %d)", n,
					stamp.ClientIn(p.groups), stamp.Number())
			}
			stamp++
		}
	}
	return ""
}

func blockName(b *linearizability.Block) string {
	place := ""
	if b.Group != 0 {
		place = fmt.Sprintf(" of group %d", b.Group)
	}
	return fmt.Sprintf("commands %d to %d of session %#x, acknowledged in slot %d.%d%s", b.First,
		b.First+uint64(b.Count)-1, b.Session, b.Slot, b.Index, place)
}

// audit counts each acknowledged submission as found, trimmed or lost.
func (p *acknowledged) audit(audit *logAudit, logs []logRead) {
	if p == nil {
		return
	}
	for at := 0; at < len(p.blocks); {
		place := placeOf(&p.blocks[at])
		n := len(p.in(place))
		held, covered, wrong := false, false, ""
		for _, l := range logs {
			v, ok := l.votes[place]
			held, covered = held || ok, covered || place.slot <= l.trimmed[place.group]
			if ok && v.wrong != "" {
				wrong = v.wrong
			}
		}
		switch {
		case wrong != "":
			audit.Lost += n
			audit.find("the log lacks %s", wrong)
		case held:
			audit.Blocks += n
		case covered:
			audit.Trimmed += n
		default:
			audit.Lost += n
			audit.find("slot %d is in no log and no snapshot covers it; it should hold %s", place.slot,
				blockName(&p.blocks[at]))
		}
		at += n
	}
}
