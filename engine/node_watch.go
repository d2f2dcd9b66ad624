package engine

import (
	"log/slog"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// With several groups, those in which nothing happens rest (paxos.Replica.Restful): their loops have no ticks, and their leaders send no heartbeats. What
// they would notice by themselves, one goroutine notices for all: the watcher.
//
//   - It knows which other nodes are up, because each node that leads any group keeps one of them awake, the beacon.
//   - It wakes the groups that are concerned when a node falls silent or comes back.
//   - It gives ticks to the groups that are awake, and to so many at a time that the node can do what they ask for. Otherwise thousands of groups that
//     elect leaders at once would keep each other from it.
type watcher struct {
	on    bool // there are several groups
	rests bool // they may rest: not with leases, whose heartbeats each group needs, nor where there are no leaders

	mu     sync.Mutex                  // of those who add to all
	all    atomic.Pointer[[]*attendee] // every node that was ever heard of
	up     atomic.Pointer[[]wire.NodeID]
	beacon atomic.Uint32 // group; 0: none is led here
	closed atomic.Bool   // the founding is known to be closed: leaders have to say so in their groups

	awake  []atomic.Uint64 // a bit for each group, by id-1; the loops'
	ticks  uint64
	cursor int // the group that is next among those that are not the first
	led    [2]lead
}

// attendee is another node, as it is heard of.
type attendee struct {
	id    wire.NodeID
	heard atomic.Bool // since the last tick

	// The watcher's:
	away    bool
	silent  int    // ticks
	signs   int    // of life, in ticks
	longest [2]int // ticks between two signs, in this period and the one before
}

// attendeesMax bounds the nodes that the watcher knows. Groups with others never rest.
const attendeesMax = 4 * wire.NodesMax

func (w *watcher) start(c *Config) {
	w.on = c.Groups > 1
	w.rests = w.on && c.Mode == paxos.ModeMulti && c.Lease == 0
	w.awake = make([]atomic.Uint64, (max(c.Groups, 0)+63)/64)
	w.all.Store(&[]*attendee{})
	w.up.Store(&[]wire.NodeID{})
}

// heard notes a sign of life.
func (w *watcher) heard(id wire.NodeID) {
	if !w.rests {
		return
	}
	for _, a := range *w.all.Load() {
		if a.id == id {
			if !a.heard.Load() {
				a.heard.Store(true)
			}
			return
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	all := *w.all.Load()
	if len(all) < attendeesMax && !slices.ContainsFunc(all, func(a *attendee) bool { return a.id == id }) {
		a := &attendee{id: id, away: true}
		a.heard.Store(true)
		all = append(slices.Clone(all), a)
		w.all.Store(&all)
	}
}

// watchAll is the watcher's goroutine.
func (n *Node) watchAll() {
	ticker := time.NewTicker(n.c.Tick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			n.watch()
			if n.watcher.rests {
				n.giveTicks()
			}
		case <-n.stopping:
			return
		}
	}
}

// watch is a tick of the watcher.
func (n *Node) watch() {
	w := &n.watcher
	if !w.on {
		return
	}
	w.ticks++
	if w.ticks%vacateTicks == 0 {
		n.vacate()
	}
	if !w.rests {
		return
	}
	back, gone := n.callRoll()
	for _, id := range back { // it may have missed something
		for _, g := range n.groups {
			if g.ledHere() {
				g.mailbox.PutUrgent(event{kind: eventBack, peer: id})
			}
		}
	}
	for _, id := range gone {
		if !plant.Is(plant.RestsBesideDead) {
			n.peerGone(id) // also tells leaders, who may have lost their quorum
		}
	}
	if !w.closed.Load() {
		if book := n.standing.Load(); book != nil && book.Own().Flags&transport.Closed != 0 {
			w.closed.Store(true)
			for _, g := range n.groups {
				if g.ledHere() {
					g.nudge()
				}
			}
		}
	}
	n.light()
	n.remind()
	if w.ticks%snapshotRetryTicks == 0 {
		now := lead{}
		for _, g := range n.groups {
			g.retrySnapshot(g.logBytes.Load(), wire.Slot(g.applied.Load()))
			switch wire.NodeID(g.leader.Load()) {
			case n.c.Node:
				now.own++
			case 0:
				now.nobody++
			}
		}
		w.tell(n.log, now)
	}
}

// vacateTicks is how often groups are asked to leave old segments of the log, vacateMost how many at a time.
const (
	vacateTicks = 5
	vacateMost  = 16
)

// vacate has groups replace their part of the oldest segment by a snapshot. One that writes little would do so late, and keep until then all that the
// others have written.
func (n *Node) vacate() {
	asked := 0
	for _, id := range n.wal.Holders() {
		g := n.Group(id)
		if g == nil || n.c.auxiliary() || g.snapshots.Fault() != "" && n.watcher.ticks%snapshotRetryTicks != 0 {
			continue
		}
		if g.vacate() {
			if asked++; asked == vacateMost {
				return
			}
		}
	}
}

// lead is how many groups this node leads, and how many have no leader as far as it knows.
type lead struct{ own, nobody int }

// tell logs how many groups are led, when that has changed and stands still again.
func (w *watcher) tell(log *slog.Logger, now lead) {
	if now == w.led[0] && now != w.led[1] {
		log.Info("leading", "groups", now.own, "without_leader", now.nobody)
		w.led[1] = now
	}
	w.led[0] = now
}

// ticksMost is how many groups have ticks at a time. One half goes to those with the lowest ids, which are the same ones on all nodes, so that they get
// done. The other half goes round.
const ticksMost = 512

// giveTicks gives a tick to groups that are awake. One that has not taken its last tick yet gets no other: the node is busy.
func (n *Node) giveTicks() {
	w, left := &n.watcher, ticksMost/2
	first := 0 // behind those that got one
	give := func(g *Group) {
		if !g.tickDue.Swap(true) {
			g.nudge()
		}
		left--
	}
	for i := w.next(0); i >= 0 && left > 0; i = w.next(first) {
		give(n.groups[i])
		first = i + 1
	}
	left += ticksMost / 2
	for i := w.next(max(first, w.cursor)); i >= 0 && left > 0; i = w.next(w.cursor) {
		give(n.groups[i])
		w.cursor = i + 1
	}
	if left > 0 {
		w.cursor = 0
	}
}

// next returns the first group from index i on that is awake; -1: there is none.
func (w *watcher) next(i int) int {
	for word := i / 64; word < len(w.awake); word++ {
		b := w.awake[word].Load()
		if word == i/64 {
			b &= ^uint64(0) << (i % 64)
		}
		if b != 0 {
			return word*64 + bits.TrailingZeros64(b)
		}
	}
	return -1
}

// wake notes whether a group needs ticks.
func (w *watcher) wake(id wire.GroupID, on bool) {
	word, bit := &w.awake[(id-1)/64], uint64(1)<<((id-1)%64)
	if on {
		word.Or(bit)
	} else {
		word.And(^bit)
	}
}

// callRoll notices who has come back, and who has fallen silent.
func (n *Node) callRoll() (back, gone []wire.NodeID) {
	w := &n.watcher
	var up []wire.NodeID
	for _, a := range *w.all.Load() {
		if a.heard.Swap(false) {
			if a.away {
				back, a.away = append(back, a.id), false
			}
			a.note(a.silent + 1)
			a.silent = 0
		} else if a.silent++; !a.away && a.silent >= a.patience(&n.c) {
			gone, a.away = append(gone, a.id), true
		}
		if !a.away {
			up = append(up, a.id)
		}
	}
	if len(back)+len(gone) > 0 {
		w.up.Store(&up)
	}
	return back, gone
}

// attendancePeriod is the number of signs of life after which what was measured before begins to be forgotten: half a minute's, at least.
const attendancePeriod = 1500

// note notes how many ticks lay between two signs of life.
func (a *attendee) note(ticks int) {
	if a.signs++; a.signs%attendancePeriod == 0 {
		a.longest[0], a.longest[1] = 0, a.longest[0]
	}
	a.longest[0] = max(a.longest[0], ticks)
}

// patience is how many ticks of silence are too long. Like a follower's (paxos/silence.go) it follows what was measured.
func (a *attendee) patience(c *Config) int {
	most := c.ElectionTicks + c.ElectionTicks/2
	if c.silenceTicks == 0 || a.signs < attendancePeriod/10 {
		return most
	}
	return min(most, max(c.silenceTicks, 4*max(a.longest[0], a.longest[1])))
}

// light keeps one of the groups that this node leads awake. Its heartbeats tell the others that the node is up.
func (n *Node) light() {
	w := &n.watcher
	if b := w.beacon.Load(); b != 0 && n.groups[b-1].ledHere() || b == 0 && w.ticks%8 != 0 {
		return
	}
	i := slices.IndexFunc(n.groups, (*Group).ledHere)
	w.beacon.Store(uint32(i + 1)) // others rest when there is one
	if i >= 0 {
		n.groups[i].nudge()
	}
}

// remindTicks is how often a resting leader looks whether it is time to hand over to the favourite.
const remindTicks = 128

// remind gives a turn to this tick's share of those leaders.
func (n *Node) remind() {
	for i := int(n.watcher.ticks % remindTicks); i < len(n.groups); i += remindTicks {
		if g := n.groups[i]; g.awaits.Load() {
			g.nudge()
		}
	}
}

func (g *Group) ledHere() bool { return wire.NodeID(g.leader.Load()) == g.node.c.Node }

// retrySnapshot has the applier look whether a snapshot is due, although no slot is applied.
func (g *Group) retrySnapshot(logBytes int64, applied wire.Slot) {
	if g.snapshots.Overdue(logBytes, applied) && !g.snapAsked.Swap(true) {
		g.applier.put(applyItem{kind: applySnapshot})
	}
}

// restKnown reports whether these nodes know that groups rest. Builds without read replicas do not, and would elect another leader.
func (n *Node) restKnown(nodes []wire.NodeID) bool {
	book := n.standing.Load()
	return book == nil || book.WithoutReadReplicas(nodes) == 0
}
