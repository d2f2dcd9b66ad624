package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestWrongChecksumUnderLoad shows a busy leader one wrong log checksum, which no fault of a schedule does. The leader must
// stop voting until a majority has confirmed its log, and the oracle checks its lease and its open slots meanwhile.
func TestWrongChecksumUnderLoad(t *testing.T) {
	for _, seed := range []uint64{1, 2, 3, 5, 6, 7} { // the others don't compare checksums
		w := newWorld(Options{Seed: seed, Nodes: 3, Knobs: func(k *Knobs) {
			k.Mode = paxos.ModeMulti
			k.Quorums = paxos.Quorums{}
			k.Changes = false
			k.SnapshotBytes = 1 << 30
			k.Lease = time.Duration(2*k.ElectionTicks) * k.Tick
		}})
		await := func(what string, done func() bool) {
			if !w.runUntil(w.now+int64(time.Minute), done) {
				t.Fatalf("seed %d: timed out until %s: %s", seed, what, w.roles())
			}
		}
		w.net.calm = true
		w.start()
		w.nemesis.over = true
		o := w.oracles[0]
		await("there is a busy leader", func() bool { return o.prefix > 20 && w.leaderOf(o) != nil })
		p := w.leaderOf(o)
		checks := func() bool { return strings.Contains(p.reps[0].d.Status().Suspect, "different values") }
		m := wire.Message{Kind: wire.KindSum, Group: 1, From: p.id%3 + 1, Slot: p.reps[0].d.Status().Chosen, Round: 0xbad}
		p.handler(m.From, m.Encode(clusterID))
		p.poke()
		await("it stops voting", checks)
		await("it votes again, and the cluster goes on", func() bool { return !checks() && o.prefix > m.Slot+40 })
		w.linearizable()
		w.close()
	}
}
