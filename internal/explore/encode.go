package explore

import (
	"encoding/binary"
	"fmt"
	"reflect"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file computes a canonical encoding of a replica. Two replicas with the same encoding behave identically on all
// future inputs. The encoder walks the replica by reflection and includes every field that the tables below do not
// exclude, so a new field in the core is included automatically. At worst, that makes the search distinguish equivalent
// states, which only costs time. With a list of fields to include, a forgotten field would merge different states and
// hide bugs.

// leftOut maps each field that cannot affect the search to the reason why it cannot.
var leftOut = map[string]string{
	"env.self":                "constant",
	"env.nodes":               "no scope changes the membership",
	"env.c":                   "constant",
	"Replica.members":         "constant: no scope changes the membership",
	"leader.change":           "no scope changes the membership",
	"leader.inherited":        "no scope changes the membership",
	"leader.inheritMark":      "no scope changes the membership",
	"leader.lateAsked":        "no scope changes the membership",
	"leader.pending":          "no scope goes beyond the first slots",
	"acceptor.recorded":       "matters only for snapshots, membership changes and long fast logs: no scope has these",
	"leader.voted":            "only for peers that witness it; see interner.message",
	"leader.ends":             "scratch",
	"leader.followers":        "time, and followers with full logs, leases or auxiliaries: no scope has these",
	"incarnations.remembered": "concerns peer contacts that no scope has",
	"incarnations.order":      "scratch",
	"peer.heard":              "used only in basic mode, membership changes and fast-mode Fetches: no scope has these",
	"peer.prefix":             "as peer.heard",
	"peer.chosen":             "as peer.heard",
	"peer.link":               "no scope has flow control",
	"peer.report":             "as peer.link",
	"entry.sentAt":            "as peer.link",
	"entry.sentTo":            "as peer.link",
	"entry.chosenAt":          "used only for statistics",
	"env.advancedAt":          "as entry.resends",
	"entry.resends":           "time: RetransmitTicks are out of reach",
	"election.fruitless":      "time: it only lengthens the deadline",
	"election.failures":       "as election.fruitless",
	"env.count":               "statistics",
	"ballots.jump":            "a budget of a million ballots, refilled each tick: out of reach of any scope",

	// Timers. A timeout fires only when the search picks the corresponding input. No node reaches lateTicks (node.tick
	// enforces this), and a campaign ticks for as long as the election takes to start.
	"env.now":                  "time",
	"env.apply":                "time: every scope applies slots at once",
	"disk.moved":               "time: compared with StallTicks only, which are out of reach",
	"disk.took":                "as disk.moved",
	"peer.writeTicks":          "as disk.moved",
	"election.deadline":        "time: a campaign ticks until it has passed",
	"election.heard":           "time: compared when a pre-vote is answered; see leaderTimedOut",
	"env.rng":                  "only randomizes deadlines",
	"election.adaptiveTimeout": "time: SilenceTicks are 0, so ElectionTicks count",
	"election.leaderUncertain": "read only by Restful, which the search never calls",
	"election.beat":            "time: HeartbeatTicks is 1, so each tick is late enough",
	"leader.began":             "time: see sentTick",
	"promiseParts.asked":       "time: compared with RetransmitTicks only, which are out of reach",
	"fetchState.since":         "time: the action fetch ticks until the follower asks",
	"fetchState.stuck":         "time: the slot to which fetchState.since refers",
	"fetchState.sent":          "time: compared with RetransmitTicks only, which are out of reach",
	"fetchState.asked":         "matters only for a full log, which no scope has",
	"fetchState.size":          "bounds a Fetch to four slots or more, which is all a scope has",

	// References between the parts of a replica that isLink cannot recognize by their type.
	"env.prefix":    "learner.chosen",
	"audit.host":    "the replica itself",
	"recovery.host": "the replica itself",
	"recovery.mode": "Replica.mode",
	"learner.mode":  "Replica.mode",
	"proposer.mode": "Replica.mode",
	"reads.mode":    "Replica.mode",

	"entry.checksum": "follows from the values learned, which are the same everywhere, or the search ends",
	"checksums.last": "as entry.checksum",

	"fast.spare":          "tallies for reuse",
	"fast.stats":          "statistics",
	"fast.asked":          "time: used only for reads, which no fast-mode scope has",
	"fast.kept":           "derived from the stored values",
	"offer.at":            "time: compared with RetransmitTicks only, which are out of reach",
	"slotRecovery.at":     "time: compared with RetransmitTicks only, which are out of reach",
	"slotRecovery.began":  "used only for statistics",
	"slotRecovery.frames": "backing buffers of slotRecovery.found",

	"slotLog.eviction":   "no scope evicts",
	"acceptor.replyRoom": "no scope limits memory",
	"slotLog.bytes":      "derived from the stored values",
	"Output.LastLSN":     "for the caller",
}

// special holds custom encoders for fields whose memory layout can differ between equivalent states.
var special map[string]func(*encoder, reflect.Value, reflect.Value)

func init() { // A plain initializer would cause an initialization cycle.
	special = map[string]func(*encoder, reflect.Value, reflect.Value){
		"entry.frame":     (*encoder).valueOf, // only the value matters, because the frame is never retransmitted
		"entry.sent":      (*encoder).sentTick,
		"offer.frame":     (*encoder).valueOf, // as for entry.frame
		"slotLog.ring":    (*encoder).ring,    // the stored slots, regardless of their position in the ring
		"ownRecords.q":    (*encoder).queue,   // only the records that are still queued
		"ownRecords.head": (*encoder).nothing,
		"slotLog.count":   (*encoder).contents, // trailing empty entries do not count
		"Replica.mode":    (*encoder).rounds,   // fast is the only explored mode that has state
	}
}

// idle implements Reductions.Stale. For each field it reports the roles in which the field is always overwritten before
// it is read again, so that the encoding can omit it.
//
// startPrepare sets the candidate's fields, and stepDown leaves them stale. A leader's own state is dropped when it
// loses leadership. Only a leader uses the per-slot tallies: newLeader resets them by proposing in every slot above the
// chosen prefix, and a chosen slot counts no more votes.
//
// A follower uses its leader's ID and ballot only to send Fetches and to answer pre-votes, so those fields are omitted
// in scopes that have neither.
var idle = map[string]func(paxos.Role) bool{
	"election.leader": following, "election.ballot": following, "learner.fetch": always,
	"promises.from": notPreparing, "proposer.prepLSN": notPreparing, "proposer.grants": notAsking,
	"promises.parts": notPreparing,
	"acceptor.own":   notLeading, "peer.round": notLeading, "entry.votes": notLeading,
}

// usedInFastMode lists the fields in idle that must not be omitted in fast mode. There, a follower needs to know its
// leader in order to propose, and it counts votes, including its own.
var usedInFastMode = map[string]bool{
	"election.leader": true, "election.ballot": true, "acceptor.own": true, "peer.round": true, "entry.votes": true,
}

func always(paxos.Role) bool         { return true }
func following(r paxos.Role) bool    { return r == paxos.Follower }
func notPreparing(r paxos.Role) bool { return r != paxos.Preparing }
func notAsking(r paxos.Role) bool    { return r != paxos.Preparing && r != paxos.Probing }
func notLeading(r paxos.Role) bool   { return r != paxos.Leader }

// encoder computes canonical encodings.
type encoder struct {
	ids     *interner
	drop    bool   // whether Reductions.Stale is enabled
	asks    bool   // whether the scope has Fetches or pre-votes
	fast    bool   // whether the scope uses fast mode
	led     uint64 // in fast mode, leader.began, or 0 if the replica does not lead
	buf     []byte
	of      reflect.Value // the replica's fast-mode state
	role    paxos.Role
	durable uint64
	plans   map[reflect.Type][]fieldPlan
	met     map[string]bool // entries of the tables above that matched a field
}

// fieldPlan describes how to encode one field of a struct.
type fieldPlan struct {
	index   int
	idle    func(paxos.Role) bool
	special func(*encoder, reflect.Value, reflect.Value)
}

func newEncoder(c *Scope, v *interner, r Reductions) *encoder {
	return &encoder{ids: v, drop: r.Stale, asks: c.Fetches ||
		c.Probes, fast: c.Fast, plans: map[reflect.Type][]fieldPlan{}, met: map[string]bool{}}
}

// replica appends the canonical encoding of r to buf.
func (e *encoder) replica(buf []byte, r *paxos.Replica) []byte {
	v := reflect.ValueOf(r).Elem()
	e.buf, e.role, e.durable = buf, r.Status().Role, field(r, "env", "disk").FieldByName("durable").Uint()
	if l := leaderOf(r); e.fast && l.IsValid() {
		e.led = l.FieldByName("began").Uint()
	} else {
		e.led = 0
	}
	if e.fast {
		e.of = fastOf(r)
	}
	e.value(v)
	return e.buf
}

func (e *encoder) plan(t reflect.Type) []fieldPlan {
	if p, ok := e.plans[t]; ok {
		return p
	}
	p := make([]fieldPlan, 0, t.NumField())
	for i := range t.NumField() {
		name := t.Name() + "." + t.Field(i).Name
		if _, out := leftOut[name]; out {
			e.met[name] = true
			continue
		}
		if isLink(t.Field(i).Type) {
			continue
		}
		f := fieldPlan{index: i, special: special[name]}
		if e.drop && !(e.fast && usedInFastMode[name]) {
			f.idle = idle[name]
		}
		if e.asks && (name == "election.leader" || name == "election.ballot" || name == "learner.fetch") {
			f.idle = nil
		}
		if idle[name] != nil || f.special != nil {
			e.met[name] = true
		}
		p = append(p, f)
	}
	e.plans[t] = p
	return p
}

// isLink reports whether t points to the replica or to one of its parts. Each part is encoded once, where the replica
// holds it.
func isLink(t reflect.Type) bool {
	replica := reflect.TypeFor[paxos.Replica]()
	for i := range replica.NumField() {
		if t == reflect.PointerTo(replica.Field(i).Type) {
			return true
		}
	}
	return t == reflect.PointerTo(replica)
}

// field returns the named field of one of the replica's parts.
func field(r *paxos.Replica, part, name string) reflect.Value {
	return reflect.ValueOf(r).Elem().FieldByName(part).FieldByName(name)
}

var (
	bufferType = reflect.TypeFor[*wire.Buffer]()
	lsnType    = reflect.TypeFor[wire.LSN]()
)

func (e *encoder) number(n uint64) { e.buf = binary.AppendUvarint(e.buf, n) }

// value appends the encoding of v. LSNs are encoded relative to the last durable record, because their absolute values
// do not affect behavior.
func (e *encoder) value(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		e.flag(v.Bool())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		n := v.Uint()
		if v.Type() == lsnType {
			n = max(n, e.durable) - e.durable
		}
		e.number(n)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		e.buf = binary.AppendVarint(e.buf, v.Int())
	case reflect.String:
		e.number(uint64(v.Len()))
		e.buf = append(e.buf, v.String()...)
	case reflect.Slice, reflect.Array:
		e.number(uint64(v.Len()))
		for i := range v.Len() {
			e.value(v.Index(i))
		}
	case reflect.Pointer:
		switch {
		case v.IsNil():
			e.number(0)
		case v.Type() == bufferType:
			b := bufferBytes(v)
			e.number(uint64(len(b)))
			e.buf = append(e.buf, b...)
		default:
			e.number(1)
			e.value(v.Elem())
		}
	case reflect.Struct:
		e.fields(v)
	default:
		panic(fmt.Sprintf("BUG: explore: the core holds a %v: add an encoding for it to encode.go", v.Type()))
	}
}

func (e *encoder) fields(v reflect.Value) {
	for _, f := range e.plan(v.Type()) {
		switch {
		case f.idle != nil && f.idle(e.role):
		case f.special != nil:
			f.special(e, v, v.Field(f.index))
		default:
			e.value(v.Field(f.index))
		}
	}
}

func bufferBytes(v reflect.Value) []byte { return v.Elem().FieldByName("b").Bytes() }

// rounds encodes the fast-mode state. Multi-Paxos mode has no state of its own.
func (e *encoder) rounds(_, _ reflect.Value) {
	if e.fast {
		e.value(e.of)
	}
}

func (e *encoder) nothing(_, _ reflect.Value) {}

func (e *encoder) valueOf(_, frame reflect.Value) {
	if frame.IsNil() {
		e.number(0)
		return
	}
	e.number(uint64(e.ids.value(viewValue(bufferBytes(frame)))))
}

// viewValue returns the batch in an Accept or Learn frame, without copying it.
func viewValue(frame []byte) wire.Batch {
	return parseBatch(frame[wire.AcceptHeadroom:])
}

// sentTick encodes entry.sent, the tick of the last activity in a slot. The tick is normally irrelevant, because
// RetransmitTicks never elapse. In fast mode, however, the coordinator recovers a slot after holeTicks. So one bit
// matters: whether that period will have elapsed at the next tick, or only starts then.
func (e *encoder) sentTick(_, sent reflect.Value) {
	if e.fast {
		e.flag(sent.Uint() == 0 || sent.Uint() < e.led)
	}
}

func (e *encoder) contents(log, _ reflect.Value) { e.number(uint64(held(log))) }

// held returns the number of slots in a log, excluding trailing empty ones.
func held(log reflect.Value) int {
	n := int(log.FieldByName("count").Int())
	for n > 0 && entryAt(log, n-1).IsZero() {
		n--
	}
	return n
}

// entryAt returns the i-th entry of a log, counting from its base.
func entryAt(log reflect.Value, i int) reflect.Value {
	ring, base := log.FieldByName("ring"), log.FieldByName("base").Uint()
	return ring.Index(int(base+uint64(i)) & (ring.Len() - 1))
}

func (e *encoder) ring(log, _ reflect.Value) {
	for i := range held(log) {
		e.value(entryAt(log, i))
	}
}

// queue encodes the replica's own records that are waiting to become durable. It skips duplicates, which have no
// further effect. They arise because a duplicated Accept queues the same vote again.
func (e *encoder) queue(own, q reflect.Value) {
	head := int(own.FieldByName("head").Int())
	same := func(a, b reflect.Value) bool {
		for _, f := range []string{"slot", "ballot", "tag"} {
			if a.FieldByName(f).Uint() != b.FieldByName(f).Uint() {
				return false
			}
		}
		return a.FieldByName("promise").Bool() == b.FieldByName("promise").Bool()
	}
	for i := head; i < q.Len(); i++ {
		again := false
		for k := head; k < i && !again; k++ {
			again = same(q.Index(k), q.Index(i))
		}
		if !again {
			e.number(1)
			e.value(q.Index(i))
		}
	}
	e.number(0)
}

// entryView holds the parts of a replica's log entry that the properties need.
type entryView struct {
	slot   wire.Slot
	ballot wire.Ballot // ballot of the replica's own vote
	value  valueID
	counts wire.Ballot // ballot at which voters were counted
	voters uint64
	told   bool // a peer reported the slot as chosen, so voters contains every node
	chosen bool
}

// entries returns the slots for which a replica holds a value.
func entries(v *interner, r *paxos.Replica) (list []entryView) {
	log := reflect.ValueOf(r).Elem().FieldByName("log")
	base := wire.Slot(log.FieldByName("base").Uint())
	for i := range held(log) {
		e := entryAt(log, i)
		frame := e.FieldByName("frame")
		if frame.IsNil() {
			continue
		}
		votes := e.FieldByName("votes")
		list = append(list, entryView{
			slot: base + wire.Slot(i), ballot: wire.Ballot(e.FieldByName("ballot").Uint()),
			value: v.value(viewValue(bufferBytes(frame))), voters: votes.FieldByName("nodes").Uint(),
			counts: wire.Ballot(votes.FieldByName("ballot").Uint()), told: e.FieldByName("told").Bool(),
			chosen: e.FieldByName("chosen").Bool(),
		})
	}
	return list
}

// grants returns a candidate's tally of promises: its ballot and the bit set of nodes that promised.
func grants(r *paxos.Replica) (b wire.Ballot, nodes uint64) {
	g := field(r, "proposer", "grants")
	return wire.Ballot(g.FieldByName("ballot").Uint()), g.FieldByName("nodes").Uint()
}

// leaderOf returns the replica's leader state, or the zero Value if the replica does not lead.
func leaderOf(r *paxos.Replica) reflect.Value {
	return field(r, "proposer", "leading").Elem()
}

// nextSlot returns the slot in which a leader will propose next.
func nextSlot(r *paxos.Replica) wire.Slot {
	return wire.Slot(leaderOf(r).FieldByName("next").Uint())
}

// leaderTimedOut reports whether the replica's leader has been unresponsive for long enough that the replica would
// grant a pre-vote. It is the only fact about the election timer that the encoding keeps.
func leaderTimedOut(r *paxos.Replica) bool {
	return field(r, "env", "now").Uint()-field(r, "election", "heard").Uint()+2 >= electionTicks
}

func (e *encoder) flag(on bool) { e.buf, _ = binary.Append(e.buf, binary.LittleEndian, on) }
