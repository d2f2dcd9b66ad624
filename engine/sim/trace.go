package sim

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// entry is one event of the trace. It is formatted lazily, because most entries are never printed.
type entry struct {
	event   int
	at      int64
	node    wire.NodeID
	group   wire.GroupID // 0 for an event of the node as a whole
	what    string
	a, b, c uint64

	core  bool         // the event came from the Paxos core; fields a and b are then its slot and ballot
	frame *wire.Buffer // the frame that arrived, or nil; holds a reference
	op    *operation   // the client operation involved, or nil
}

// note adds an event to the trace and to the trace's hash. The string is the event's label, which determines the
// meaning of the three numbers; see entry.detail.
func (w *world) note(node wire.NodeID, g wire.GroupID, what string, a, b, c uint64) {
	w.add(entry{node: node, group: g, what: what, a: a, b: b, c: c})
}

// add is like note, but takes a complete entry, which may carry a frame or an operation.
func (w *world) add(e entry) {
	w.events++
	e.event, e.at = w.events, w.now
	last := &w.ring[w.events%len(w.ring)]
	last.frame.Release()
	*last = e
	h := w.hash
	for _, v := range [...]uint64{uint64(w.now), uint64(e.node)<<32 | uint64(e.group)<<8 | uint64(len(e.what)), e.a,
		e.b, e.c} {
		h = (h ^ v) * 1099511628211
		h ^= h >> 29
	}
	w.hash = h
	if w.o.Trace != nil {
		w.o.Trace(last.String())
	}
}

// logger returns a logger that writes to Options.Log, or nil. Its lines are not events, so it does not change the schedule.
func (p *proc) logger() *slog.Logger {
	if p.w.o.Log == nil {
		return nil
	}
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(logWriter(p.w.o.Log), &slog.HandlerOptions{ReplaceAttr: withoutTime}))
}

// logWriter passes each line of a log to Options.Log.
type logWriter func(string)

func (log logWriter) Write(line []byte) (int, error) {
	log(fmt.Sprintf("%19s %s", "log:", bytes.TrimSpace(line)))
	return len(line), nil
}

// logReplicas reports each replica's state. Events alone rarely show why a cluster hangs.
func (w *world) logReplicas() {
	for _, o := range w.oracles {
		w.o.Log(fmt.Sprintf("group %d has had the members %v", o.g, o.configs))
	}
	for _, p := range w.procs {
		w.o.Log(fmt.Sprintf("node %d has the losses %+v; its last refused handshake: %v", p.id, p.lossState, p.refusal))
		saved, _ := vfs.ReadFile(p.disk.mem, p.identityFile()) // it may have none
		w.o.Log(fmt.Sprintf("node %d has the identity %q", p.id, bytes.TrimSpace(saved)))
	}
	for _, p := range w.procs {
		if p.d == nil {
			w.o.Log(fmt.Sprintf("node %d is down", p.id))
			continue
		}
		for _, r := range p.reps {
			w.o.Log(fmt.Sprintf("node %d/%d has the status %+v, and uses %v", p.id, r.o.g, r.d.Status(), r.d.Usage()))
		}
	}
}

func (e *entry) String() string {
	where := fmt.Sprintf("node %d", e.node)
	if e.node == 0 {
		where = "cluster"
	}
	if e.group != 0 {
		where += fmt.Sprintf("/%d", e.group)
	}
	return strings.TrimRight(fmt.Sprintf("%6d %11.6fs %-9s %-18s %s", e.event, float64(e.at)/1e9, where, e.what,
		e.detail()), " ")
}

// detail formats the entry's arguments.
func (e *entry) detail() string {
	if e.frame != nil {
		return fmt.Sprintf("from node %d: %s", e.a, frameText(e.frame))
	}
	switch {
	case e.what == "leading":
		return fmt.Sprintf("at ballot %v, barrier slot %d, %d holes, %d proposed again", wire.Ballot(e.b), e.a, e.c>>32,
			uint32(e.c))
	case e.core:
		return strings.TrimPrefix(unless(e.b, ", ballot %v", wire.Ballot(e.b))+unless(e.a, ", slot %v", e.a), ", ")
	}
	switch e.what {
	case "chosen":
		return fmt.Sprintf("slot %d at ballot %v, value %s", e.a, wire.Ballot(e.b), short(e.c))
	case "turn", "apply", "receive", "snapshot job",
		"query", "inline turn", "transfer", "batch delay":
		return fmt.Sprintf("applied %d", e.a)
	case "request":
		return fmt.Sprintf("client %d, attempt %d: %v", e.a, e.c, e.op)
	case "reply", "answer":
		return fmt.Sprintf("client %d, %v, slot %d: %v", e.a, wire.Status(e.c>>56), e.c&wire.SlotMax, e.op)
	case "start":
		return fmt.Sprintf("run %d", e.a) + unless(e.b, ", crashes in file operation %v", e.b)
	case "remedy":
		return remedy.Case{}.Text(remedy.Action(e.a))
	case "earlier directory returns":
		return fmt.Sprintf("from after start %d", e.a)
	case "damaged frame":
		return fmt.Sprintf("from node %d, %d bytes", e.a, e.b)
	case "power loss":
		return fmt.Sprintf("unsynced data that survives: %v", memfs.Loss(e.a))
	case "change":
		return strings.TrimPrefix(unless(e.a, " add node %v", e.a)+unless(e.b, " remove node %v", e.b), " ")
	case "members chosen":
		return fmt.Sprintf("slot %d, %d members from slot %d on", e.a, e.c, e.b)
	}
	if e.a|e.b|e.c == 0 {
		return ""
	}
	return fmt.Sprint(e.a, " ", e.b, " ", e.c)
}

// unless formats v, or returns "" if n is 0.
func unless(n uint64, format string, v any) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(format, v)
}

// frameText formats the message in f, including its values.
func frameText(f *wire.Buffer) string {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		return err.Error()
	}
	switch m.Kind {
	case wire.KindSnapChunk:
		return fmt.Sprintf("SnapChunk slot %d, bytes %d..%d of %d", m.Slot, m.Offset, m.Offset+uint64(len(m.Data)),
			m.Total)
	case wire.KindSnapAck:
		return fmt.Sprintf("SnapAck slot %d, %d bytes of %d", m.Slot, m.Offset, m.Total)
	}
	return m.Text(valueText)
}

// valueText formats a value as an abbreviated hash followed by the contents. Violation messages use the same hash.
func valueText(b wire.Batch) string {
	name := short(hashBytes(b.Bytes()))
	switch {
	case b.IsNoop():
		return name + " (no-op)"
	case b.IsMembers():
		return name + " (members " + b.Membership().String() + ")"
	}
	buf := wire.Get(b.RawLen())
	defer buf.Release()
	plain, err := b.Plain(buf)
	if err != nil {
		return name + " (" + err.Error() + ")"
	}
	var blocks []string
	for blk := range plain.Blocks().All() {
		blocks = append(blocks, blockText(blk))
	}
	return name + " (" + strings.Join(blocks, "; ") + ")"
}

// blockText formats a block as its first sequence number, its session and its commands.
func blockText(blk wire.Block) string {
	if d := blk.Directive(); d.Kind != 0 {
		return fmt.Sprintf("directive %+v", d)
	}
	if blk.Session() == 0 {
		return "open a session"
	}
	s := fmt.Sprintf("block %d of session %d:", blk.First(), blk.Session())
	for p := range blk.Commands().All() {
		c, _ := kv.DecodeCommand(p)
		s += fmt.Sprintf(" %s %s", commandNames[c.Op], c.Key)
	}
	return s
}

var commandNames = map[kv.Op]string{kv.OpGet: "get", kv.OpPut: "put", kv.OpDelete: "delete", kv.OpCAS: "cas",
	kv.OpIncr: "incr"}

var modeNames = map[wire.QueryMode]string{wire.QueryLinearizable: "linearizable", wire.QueryLease: "by lease",
	wire.QueryStale: "stale"}

func (op *operation) String() string {
	if op.kind == opRead {
		return fmt.Sprintf("read %s, %s", strings.Join(op.keys, " "), modeNames[op.mode])
	}
	blk, _, err := wire.ParseBlock(op.block)
	if err != nil {
		return err.Error()
	}
	return blockText(blk)
}
