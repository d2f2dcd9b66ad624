package own

import (
	"context"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/hidden"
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
	return "bench: the proposers livelocked before the load: " + l.Evidence()
}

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
	duels   map[int]uint64 // by node index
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

// readDuels returns an empty reading unless the run is the duel scenario's without back-off, and every node answers. In
// all other cases a timeout must fail the run and keep its data.
func (r *Subject) readDuels(ctx context.Context) duelReading {
	d := duelReading{duels: map[int]uint64{}}
	if r.cluster == nil || !hidden.In(&r.config.Load).Duel || r.config.Engine.Backoff != "none" {
		return d
	}
	firstGroup := r.nodes // a status covers only that group, so the metrics must too
	firstGroup.Groups = 1
	statuses, errs := firstGroup.Statuses(ctx)
	for i, s := range statuses {
		if errs[i] != nil {
			return duelReading{}
		}
		m, err := firstGroup.Metrics(ctx, i, false)
		if err != nil {
			return duelReading{}
		}
		d.applied = max(d.applied, uint64(s.Applied))
		d.duels[i] = countsOf(&m).instances.Duels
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

// restart resets the baseline, because restarted nodes count duels from zero. applied is their last applied slot.
func (w *duelWatch) restart(nodes int, applied uint64) {
	w.before = duelReading{duels: map[int]uint64{}, applied: applied}
	for i := range nodes {
		w.before.duels[i] = 0
	}
}

// Livelocked implements runner.Livelocked.
func (r *Subject) Livelocked() bool { return r.duels.livelock != nil }

// pinForDuel keeps a client at its first node if l is a duel; see load.Plan.Duel.
func pinForDuel(l *load.Config, c *client.Config) {
	if hidden.In(l).Duel {
		c.Addrs = c.Addrs[:1]
		c.AttemptTimeout = 10 * time.Second // a command's default timeout
	}
}
