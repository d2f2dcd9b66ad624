package own

import (
	"context"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/paxos"
)

// A step that timed out counts as livelocked if the nodes had at least this many duels during it. Proposers that make
// progress without back-off have about three for each slot.
const (
	livelockDuels        = 100
	livelockDuelsPerSlot = 10
)

// Livelock holds what the nodes counted during a step that timed out. It is the error of a run that livelocked before
// its load. A later livelock leaves a result; see LivelockOf.
type Livelock struct {
	Duels uint64 // ballots preempted by a higher ballot
	Slots uint64 // slots by which the log advanced
}

func (l *Livelock) Error() string {
	return "bench: the proposers livelocked before the load: " + l.Evidence() + "; use --backoff random or distinguished"
}

// Unwrap returns client.ErrTimeout, because the step timed out.
func (l *Livelock) Unwrap() error { return client.ErrTimeout }

// Evidence describes the counts.
func (l *Livelock) Evidence() string {
	return fmt.Sprintf("%s ballots were preempted while the log advanced by %s slots", result.Count(float64(l.Duels)),
		result.Count(float64(l.Slots)))
}

func (l *Livelock) addTo(out *result.Result) {
	runner.Figure(out, "livelock_duels", l.Duels)
	runner.Figure(out, "livelock_slots", l.Slots)
	runner.Note(out, "the proposers livelocked during the audit: %s", l.Evidence())
}

// LivelockOf returns the livelock that cut r's audit short, or nil if there was none.
func LivelockOf(r *result.Result) *Livelock {
	duels := r.Figures["livelock_duels"]
	slots := r.Figures["livelock_slots"]
	if len(duels) == 0 || len(slots) == 0 {
		return nil
	}
	return &Livelock{Duels: uint64(duels[0]), Slots: uint64(slots[0])}
}

// duelReading is one reading of the counters that reveal a livelock.
type duelReading struct {
	duels   map[int]uint64 // by node index; a node that did not answer is missing
	applied uint64         // the highest slot that any node has applied
}

// livelockSince returns the livelock between two readings, or nil if they do not show one.
func (d duelReading) livelockSince(before duelReading) *Livelock {
	l := &Livelock{Slots: d.applied - min(before.applied, d.applied)}
	for node, duels := range d.duels {
		if earlier, ok := before.duels[node]; ok && duels > earlier {
			l.Duels += duels - earlier
		}
	}
	if l.Duels < max(livelockDuels, livelockDuelsPerSlot*l.Slots) {
		return nil
	}
	return l
}

// readDuels returns an empty reading unless the run has asked for proposers without back-off. With any other settings
// a livelock is a bug, and the run must fail and keep its data.
func (r *Subject) readDuels(ctx context.Context) duelReading {
	d := duelReading{duels: map[int]uint64{}}
	e := &r.config.Engine
	if r.cluster == nil || e.Mode != paxos.ModeBasic.String() || e.Backoff != "none" {
		return d
	}
	firstGroup := r.nodes // a status covers only that group, so the metrics must too
	firstGroup.Groups = 1
	statuses, errs := firstGroup.Statuses(ctx)
	for i, s := range statuses {
		if errs[i] != nil {
			continue
		}
		d.applied = max(d.applied, uint64(s.Applied))
		if m, err := firstGroup.Metrics(ctx, i, false); err == nil {
			d.duels[i] = countsOf(&m).instances.Duels
		}
	}
	return d
}

// duelWatch tells a livelock from the other causes of a timeout.
type duelWatch struct {
	before   duelReading // taken at the start of the current step
	livelock *Livelock   // nil unless one was found
}

// check is called when a step has timed out. It reports whether a livelock explains that.
func (w *duelWatch) check(now duelReading) bool {
	w.livelock = now.livelockSince(w.before)
	return w.livelock != nil
}

// restart starts a step at which the nodes count from zero again, with their logs at the slot applied.
func (w *duelWatch) restart(nodes int, applied uint64) {
	w.before = duelReading{duels: map[int]uint64{}, applied: applied}
	for i := range nodes {
		w.before.duels[i] = 0
	}
}

// Livelocked implements runner.Livelocked.
func (r *Subject) Livelocked() bool { return r.duels.livelock != nil }

// pinForDuel keeps a client of the duel scenario at its first node. A client normally leaves a node that is slow to
// answer, so on a busy machine all of them can end up at one node, which then has no proposer to duel with.
func (c *Config) pinForDuel(cc *client.Config) {
	duel := c.Name == "scenario" && len(c.Faults) == 0 // all other runs of scenarios have faults
	if !duel || c.Engine.Backoff == "distinguished" {
		return
	}
	cc.Addrs = cc.Addrs[:1]
	cc.AttemptTimeout = 10 * time.Second // a command's default timeout
}
