package sim

import (
	"maps"
	"math"
	"math/rand/v2"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file draws the links of a schedule, and runs the schedules that fill them. Those use the default settings of a
// node and large values, and lose no frame. They check that the cluster makes progress (L11), and that each byte
// crosses each link about once (L12).

// linksStream selects the random stream that pickLinks uses.
const linksStream = 0x11c5

// roundTripMax is the longest round trip that L11 allows.
const roundTripMax = 300 * time.Millisecond

// logUniform returns a number between lo and hi, in which each order of magnitude is equally likely.
func logUniform(r *rand.Rand, lo, hi float64) float64 { return lo * math.Pow(hi/lo, r.Float64()) }

// pickLinks picks the bandwidth and the queue of the links. In half of the schedules they also have a fixed round-trip
// time and keep frames in order, as a connection does.
func (k *Knobs) pickLinks(seed uint64, fill bool) {
	r := rand.New(rand.NewPCG(seed, linksStream))
	k.Bandwidth, k.Queue = int64(logUniform(r, 1e6, 1e10)/8), int(logUniform(r, 256<<10, 64<<20))
	roundTrip := time.Duration(logUniform(r, 100e3, float64(roundTripMax)))
	if fill {
		*k = fillKnobs(r, k, roundTrip)
		return
	}
	k.Queue, k.Limits.PieceBytes = pick(r, k.Queue, k.Queue/64), pick(r, 128, 4<<10) // the values are small too
	k.silentOutages = r.IntN(4) == 0
	if r.IntN(2) == 0 {
		return
	}
	k.RoundTrip, k.Delay = roundTrip, roundTrip/2
	if roundTrip > 40*time.Millisecond { // with so few slots a second, the smallest limits would starve some clients
		k.QueueBytes, k.Limits.Sessions = 64<<20, 1<<14
	}
	ticks := max(k.ElectionTicks, int(4*(roundTrip+k.Sync+3*k.Turn)/k.Tick)+1) // as in pickKnobs
	k.Lease, k.ElectionTicks = k.Lease*time.Duration(ticks)/time.Duration(k.ElectionTicks), ticks
}

// fillKnobs returns the settings of a schedule that fills the links of k.
func fillKnobs(r *rand.Rand, k *Knobs, roundTrip time.Duration) Knobs {
	f := Knobs{
		Nodes: pick(r, 3, 3, 3, 5), Groups: 1, Fsync: always,
		Mode: pick(r, paxos.ModeMulti, paxos.ModeMulti, paxos.ModeMulti, paxos.ModeBasic, paxos.ModeFast),
		Tick: 10 * time.Millisecond, HeartbeatTicks: 2, ElectionTicks: 30, SilenceTicks: 10, RetransmitTicks: 20,
		StallTicks: 60, Window: 32, Alpha: wire.WindowMax, BatchBytes: 1 << 20, SegmentBytes: 4 << 20,
		Bandwidth: k.Bandwidth, Queue: max(k.Queue, 4<<20), RoundTrip: roundTrip, Delay: roundTrip / 2,
		Turn: 50 * time.Microsecond, Sync: pick(r, 200*time.Microsecond, 5*time.Millisecond), Apply: time.Microsecond,
		Keys: 4, Value: min(int(logUniform(r, 16, 4<<20)), wire.CommandBytesMax-64), Think: time.Millisecond,
		Writers: pick(r, 1, 4, 16, 64), Absent: pick(r, "", "emptied", "follower", "leader"),
	}
	if f.Mode != paxos.ModeMulti {
		f.Absent = ""
	}
	f.Most, f.Writers = f.Nodes, min(f.Writers, f.writes())
	if r.IntN(2) == 0 { // an absent node will need a snapshot
		f.SnapshotBytes, f.RetainBytes = int64(f.writes()*f.Value/4), 1
	}
	return f
}

// writes returns the number of values that a schedule with Writers writes.
func (k *Knobs) writes() int {
	return min(max(int(min(10*k.Bandwidth, 8<<20))/k.Value, 4), 4*k.Writers+8)
}

// carried identifies a value on a link: a slot of the log, a part of a promise, or a chunk of a snapshot.
type carried struct {
	link
	kind   wire.Kind
	ballot wire.Ballot
	slot   wire.Slot
	offset uint64
}

// traffic counts the bytes of values that the links have carried.
type traffic struct {
	seen         map[carried]bool
	first, again int

	// The node that has come back empty, and the last slot before that. The Accepts that were queued for it are of no use.
	emptied   wire.NodeID
	emptiedAt wire.Slot
}

// count notes that m has been sent to a node that is up.
func (t *traffic) count(to wire.NodeID, m *wire.Message) {
	c := carried{link{m.From, to}, m.Kind, m.Ballot, m.Slot, m.Offset}
	if to == t.emptied && m.Kind == wire.KindAccept && m.Slot <= t.emptiedAt {
		return
	}
	size := len(m.Value.Bytes()) + len(m.Votes) + len(m.Data)
	switch m.Kind {
	case wire.KindLearn:
		c.kind = wire.KindAccept
		t.add(c, size)
	case wire.KindPromise:
		c.slot = m.First
		t.add(c, size)
	case wire.KindHealReply:
		for v := range m.IterVotes().All() {
			t.add(carried{link: c.link, kind: wire.KindAccept, ballot: v.Ballot, slot: v.Slot}, len(v.Value.Bytes()))
		}
	case wire.KindAccept, wire.KindSnapChunk:
		t.add(c, size)
	}
}

func (t *traffic) add(c carried, size int) {
	if t.seen[c] {
		t.again += size
		return
	}
	t.seen[c] = true
	t.first += size
}

// fill runs a schedule with Knobs.Writers. The node that Knobs.Absent names is down for the second half of the writes,
// and then catches up. An emptied one must also recover its votes.
func (w *world) fill() {
	k := &w.k
	w.net.calm, w.allReachable, w.nemesis.over = true, true, true
	for _, p := range w.procs {
		p.start(true)
	}
	w.write(1, 16, 10*time.Second)
	w.runUntil(w.now+int64(2*time.Second), nil)
	w.net.traffic = &traffic{seen: map[carried]bool{}}
	leaders := w.counts["leaders"]
	// Every value may have to cross a link in an Accept, in a promise and in another Accept. The limit is generous,
	// because it is meant to catch a collapse.
	transfer := time.Duration(float64(k.writes()*(k.Value+200)) / float64(k.Bandwidth) * 1e9)
	limit := 5*time.Second + 4*transfer + time.Duration(8*k.writes()/k.Writers+30)*(k.RoundTrip+3*k.Sync)
	var absent *proc
	if k.Absent != "" {
		w.after(transfer/2+k.RoundTrip, func() {
			for _, p := range w.procs {
				if absent == nil && p.leads() == (k.Absent == "leader") {
					absent = p
					p.crash(false)
					maps.DeleteFunc(w.net.traffic.seen, func(c carried, _ bool) bool { return c.to == p.id })
				}
			}
		})
	}
	w.write(k.writes(), k.Value, limit)
	if k.Absent != "" {
		w.runUntil(w.now+int64(limit), func() bool { return absent != nil })
		w.write(1, 16, limit)
		if k.Absent == "emptied" {
			w.recoverUnderLoad(absent, limit)
		} else {
			absent.start(false)
		}
	}
	for _, p := range w.procs {
		if !w.runUntil(w.now+int64(limit), func() bool { return p.behind() == nil && p.reps[0].d.Status().Suspect == "" }) {
			w.fail("L11", p.id, 0, "has not caught up within %v: %s", limit, w.roles())
		}
	}
	if elections := w.counts["leaders"] - leaders; elections > 0 && k.Absent != "leader" || elections > 2 {
		w.fail("L11", 0, 0, "%d leaders were elected because the links were full", elections)
	}
	spare := 1 << 10
	if absent != nil { // the crash may lose the first pieces of a batch whose last ones are counted
		spare += k.Writers * k.Value
	}
	if k.Absent == "emptied" { // a recovery reply may repeat a few chosen slots
		spare += 16 << 10
	}
	// In the other modes, several nodes propose or serve the same slot.
	if t := w.net.traffic; k.Mode == paxos.ModeMulti && t.again > t.first/10+spare {
		w.fail("L12", 0, 0, "the links carried %d bytes of values once and %d again, without any loss", t.first, t.again)
	}
	w.counts["links filled"]++
}

// recoverUnderLoad starts a stopped node without its data, and writes more values once the node knows the leader.
func (w *world) recoverUnderLoad(p *proc, limit time.Duration) {
	p.empty(true)
	p.markDataLoss()
	p.rejoin = true
	w.net.traffic.emptied = p.id
	w.net.traffic.emptiedAt = w.oracles[0].prefix
	p.start(false)
	w.runUntil(w.now+int64(limit), func() bool { return p.reps[0].d.Status().Leader != 0 })
	w.runUntil(w.now+int64(w.k.RoundTrip), nil)
	w.write(w.k.writes()/2, w.k.Value, limit)
	w.counts["recoveries over full links"]++
}

// write lets Knobs.Writers callers put n values at the first node that proposes, and waits until they are applied.
func (w *world) write(n, size int, limit time.Duration) {
	started, done := 0, 0
	var put func()
	again := func() { w.after(w.k.Tick, put) }
	put = func() {
		for _, p := range w.procs {
			if !p.leads() {
				continue
			}
			value := make([]byte, size) // random, because snapshots are compressed
			for i := 0; i < size; i += 2 {
				value[i] = byte(w.rng.Uint32())
			}
			cmd := kv.AppendPut(nil, []byte{'k', byte(w.rng.IntN(w.k.Keys))}, value)
			if groupOf(p.reps[0].d).Go(cmd, commandDone(func(r *engine.CommandResult) {
				if r.Err != nil {
					again()
				} else if done++; started < n {
					started++
					w.after(0, put)
				}
			})) == nil {
				p.poke()
				return
			}
		}
		again()
	}
	for ; started < min(n, w.k.Writers); started++ {
		put()
	}
	if !w.runUntil(w.now+int64(limit), func() bool { return done == n }) {
		w.fail("L11", 0, 0, "only %d of %d writes of %d bytes succeeded in %v: %s", done, n, size, limit, w.roles())
	}
}

// commandDone is a function that implements engine.CommandDone.
type commandDone func(*engine.CommandResult)

func (f commandDone) CommandDone(r *engine.CommandResult) { f(r) }
