package explore

import (
	"reflect"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestScopes explores the small scopes exhaustively. It catches orderings of messages, losses, duplicates, syncs and
// crashes that random seeds miss, and that make nodes disagree or stop all progress. It also checks that events such as
// takeovers, holes and restarts occurred, because a search without them would prove little.
func TestScopes(t *testing.T) {
	testutil.Slow(t)
	before := wire.Outstanding()
	seen := map[string]uint64{}
	scopes, few := []string{"one", "takeover", "watermark", "gap", "collide"}, raceEnabled || !testutil.LongEnabled()
	if few {
		scopes = scopes[:1]
	}
	for _, name := range scopes {
		t.Run(name, func(t *testing.T) {
			c, err := Find(name)
			if err != nil {
				t.Fatal(err)
			}
			r := Run(Options{Scope: c, Ends: 300})
			t.Log(r)
			if r.Violation != nil {
				t.Fatalf("%v\n%s", r.Violation, strings.Join(r.Trace, "\n"))
			}
			if !r.Exhausted || r.Ends == 0 {
				t.Errorf("exhausted: %v %s, %d ends", r.Exhausted, r.Why, r.Ends)
			}
			for what, n := range r.Counts {
				seen[what] += n
			}
		})
	}
	for _, what := range []string{
		"elections won", "elections won with votes found", "holes filled", "leaderships lost", "slots learned",
		"restarts with a durable ballot", "restarts with durable votes", "restarts that lost records",
		"states with two candidates or leaders",
		"collisions", "slots settled late", "slots promised alone", "values displaced",
	} {
		if seen[what] == 0 && !few {
			t.Errorf("event %q never occurred", what)
		}
	}
	if left := wire.Outstanding() - before; left != 0 {
		t.Errorf("%d buffers were never released", left)
	}
}

// TestReductions checks that no reduction drops states that matter. With any one reduction disabled, a scope must reach
// the same verdict and visit at least as many states. TestPlanted complements it by checking that bugs are still found
// with all reductions enabled.
func TestReductions(t *testing.T) {
	testutil.Long(t)
	crashes := 1
	if raceEnabled {
		crashes = 0
	}
	t.Run("multi", func(t *testing.T) {
		reductions(t, Scope{Nodes: 3, Campaigns: []int{0, 1}, Values: []int{1}, Slots: 2, Crashes: crashes,
			Repeats: Any, Led: true})
	})
	t.Run("fast", func(t *testing.T) {
		reductions(t, Scope{Nodes: 3, Values: []int{1}, Slots: 2, Crashes: crashes, Repeats: Any, Led: true,
			Fast: true})
	})
}

func reductions(t *testing.T, c Scope) {
	all := Run(Options{Scope: c, Ends: -1})
	for what, r := range map[string]Reductions{
		"unread fields": {Stale: true, Sync: true}, "stale fields": {Unread: true, Sync: true},
		"disks finish": {Unread: true, Stale: true},
	} {
		less := Run(Options{Scope: c, Ends: -1, Reductions: &r})
		t.Logf("all %d states, without %s %d", all.States, what, less.States)
		if all.Violation != nil || less.Violation != nil || !all.Exhausted || !less.Exhausted {
			t.Errorf("without %s: %v, %s; with it %v, %s", what, less.Violation, less.Why, all.Violation, all.Why)
		}
		if less.States < all.States {
			t.Errorf("without %s there are fewer states: %d, with it %d", what, less.States, all.States)
		}
	}
}

// TestFieldsAreMet checks that every field named in the tables in encode.go exists in the core. Otherwise, renaming a
// field would silently disable its entry.
func TestFieldsAreMet(t *testing.T) {
	c := Scope{Nodes: 3}
	v := newInterner(&c, AllReductions, nil)
	e := newEncoder(&c, v, AllReductions)
	replica := paxos.New(paxos.Config{Cluster: 1, Group: 1, Self: 1, Nodes: []wire.NodeID{1, 2, 3},
		Mode: paxos.ModeFast}, nil)
	defer replica.Close()
	seen := map[reflect.Type]bool{}
	for _, typ := range append(coreTypes(reflect.TypeFor[paxos.Replica](), seen),
		coreTypes(fastOf(replica).Type(), seen)...) {
		e.plan(typ)
	}
	for name := range leftOut {
		if !e.met[name] {
			t.Errorf("leftOut lists %s, which is not a field of the core", name)
		}
	}
	for name := range idle {
		if !e.met[name] {
			t.Errorf("idle lists %s, which is not a field of the core", name)
		}
	}
	for name := range special {
		if !e.met[name] {
			t.Errorf("special lists %s, which is not a field of the core", name)
		}
	}
}

// coreTypes returns the struct types of package paxos that are reachable from t.
func coreTypes(t reflect.Type, seen map[reflect.Type]bool) (list []reflect.Type) {
	if seen[t] {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Slice, reflect.Array, reflect.Pointer:
		return coreTypes(t.Elem(), seen)
	case reflect.Struct:
		if !strings.HasSuffix(t.PkgPath(), "engine/paxos") {
			return nil
		}
		list = append(list, t)
		for i := range t.NumField() {
			list = append(list, coreTypes(t.Field(i).Type, seen)...)
		}
	}
	return list
}

// TestRepeats checks that exploring a scope twice gives the same counts, so that findings are reproducible.
func TestRepeats(t *testing.T) {
	testutil.Long(t)
	c, err := Find("takeover")
	if err != nil {
		t.Fatal(err)
	}
	a, b := Run(Options{Scope: c, Ends: -1}), Run(Options{Scope: c, Ends: -1})
	if a.States != b.States || a.Transitions != b.Transitions || a.NodeStates != b.NodeStates ||
		!reflect.DeepEqual(a.Counts, b.Counts) {
		t.Errorf("first %v\nthen %v", a, b)
	}
}

// TestBlankedFieldsAreUnread checks that the core does not read the message fields that message.go clears. It repeats
// each delivery in a scope with other values in those fields, and expects the same resulting state.
func TestBlankedFieldsAreUnread(t *testing.T) {
	testutil.Long(t)
	c, err := Find("takeover")
	if err != nil {
		t.Fatal(err)
	}
	s := &search{o: &Options{Scope: c, Ends: -1, BytesMax: 1 << 30}, rep: &Report{}, holds: map[[maxNodes]uint32]bool{}}
	s.s = newSpace(&c, AllReductions, nil)
	defer s.s.v.close()
	s.set.init()
	s.set.add(0, 0)
	s.walk()
	tried := 0
	for i := range s.s.taken {
		for k := range s.s.taken[i] {
			at, id := nodeState(k>>32), msgID(k&0xffffffff>>1)
			m := s.s.v.messages[id].m
			switch m.Kind {
			case wire.KindPrepare, wire.KindAccepted:
				m.Chosen = 1
			case wire.KindReject:
				m.Chosen, m.Slot = 1, 2
			default:
				continue
			}
			tried++
			f := m.Encode(clusterID)
			n, other := s.s.materialize(i, at), s.s.materialize(i, at)
			n.perform(input{op: opDeliver, arg: uint16(id)})
			if err := wire.DecodeMessage(f, &m); err != nil {
				t.Fatal(err)
			}
			other.r.Step(&m)
			other.collect()
			if string(n.encode(s.s.enc, s.s.disks[i])) != string(other.encode(s.s.enc, s.s.disks[i])) {
				t.Errorf("node %d: %s has a different effect when its chosen prefix or slot is changed", i+1,
					m.Text(payload))
			}
			f.Release()
			n.close()
			other.close()
		}
	}
	if tried == 0 {
		t.Error("no message with cleared fields was delivered")
	}
	t.Logf("%d arrivals", tried)
}
