package identity

import (
	"testing"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// Without a handshake, a node is not told that a peer has been rolled back. An old answer of that peer must not raise the
// level, and no entry of the new level may be proposed until each member's directory refuses older builds.
func TestExchangeWithRollback(t *testing.T) {
	members, nodes := []wire.NodeID{1, 2, 3}, map[wire.NodeID]*Exchange{}
	for _, id := range members {
		nodes[id] = NewExchange(id, vfs.OS(), &Agreement{Dir: t.TempDir(), Stored: Stored{Level: feature.Lowest}})
	}
	x := nodes[1]
	round := func(upgraded ...wire.NodeID) {
		for _, id := range upgraded {
			if ask := x.Ask(id); ask != "" {
				nodes[id].Receive(1, ask)
				nodes[id].RaiseLevel(members, false, noLimit)
				reply, _ := nodes[id].Receive(1, ask)
				x.Receive(id, reply)
			}
		}
		x.RaiseLevel(members, true, noLimit)
	}
	round(2)
	if round(3); x.a.Level() != feature.Lowest {
		t.Fatal("the level has risen, although node 2 has been rolled back")
	}
	if round(2, 3); x.a.Level() != Level {
		t.Fatal("the level has not risen")
	}
	if round(3); x.Levels(members).Level != feature.Lowest {
		t.Error("node 2 counts as raised before it has stored the level")
	}
	if round(2); x.Levels(members).Level != Level || x.Ask(2) != "" {
		t.Error("the exchange has not ended")
	}
}

// Nodes that were restored from different backups have different states, and must not form a cluster.
func TestExchangeComparesBackups(t *testing.T) {
	for origin, want := range map[string]bool{"a": false, "b": true, NoOrigin: false, "": false} {
		x := NewExchange(1, vfs.OS(), &Agreement{Own: Descriptor{Origin: "a"}})
		x.Receive(2, NewExchange(2, vfs.OS(), &Agreement{Own: Descriptor{Origin: origin}}).Ask(1))
		if x.Refuses(2) != want || x.Answered(2) == want {
			t.Errorf("origin %q: refused: %v, answered: %v", origin, x.Refuses(2), x.Answered(2))
		}
	}
}

// Without a handshake too, a node without data must have exactly its peer's name, unless it runs no state machine.
func TestExchangeComparesNames(t *testing.T) {
	for _, c := range []struct {
		voted     bool
		auxiliary string
		refused   bool
	}{{false, "none", true}, {true, "none", false}, {false, "2", false}} {
		member := NewExchange(1, vfs.OS(), &Agreement{Own: Descriptor{Auxiliary: c.auxiliary}})
		named := NewExchange(2, vfs.OS(), &Agreement{Own: Descriptor{Auxiliary: c.auxiliary, StateMachine: "kv"}})
		member.Voted()
		if c.voted {
			named.Voted()
		}
		reply, _ := member.Receive(2, named.Ask(1))
		named.Receive(1, reply)
		if member.Refuses(2) != c.refused || named.Refuses(1) != c.refused {
			t.Errorf("%+v: the member refuses: %v, and the other node: %v", c, member.Refuses(2), named.Refuses(1))
		}
	}
}
