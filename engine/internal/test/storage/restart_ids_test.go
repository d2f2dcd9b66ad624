package storage

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// TestIdentifiersAreNotReused checks the numbers by which a node matches replies to its requests, and votes to its
// values. If a restarted node used one again, a late reply to its previous run would confirm a stale read, or return
// another command's result. The simulator gives each run a new seed, but here every run has the same Config.
func TestIdentifiersAreNotReused(t *testing.T) {
	for mode, want := range map[paxos.Mode][]string{
		paxos.ModeMulti: {"ReadIndex", "Forward"},
		paxos.ModeBasic: {"Heartbeat", "tag"},
		paxos.ModeFast:  {"Heartbeat", "tag"},
	} {
		t.Run(mode.String(), rig.Virtual(func(t *testing.T) {
			ids, run := &identifiers{t: t, meaning: map[string]string{}, kinds: map[string]bool{}}, 0
			c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
				if c.Mode = mode; c.Node == 3 {
					run++
					c.Transport = idTap{c.Transport, ids, fmt.Sprint("run ", run)}
				} else if mode == paxos.ModeMulti {
					c.ElectionTicks /= 3 // node 3 must follow
				}
			})
			for i := range 4 {
				g := c.Nodes[3].Group(1)
				if _, err := g.Do(t.Context(), fmt.Append(nil, i)); err != nil {
					t.Fatal(err)
				}
				if err := g.ReadBarrier(t.Context()); err != nil {
					t.Fatal(err)
				}
				c.Stop(3)
				c.Start(3)
			}
			rig.Parts(c.Nodes[3]).Admission.StartRecovery("a test says so")
			for range 3 { // the recovery never ends, because idTap drops its requests
				time.Sleep(time.Second)
				c.Stop(3)
				c.Start(3)
			}
			c.Close()
			for _, kind := range append(want, "Back", "HealRequest") {
				if !ids.kinds[kind] {
					t.Errorf("node 3 sent no %s, only %v", kind, ids.kinds)
				}
			}
		}))
	}
}

// identifiers records what each identifier has stood for.
type identifiers struct {
	t       *testing.T
	mu      sync.Mutex
	meaning map[string]string
	kinds   map[string]bool
}

func (ids *identifiers) use(kind string, id uint64, meaning string) {
	if id == 0 {
		return
	}
	ids.mu.Lock()
	defer ids.mu.Unlock()
	key := fmt.Sprint(kind, " ", id)
	if was, ok := ids.meaning[key]; ok && was != meaning {
		ids.t.Errorf("%s stands for %q and for %q", key, was, meaning)
	}
	ids.meaning[key], ids.kinds[kind] = meaning, true
}

// idTap is the transport of one run of a node. It records the identifiers in the frames that the node sends.
type idTap struct {
	transport.Transport
	ids *identifiers
	run string
}

func (p idTap) Send(to wire.NodeID, f *wire.Buffer) bool {
	var m wire.Message
	if wire.DecodeMessage(f, &m) == nil {
		switch m.Kind {
		case wire.KindBack, wire.KindReadIndex, wire.KindHeartbeat:
			p.ids.use(m.Kind.String(), m.Round, p.run)
		case wire.KindForward:
			if request, _, _, err := wire.DecodePropose(m.Data); err == nil {
				p.ids.use("Forward", request, p.run)
			}
		case wire.KindHealRequest:
			it := wire.IterIncarnations(m.Incarnations)
			in, _ := it.Next()
			p.ids.use("HealRequest", in.Number, p.run)
			f.Release()
			return false
		case wire.KindAccept:
			p.ids.use("tag", m.Value.Tag(), fmt.Sprintf("%x", m.Value.Bytes()))
		}
	}
	return p.Transport.Send(to, f)
}
