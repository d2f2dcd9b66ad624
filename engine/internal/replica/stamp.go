package replica

import (
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// A stamp is the directives with which a batch begins: the time, and the level and version if they rise.
type stamp struct {
	encoded []byte
	blocks  int
}

// A stamper makes the stamp of each batch.
type stamper struct {
	applier *apply.Applier
	core    interface{ Status() paxos.Status }
	mode    paxos.Mode
	time    func() (unixNano int64, ok bool) // nil if batches get no time

	buffer []byte
}

// next returns the stamp of the next batch, which is valid until the next call. ok is false if the batch must wait.
func (t *stamper) next() (s stamp, ok bool) {
	rise := t.applier.NextStamp()
	if !t.allows(rise) {
		return stamp{}, false
	}
	s.encoded = t.buffer[:0]
	if t.time != nil {
		now, ok := t.time()
		if !ok {
			return stamp{}, false
		}
		time := wire.Directive{Kind: wire.DirectiveTime, Value: uint64(now)}
		s.encoded = time.Append(s.encoded)
		s.blocks++
	}
	if rise.Level != 0 {
		s.encoded = rise.Append(s.encoded)
		s.blocks++
	}
	t.buffer = s.encoded
	return s, true
}

// allows reports whether the next batch can be proposed with the given rise of the level and the version.
//
// A migration that fails in the log stops every replica, after the previous build has been locked out. So a typed state
// machine first tries it on exactly the state that it will meet, and commands wait meanwhile.
func (t *stamper) allows(rise apply.Stamp) bool {
	if t.applier.AwaitsVersion(rise.Levels) || t.applier.Typed.MustWait(rise) {
		return false
	}
	if !t.applier.Typed.NeedsTrial(rise) {
		return true
	}
	if t.mode != paxos.ModeMulti { // other nodes propose too, so no trial can be exact
		return t.applier.Typed.Tried(rise.Version, false)
	}
	status := t.core.Status()
	if status.InFlight > 0 {
		return false
	}
	t.applier.ReportProgress()
	return t.applier.Applied() >= status.Chosen && t.applier.Typed.Tried(rise.Version, true)
}
