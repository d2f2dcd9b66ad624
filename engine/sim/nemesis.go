package sim

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// nemesis injects faults at random times. It only injects faults that the protocol promises to survive. In particular,
// it never lets more disks lose synced data than the remaining nodes can recover.
type nemesis struct {
	w          *world
	faults     []fault
	total      int
	extra      int // number of extra faults that nemesis.soon has injected
	over       bool
	plannedEnd int64 // when the periodic faults end, or 0 if that is not decided
	end        int64 // when the fault phase ends
}

// fault is a kind of fault. Its weight sets how often it is injected, relative to the other kinds.
type fault struct {
	name   string
	weight int
	do     func(n *nemesis, p *proc)
}

// faults lists the faults that any schedule may inject. To add a fault, add a line here.
var faults = []fault{
	{"crash", 3, func(n *nemesis, p *proc) { p.crash(false); p.restartLater() }},
	{"power loss", 3, func(n *nemesis, p *proc) { p.crash(true); p.restartLater() }},
	{"crash in a file operation", 4, (*nemesis).arm},
	{"power loss of all", 1, (*nemesis).blackout},
	{"orderly stop", 2, (*nemesis).retireSome},
	{"partition", 4, (*nemesis).partition},
	{"heal", 4, func(n *nemesis, _ *proc) { n.w.net.heal() }},
	{"clogged link", 1, (*nemesis).clog},
	{"pause", 3, (*nemesis).pause},
	{"leader asleep", 3, (*nemesis).pauseLeader},
	{"failed sync", 2, func(n *nemesis, p *proc) { p.disk.failSyncs++ }},
	{"snapshots fail", 2, func(n *nemesis, p *proc) { p.disk.failSnaps += 1 + n.w.rng.IntN(5) }},
	{"clock jumps", 1, (*nemesis).jumpClock},
	{"lead handed over", 4, (*nemesis).transferLeadership},
	{"leader's clients cut off", 1, (*nemesis).cutOffClients},
	{"full disk", 1, func(n *nemesis, p *proc) { p.disk.fullFor += 1 + n.w.rng.IntN(30) }},
	{"descriptors run out", 2, func(n *nemesis, p *proc) { p.disk.filesFor += 1 + n.w.rng.IntN(20) }},
	{"interrupted preallocation", 1, func(n *nemesis, p *proc) { p.disk.interrupts++ }},
	{"disk stall", 2, (*nemesis).stall},
	{"slow machine", 1, (*nemesis).slowDown},
	{"false report of a death", 1, (*nemesis).reportDeath},
	{"long absence", 2, (*nemesis).keepDown},
	{"forgetful followers", 1, (*nemesis).restartFollowers},
	{"state machine hangs", 2, (*nemesis).hang},
	{"late replay", 6, func(n *nemesis, _ *proc) { n.w.net.replay() }},
	{"senseless frame", 3, (*nemesis).sendBogusFrame},
	{"emptied directory", 1, (*nemesis).tryEmptyDir},
	{"damaged log", 1, (*nemesis).tryDamagedLog},
	{"damaged snapshot", 2, (*nemesis).tryDamagedSnapshot},
	{"damaged end of the log", 3, (*nemesis).loseLogTail},
	{"directory gone", 1, (*nemesis).wipeDir},
	{"decayed sector", 3, (*nemesis).damageLiveDisk},
}

func (n *nemesis) init(w *world) {
	n.w = w
	for _, f := range faults {
		f.weight *= pick(w.rng, 0, 1, 1, 4)
		n.add(f)
	}
	if w.k.Standing {
		for _, f := range operatorFaults {
			f.weight *= pick(w.rng, 0, 1, 1, 4)
			n.add(f)
		}
	}
	if w.k.Versions {
		n.add(fault{"new build", pick(w.rng, 30, 100), (*nemesis).rollOut})
	}
	if w.k.Rollbacks {
		n.add(fault{"directory copied for a rollback", pick(w.rng, 4, 16), (*nemesis).rollBack})
	}
	if w.k.unattended {
		weight := pick(w.rng, 0, 16, 64)
		if w.k.tearsWrites() { // the fault then waits for a write, and other faults often come first
			weight = pick(w.rng, 16, 128, 128)
		}
		n.add(fault{"start without volumes", weight, (*nemesis).startWithoutVolumes})
		n.add(fault{"restart without access", pick(w.rng, 0, 2), (*nemesis).restartWithoutAccess})
		n.add(fault{"restart on a flipped bit", pick(w.rng, 0, 4, 16), (*nemesis).restartOnFlippedBit})
	}
	if w.k.Changes {
		n.add(fault{"move", 4, (*nemesis).moves})
		// With membership changes, this fault is often skipped as unsurvivable, so give it extra weight.
		n.add(fault{"directory gone", pick(w.rng, 0, 4), (*nemesis).wipeDir})
	}
	if w.k.Changes && w.k.Standing {
		n.add(fault{"founded again by mistake", pick(w.rng, 0, 8, 24), (*nemesis).bootstrapAgain})
	}
	if w.comparesSpeeds() {
		n.add(fault{"degraded leader", pick(w.rng, 8, 32), (*nemesis).degradeLeader})
	}
	if w.k.Lease > 0 {
		n.add(fault{"forgetful followers", pick(w.rng, 0, 2, 6), (*nemesis).restartFollowers})
	}
	n.later()
}

func (n *nemesis) add(f fault) { n.faults, n.total = append(n.faults, f), n.total+f.weight }

// restartFollowers tests leases. It pauses the leader and restarts all other nodes, so that they forget the lease they
// granted while the leader still relies on it. A network partition would not create this situation, because a
// partitioned leader resigns before the others elect a new one.
func (n *nemesis) restartFollowers(*proc) {
	for _, p := range n.w.procs {
		if !p.leads() {
			continue
		}
		n.w.injected("restarts of all followers")
		n.w.net.heal()
		p.until(&p.pausedUntil, n.w.between(0, 4*time.Duration(n.w.k.ElectionTicks)*n.w.k.Tick), "awake")
		for _, q := range n.w.procs {
			if q == p || q.d == nil {
				continue
			}
			q.crash(false)
			q.restartWithin(10 * time.Millisecond)
		}
		return
	}
}

func (n *nemesis) clog(p *proc) {
	n.w.injected("clogged links")
	n.w.net.slow[p.id-1] = n.w.between(0, 300*time.Millisecond)
}

func (n *nemesis) jumpClock(p *proc) {
	n.w.injected("clock jumps")
	p.skew += int64(n.w.between(0, 30*time.Second))
}

func (n *nemesis) slowDown(p *proc) {
	n.w.injected("slow machines")
	p.slow = n.w.between(0, 10*time.Millisecond)
}

func (n *nemesis) reportDeath(p *proc) {
	n.w.injected("false reports of a death")
	p.notifyDown(n.w.anyProc().id)
}

// keepDown crashes a node and keeps it down long enough to miss several membership changes and snapshots.
func (n *nemesis) keepDown(p *proc) {
	n.w.injected("long absences")
	p.crash(false)
	p.restartWithin(3 * time.Second)
}

// hang blocks the state machines of one node, or sometimes of all nodes.
func (n *nemesis) hang(p *proc) {
	n.w.injected("hung state machines")
	everywhere, d := n.w.chance(5), n.w.between(50*time.Millisecond, pick(n.w.rng, 500*time.Millisecond, 3*time.Second))
	for _, q := range n.w.procs {
		if q == p || everywhere && q.d != nil {
			q.until(&q.hungUntil, d, "applies again")
		}
	}
}

func (n *nemesis) later() { n.w.after(n.w.between(0, 2*n.w.k.Every), n.act) }

// soon injects an extra fault within a few milliseconds, with probability 1/odds. It is called at the start of a
// short-lived state, such as a snapshot transfer, which the periodic faults would rarely hit.
func (n *nemesis) soon(odds int) {
	if n.w != nil && !n.over && n.extra < extraFaultsMax && n.w.chance(odds) {
		n.extra++
		n.w.after(n.w.between(0, 2*n.w.k.Delay+n.w.k.Sync), n.inject)
	}
}

// prolong lets the fault phase last for at least d more, so that a fault of several steps can finish.
func (n *nemesis) prolong(d time.Duration) { n.end = max(n.end, n.w.now+int64(d)) }

// extraFaultsMax limits the faults that nemesis.soon adds to a schedule. Without a limit, each extra fault could
// trigger another.
const extraFaultsMax = 8

func (n *nemesis) act() {
	if n.w.now <= n.plannedEnd || n.plannedEnd == 0 {
		n.inject()
	}
	if !n.over {
		n.later()
	}
}

// inject injects a random fault at a random node.
func (n *nemesis) inject() {
	if n.over || n.total == 0 {
		return
	}
	p := n.w.anyProc()
	roll := n.w.rng.IntN(n.total)
	for i := range n.faults {
		if f := &n.faults[i]; roll < f.weight {
			if p.d != nil {
				n.w.note(p.id, 0, f.name, 0, 0, 0)
				n.w.counts["fault: "+f.name]++
				n.w.sampleFeatures()
				f.do(n, p)
				p.poke()
			}
			break
		}
		roll -= n.faults[i].weight
	}
}

// arm makes the process crash in one of its next file operations. Sometimes it restarts the process first, so that the
// crash happens during log recovery.
func (n *nemesis) arm(p *proc) {
	if n.w.chance(3) {
		p.crash(n.w.chance(2))
		p.after(n.w.between(time.Millisecond, 200*time.Millisecond), func() {
			if p.d == nil {
				p.disk.armed = 1 + n.w.rng.IntN(20)
				p.start(false)
			}
		})
		return
	}
	p.disk.armed = 1 + n.w.rng.IntN(30)
	p.disk.mem.CrashAt(p.disk.armed)
}

func (n *nemesis) blackout(*proc) {
	if !n.w.relaxed() {
		n.w.injected("power losses of all")
	}
	for _, p := range n.w.procs {
		if p.d != nil {
			p.crash(true)
		} else {
			p.powerLoss()
		}
		p.restartLater()
	}
}

// retireSome stops p cleanly, and often further nodes at about the same time, as when a zone is drained.
func (n *nemesis) retireSome(p *proc) {
	w := n.w
	share := pick(w.rng, 0, 30, 100)
	for _, q := range w.procs {
		if q == p || q.d != nil && w.percent(share) {
			q.after(w.between(0, 4*w.k.Delay+w.k.Sync), func() {
				if !n.over {
					q.retire(q.restartAnyhow)
				}
			})
		}
	}
}

// retire lets the process transfer its leadership as Node.Close does, and then calls stop, unless it has ended otherwise.
func (p *proc) retire(stop func()) {
	w, d := p.w, p.d
	if p.leads() {
		w.counts["leaders retired"]++
	}
	if slices.ContainsFunc(w.procs, func(q *proc) bool { return q != p && q.retiring() }) {
		w.counts["stops at the same time"]++
	}
	p.retiredRun = p.runID
	p.spawn(func() {
		d.Retire()
		w.after(0, func() {
			if p.d == d {
				stop()
			}
		})
	})
	p.poke()
}

// restartAnyhow is like restartCleanly, but kills a process that cannot stop cleanly.
func (p *proc) restartAnyhow() {
	p.restartCleanly()
	if p.d != nil {
		p.crash(false)
		p.restartLater()
	}
}

// retiring reports whether the process has been told to stop.
func (p *proc) retiring() bool { return p.d != nil && p.retiredRun == p.runID }

// restartCleanly shuts the process down at once, as when retire has run out of time, and starts it again later.
func (p *proc) restartCleanly() {
	if p.d.Err() != nil {
		return
	}
	if p.disk.armed > 0 || p.disk.failSyncs > 0 {
		return // a pending disk fault would spoil the clean shutdown
	}
	p.stop()
	p.restartLater()
}

// partition cuts links, each direction separately. It picks one of these patterns: one node isolated in one or both
// directions, a split into two sides, random links, a chain, or a star in which only one node reaches all others.
func (n *nemesis) partition(p *proc) {
	size := len(n.w.procs)
	n.w.injected("partitions")
	n.w.net.heal()
	me := slices.Index(n.w.procs, p)
	kind := n.w.rng.IntN(7)
	side := n.w.rng.IntN(1 << size)
	for i, from := range n.w.procs {
		for j, to := range n.w.procs {
			cut := &n.w.net.cut[from.id-1][to.id-1]
			switch kind {
			case 0:
				*cut = i == me || j == me
			case 1:
				*cut = i == me // p can receive but not send
			case 2:
				*cut = j == me // p can send but not receive
			case 3:
				*cut = side>>i&1 != side>>j&1
			case 4:
				*cut = n.w.chance(3)
			case 5:
				*cut = i-j > 1 || j-i > 1
			case 6:
				*cut = i != me && j != me
			}
		}
	}
}

// until starts a fault that lasts for d, by storing the fault's expiry time in *end. When the fault expires, the label
// over is added to the trace, unless the fault was cancelled earlier.
func (p *proc) until(end *int64, d time.Duration, over string) {
	at := p.w.now + int64(d)
	*end = at
	p.after(d, func() {
		if *end == at {
			p.w.note(p.id, 0, over, 0, 0, 0)
		}
	})
}

func (n *nemesis) pause(p *proc) {
	n.w.injected("pauses")
	p.until(&p.pausedUntil, n.w.between(10*time.Millisecond, pick(n.w.rng, 100*time.Millisecond, 2*time.Second)),
		"awake")
}

// pauseLeader pauses the leader for longer than an election takes and keeps it partitioned after it resumes. The node
// then wrongly believes that it still leads, and clients can still reach it.
func (n *nemesis) pauseLeader(*proc) {
	for _, p := range n.w.procs {
		if !p.leads() {
			continue
		}
		n.w.injected("leaders paused")
		i := p.id - 1
		timeout := time.Duration(2*n.w.k.ElectionTicks) * n.w.k.Tick
		p.until(&p.pausedUntil, n.w.between(timeout, 3*timeout), "awake")
		n.w.net.heal()
		for j := range n.w.net.cut {
			n.w.net.cut[j][i] = true
			n.w.net.cut[i][j] = n.w.chance(2)
		}
	}
}

// transferLeadership makes the leader transfer leadership to a random node, as an operator does before maintenance.
func (n *nemesis) transferLeadership(*proc) {
	for _, p := range n.w.procs {
		if p.leads() {
			to := n.w.anyProc().id
			for _, r := range p.reps {
				r.d.HandOver(to)
			}
			p.poke()
		}
	}
}

// degradeLeader clogs the leaders' links, or makes them hand over at once. Few schedules stay calm for long enough that a
// leader reaches that verdict by itself.
func (n *nemesis) degradeLeader(successor *proc) {
	for _, p := range n.w.procs {
		switch {
		case !p.leads():
		case n.w.chance(4):
			n.clog(p)
		default:
			for _, r := range p.reps {
				r.d.Degrade(successor.id)
			}
			p.poke()
		}
	}
}

// cutOffClients cuts the leader off from its clients but not from its peers. The node remains the leader, so clients
// have to retry at other nodes.
func (n *nemesis) cutOffClients(*proc) {
	for _, p := range n.w.procs {
		if p.leads() {
			n.w.injected("leaders cut off from clients")
			p.until(&p.clientsCutUntil, n.w.between(10*time.Millisecond, time.Second), "clients reach it")
		}
	}
}

func (n *nemesis) stall(p *proc) {
	n.w.injected("disk stalls")
	p.until(&p.stalledUntil, n.w.between(50*time.Millisecond, pick(n.w.rng, 500*time.Millisecond, 3*time.Second)),
		"disk works again")
}

// sendBogusFrame delivers a frame with a valid CRC but impossible content, such as a ballot that would exhaust the
// counter, a slot far beyond the log, or a ballot that the sender does not own. The frame must not change the node's
// state (S18, docs/reference/faults.md F40).
func (n *nemesis) sendBogusFrame(p *proc) {
	if p.pausedUntil > n.w.now || n.w.k.Nodes == 1 {
		return
	}
	n.w.injected("senseless frames")
	r := p.reps[n.w.rng.IntN(len(p.reps))]
	r.startTurn()
	r.d.Turn(false)
	r.endTurn()
	if p.d.Err() != nil {
		return
	}
	before := r.d.Status()
	from := n.w.procs[(slices.Index(n.w.procs, p)+1)%n.w.k.Nodes].id
	if p.joined() && n.w.k.Standing && before.Promised == 0 {
		return // the node may await an invitation, and no frame reaches it before a handshake
	}
	far := wire.NewBallot(1<<31, from)
	m := []wire.Message{
		{Kind: wire.KindPrepare, Ballot: far, Slot: 1},
		{Kind: wire.KindHeartbeat, Ballot: far},
		{Kind: wire.KindPrepare, Ballot: wire.NewBallot(before.Promised.Counter()+1, p.id), Slot: 1},
		{Kind: wire.KindPrepare, Ballot: wire.NewBallot(before.Promised.Counter()+1, 60), Slot: 1},
		{Kind: wire.KindLearn, Ballot: wire.NewBallot(1, from), Slot: before.Chosen + wire.SlotsAheadMax + 1,
			Value: noop},
		{Kind: wire.KindAccept, Ballot: far, Slot: 1, Value: noop},
		{Kind: wire.KindReject, Ballot: before.Ballot | 1<<32 | wire.Ballot(p.id), Promised: far},
	}[n.w.rng.IntN(7)]
	m.Group, m.From = r.o.g, from
	p.handler(from, m.Encode(clusterID))
	r.startTurn()
	r.d.Turn(false)
	r.endTurn()
	after := r.d.Status()
	if after.Ignored > before.Ignored { // the frame was dropped, but any turn may send a resend that was due
		before.Resent = after.Resent
	}
	before.Basic, after.Basic = paxos.BasicStats{}, paxos.BasicStats{}
	before.Fast, after.Fast = paxos.FastStats{}, paxos.FastStats{}
	before.Ignored, after.Ignored, before.Stale, after.Stale = 0, 0, 0, 0
	before.AheadBytes, after.AheadBytes, before.Reads, after.Reads = 0, 0, 0, 0
	before.EvictedBytes = after.EvictedBytes // any turn evicts if other stages have borrowed the memory of the cache
	// Ignore the fields that client requests may have changed in the meantime.
	before.InFlight, after.InFlight, before.Last, after.Last, before.LogBytes, after.LogBytes = 0, 0, 0, 0, 0, 0
	before.LastVoted = after.LastVoted
	before.Chosen, before.Applied, before.Trimmed = after.Chosen, after.Applied, after.Trimmed
	if p.d.Err() == nil && before != after {
		n.w.fail("S18", p.id, m.Slot, "a bogus %v changed the state from %+v to %+v", m.Kind, before, after)
	}
}

var noop = func() wire.Batch {
	f := wire.NewNoopAccept()
	defer f.Release()
	b, err := wire.ParseBatch(append([]byte(nil), f.Bytes()[wire.AcceptHeadroom:]...))
	must(err)
	return b
}()

// tryEmptyDir checks that the node refuses to start on an empty directory (docs/reference/faults.md F32). The node then
// restarts on its real directory.
func (n *nemesis) tryEmptyDir(p *proc) {
	p.crash(false)
	empty := memfs.New()
	must(empty.MkdirAll(p.disk.snap))
	n.expectRefusal(p, empty, "an emptied directory",
		func(err error) bool { return errors.Is(err, wal.ErrNotBootstrapped) })
	n.w.injected("emptied directories refused")
	p.restartLater()
}

// tryDamagedLog checks that the node refuses to start if a record in the middle of its log is damaged
// (docs/reference/faults.md F17, F18, F19). It picks a record that is followed by an intact write group (a set of
// records written together). The later write proves that the record was durable, so the damage cannot be a torn tail.
//
// The damage is applied to a copy of the disk, because this fault must not take a node down permanently.
func (n *nemesis) tryDamagedLog(p *proc) {
	p.crash(false)
	image := p.disk.mem.Clone()
	if places := p.provenRecords(); len(places) > 0 {
		n.w.injected("starts on a damaged log")
		at := places[n.w.rng.IntN(len(places))]
		image.Corrupt(filepath.Join(p.disk.wal, filepath.Base(at.file)), func(b []byte) []byte {
			n.damage(b, at.from, at.to)
			return b
		})
		n.startOnImage(p, image, func(d inspect.Driver, err error) {
			switch {
			case errors.As(err, new(*wal.CorruptError)):
				n.w.counts["damaged logs refused"]++
			case errors.Is(err, syscall.EIO) && image.Bad(): // the start has come to an unreadable sector first
			case errors.As(err, new(*snapshot.Error)) && p.lossState.newLoss: // or to a decayed checkpoint
			case err == nil && n.w.relaxed() && d.Verdict().Torn:
				// If the log is not synced on every write, damage in the middle can look like an interrupted final
				// write (a torn tail). The node may report it as such.
				n.w.counts["damaged logs cut"]++
			default:
				n.w.fail("S15", p.id, 0, "did not report a damaged log as corrupt; the start returned %v", err)
			}
		})
	}
	p.restartLater()
}

// damage corrupts b[from:to]. It flips one bit, or overwrites the part of one sector that lies in the range with zeros,
// misplaced data or random bytes.
func (n *nemesis) damage(b []byte, from, to int64) {
	bit := from + n.w.rng.Int64N(to-from)
	first := max(from, bit/vfs.SectorSize*vfs.SectorSize)
	sector := b[first:min(to, first/vfs.SectorSize*vfs.SectorSize+vfs.SectorSize)]
	was := string(sector)
	switch n.w.rng.IntN(4) {
	case 0:
		clear(sector)
	case 1:
		copy(sector, b[n.w.rng.Int64N(from+1):])
	case 2:
		for i := range sector {
			sector[i] = byte(n.w.rng.Uint32())
		}
	}
	if string(sector) == was {
		b[bit] ^= 1 << n.w.rng.IntN(8)
	}
}

// tryDamagedSnapshot flips a bit in the newest snapshot on a copy of the disk. The node must skip that snapshot and
// either start from an older one plus the log, or report that slots are missing (docs/reference/faults.md F17, F27).
func (n *nemesis) tryDamagedSnapshot(p *proc) {
	p.crash(false)
	image := p.disk.mem.Clone()
	names, err := image.List(p.disk.snap)
	must(err)
	newest := ""
	for _, name := range names { // the names are sorted, so the slots ascend
		if _, _, ok := snapshot.ParseName(name); ok {
			newest = name
		}
	}
	if newest != "" {
		n.w.injected("starts on a damaged snapshot")
		image.Corrupt(filepath.Join(p.disk.snap, newest), func(b []byte) []byte {
			if len(b) > 0 { // a power loss may have left the file empty
				b[n.w.rng.IntN(len(b))] ^= 1 << n.w.rng.IntN(8)
			}
			return b
		})
		n.startOnImage(p, image, func(d inspect.Driver, err error) {
			switch {
			case err == nil:
				n.w.counts["damaged snapshots passed over"]++
				n.applyRecovered(p, d)
			case errors.As(err, new(*engine.MissingError)):
				n.w.counts["damaged snapshots refused"]++
			case p.hasDamage() && isRefusal(err): // an earlier fault has also damaged this disk
				n.w.counts["damaged snapshots beside decayed logs refused"]++
			default:
				n.w.fail("S15", p.id, 0, "unexpected error when starting with a damaged snapshot: %v", err)
			}
		})
	}
	p.restartLater()
}

// applyRecovered applies the slots that d recovered from a copy of p's disk, and checks the resulting state.
func (n *nemesis) applyRecovered(p *proc, d inspect.Driver) {
	for i, g := range d.Groups() {
		for at := wire.Slot(0); ; g.Apply() {
			if digest := g.Digest(); digest.Applied != at {
				n.w.oracles[i].applied(p, at, digest)
				at = digest.Applied
			}
			if !g.ApplyDue() {
				break
			}
		}
	}
}

// expectRefusal starts the node on another disk image and checks that it fails with the expected error.
func (n *nemesis) expectRefusal(p *proc, image *memfs.FS, what string, expected func(error) bool) {
	n.startOnImage(p, image, func(_ inspect.Driver, err error) {
		if err == nil || !expected(err) {
			n.w.fail("S15", p.id, 0, "did not refuse %s as expected; the start returned %v", what, err)
		}
	})
}

// startOnImage briefly starts the node on another disk image and passes the result to fn. All frames that the node
// sends are dropped.
func (n *nemesis) startOnImage(p *proc, image *memfs.FS, fn func(d inspect.Driver, err error)) {
	own, known := p.disk.mem, p.disk.known
	p.disk.mem, p.disk.known, p.disk.copied = image, n.w.newDurable(), true
	p.fs = &diskFS{FS: image, d: p.disk, calm: true}
	p.port = &port{p: p, dead: true}
	p.reps = p.newReplicas()
	d, err := inspect.NewDriver(p.config(false), p.w.k.Limits, p.driverConfig())
	fn(d, err)
	p.fs.dead = true
	if d != nil {
		_ = d.Close() // errors are expected because the disk is detached
	}
	p.disk.mem, p.disk.known, p.disk.copied = own, known, false
}
