package typed

import (
	"encoding/json"
	"errors"
	"math/big"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

type account struct{ Sum int }
type widerAccount struct{ Sum, New int }

// bank returns a build with the command "add". migrate may be nil.
func bank[S any](version, min int, migrate func(*S, Env), add func(*S, Env, int) int) program {
	app := New[S]()
	if migrate != nil {
		app.Migrate(1, migrate)
	}
	NewCommand(app, "add", func(s *S, env Env, n int) (int, error) { return add(s, env, n), nil })
	return program{app.NewStateMachine, version, min}
}

func addToSum(s *account, _ Env, n int) int {
	s.Sum += n
	return s.Sum
}

var _, addCall = declaring[account, int]("add")
var plainBank = bank(0, 0, nil, addToSum)

// add expects a result of the command "add", and waits until all nodes have executed it.
func (c *cluster) add(n, want int) {
	c.t.Helper()
	if got, err := addCall.Do(c.t.Context(), c.group(1), n); got != want || err != nil {
		c.t.Fatalf("adding %d gives %d, want %d: %v", n, got, want, err)
	}
	for id := range c.Nodes {
		check(c.t, c.group(id).ReadBarrier(c.t.Context()))
	}
}

// under returns a machine of p with the schema of old in force.
func (p program) under(t *testing.T, old program) (upkeep.Typed, error) {
	recorder := old.create(1).(upkeep.Typed)
	check(t, recorder.UseBuild(upkeep.Build{Version: old.version, VersionMin: old.min}))
	m := p.create(1).(upkeep.Typed)
	check(t, m.UseBuild(upkeep.Build{Version: p.version, VersionMin: p.min}))
	return m, m.RecordSchema(0, old.version, recorder.Schema())
}

func request(n int) []byte {
	req, _ := addCall.Append(nil, n)
	return req
}

// A value in a new field must be found wherever it is.
func TestDropped(t *testing.T) {
	type item[T any] struct {
		Next  *item[T]
		Value T
	}
	type state map[int][]*item[widerAccount]
	nested := bank(1, 0, nil, func(s *state, _ Env, n int) int {
		ring := &item[widerAccount]{}
		ring.Next = &item[widerAccount]{ring, widerAccount{1, n}}
		(*s)[n] = append((*s)[n], ring)
		return 0
	})
	m, err := nested.under(t, programOf[map[int][]*item[account], int]("add", 0, 0))
	check(t, err)
	for n, want := range []string{"", "typed.widerAccount.New"} {
		m.(*machine[state]).do(0, request(n))
		if got := m.Dropped(true).Field; got != want {
			t.Errorf("after %d, the dropped field is %q", n, got)
		}
	}
}

// A limit that a new field counts must not reject acknowledged commands in the replay.
func TestNewFieldStaysZero(t *testing.T) {
	limited := bank(1, 0, nil, func(s *widerAccount, _ Env, n int) int {
		if s.New == 0 {
			s.Sum += n
		}
		s.New++
		return s.Sum
	})
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, plainBank)
		c.add(1, 1)
		c.add(1, 2)
		check(t, c.deploy(limited, nodeIDs...))
		c.awaitVersion(1)
		c.add(1, 3)
		c.add(1, 3)
	})
}

// A build that computes another state must never save it or come into force, whenever the difference first shows.
func TestChangedCommand(t *testing.T) {
	capped := bank(1, 0, nil, func(s *account, env Env, n int) int { return addToSum(s, env, min(n, 10)) })
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, plainBank)
		c.add(500, 500)
		c.next = capped
		c.crash(1)
		if _, err := c.Start(1).Group(1).Snapshot(t.Context()); err == nil {
			t.Error("an unchecked build has taken a snapshot")
		}
		expectError(t, c.awaitReady(1), "computes another state")
		check(t, c.deploy(plainBank, nodeIDs...))
		c.add(0, 500)
	})
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, plainBank)
		c.add(1, 1)
		check(t, c.deploy(capped, 1, 2))
		check(t, errOf(addCall.Do(t.Context(), c.group(3), 499)))
		c.log.await(t, "holds the upgrade back")
		c.awaitOutvoted(3) // although it is right
		check(t, c.deploy(capped, 3))
		time.Sleep(10 * time.Second)
		expectError(t, errOf(c.group(1).Snapshot(t.Context())), "computes another state")
		check(t, c.restartAll(plainBank))
		c.add(0, 500)
	})
}

// A field that was first filled just before the node stopped must not be deleted.
func TestFieldFilledJustNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, bank(1, 0, func(*account, Env) {}, addToSum))
		c.add(5, 5)
		c.crash(1)
		expectError(t, c.deploy(programOf[struct{}, int]("add", 1, 1), 1), "The data is intact")
	})
}

// Deleting the migration that has seeded a new cluster must not remove the seed.
func TestDeletedSeed(t *testing.T) {
	seeded := bank(1, 1, func(s *account, _ Env) { s.Sum = 1000 }, addToSum)
	tidied := bank(1, 1, nil, addToSum)
	expectError(t, errOf(tidied.under(t, seeded)), "migration to version 1 is missing")
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, seeded)
		c.add(1, 1001)
		c.awaitVersion(1)
		check(t, c.deploy(tidied, nodeIDs...))
		c.add(1, 1002)
	})
}

// A slow migration must not make leader after leader step down during its trial.
func TestSlowMigration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, plainBank)
		c.add(1, 1)
		check(t, c.deploy(bank(1, 0, func(*account, Env) { time.Sleep(9 * time.Second) }, addToSum), nodeIDs...))
		c.awaitVersion(1) // which allows for one trial of two copies, and the migration
	})
}

// A client's mistake during the upgrade from a release without schemas must be answered, and must not stop the node.
func TestStrayCallWithoutSchema(t *testing.T) {
	m, _ := start(New[int]())
	stored := func() feature.Levels { return feature.Levels{Level: feature.Schemas - 1} }
	check(t, m.UseBuild(upkeep.Build{Version: 1, Stored: stored}))
	check(t, m.CheckLog(true))
	expectError(t, errOf(addCall.Decode(m.do(0, request(1)))), ErrUndefined.Error())
	expectError(t, m.Objection(), `"add"`)
	if !m.Edited() {
		t.Error("the node would not compare its results")
	}
}

// unnoticedWrapper fails the snapshot by which Open recognizes a wrapper. It stands for one in a build up to v0.9.0.
type unnoticedWrapper struct {
	engine.StateMachine
	opened bool
}

func (w *unnoticedWrapper) Snapshot() (engine.Snapshot, error) {
	if !w.opened {
		w.opened = true
		return nil, errors.ErrUnsupported
	}
	return w.StateMachine.Snapshot()
}

// A wrapper hides the schema, so Open must refuse it. Removing an older build's wrapper node by node must stop no node.
func TestWrapper(t *testing.T) {
	wrap := func(g wire.GroupID) engine.StateMachine { return &unnoticedWrapper{StateMachine: plainBank.create(g)} }
	plainWrap := func(g wire.GroupID) engine.StateMachine { return struct{ engine.StateMachine }{plainBank.create(g)} }
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, program{create: wrap})
		expectError(t, c.deploy(program{create: plainWrap}, 1), "wraps a typed one")
		check(t, c.deploy(plainBank, 1, 2))
		c.Stop(3)
		c.add(1, 1) // with a leader that has a schema
		check(t, c.deploy(program{create: wrap}, 3))
		c.add(1, 2)
		check(t, c.deploy(plainBank, 3))
		time.Sleep(time.Second)
		c.add(1, 3)
		check(t, errOf(c.group(1).Snapshot(t.Context())))
		expectError(t, c.deploy(program{create: wrap}, 1), "without a wrapper", "snap-")
		check(t, c.deploy(plainBank, 1))
	})
}

type document[T any] struct{ Body T }

func (d document[T]) MarshalBinary() ([]byte, error)  { return json.Marshal(d.Body) }
func (d *document[T]) UnmarshalBinary(p []byte) error { return json.Unmarshal(p, &d.Body) }

// A field must not be renamed in a result when a version is retired, nor within a type that encodes itself.
func TestHiddenRenames(t *testing.T) {
	old := New[int]()
	NewCommand(old, "a", func(*int, Env, int) (r account, _ error) { return r, nil })
	renamed := New[int]()
	NewCommand(renamed, "a", func(*int, Env, int) (r struct{ Total int }, _ error) { return r, nil })
	_, err := program{renamed.NewStateMachine, 2, 1}.under(t, program{old.NewStateMachine, 1, 0})
	expectError(t, err, `Sum of the result of "a" is missing`)

	edited := New[document[[]struct{ Total int }]]()
	r := &record{Schema: New[document[[]account]]().describe(upkeep.Build{})}
	r.Schema.Types[0].Name = edited.describe(upkeep.Build{}).Types[0].Name // as in two builds of one program
	expectError(t, errOf(edited.fit(upkeep.Build{Version: 1}, r)), "Body.Sum of the state is missing")
}

// Within a type that encodes itself, a field may be deleted once it is empty and its version is retired.
func TestSelfEncodedDeletion(t *testing.T) {
	m, _ := start(New[document[[]*widerAccount]]().Migrate(1, func(*document[[]*widerAccount], Env) {}))
	m.state.Body = []*widerAccount{{Sum: 5}}
	recordOwn(t, m, 0, 1)
	check(t, fitDocument[account](m.record, 1))
	expectError(t, fitDocument[account](m.record, 0), "Body.New of the state is missing")
	expectError(t, fitDocument[struct{ New int }](m.record, 1), "Body.Sum of the state is missing")
	expectError(t, fitDocument[struct{ Sum, Newer int }](m.record, 1), "may be a rename")
}

func fitDocument[T any](r *record, versionMin int) error {
	edited := New[document[[]*T]]()
	r.Schema.Types[0].Name = edited.describe(upkeep.Build{}).Types[0].Name // as in two builds of one program
	return errOf(edited.fit(upkeep.Build{Version: 1, VersionMin: versionMin}, r))
}

type user struct {
	ID, Age int
	Cache   int `typed:"derived"`
	_       int `typed:"derived"`
}

func (u user) MarshalText() ([]byte, error) { return []byte(strconv.Itoa(u.ID)), nil }
func (*user) UnmarshalText([]byte) error    { return os.ErrInvalid }

// An unexported derived field must not make a struct fall back on its text.
func TestDerivedFieldAndText(t *testing.T) {
	m, _ := start(New[user]())
	m.state = user{ID: 1, Age: 2, Cache: 3}
	check(t, m.reload())
	if m.state != (user{ID: 1, Age: 2}) {
		t.Errorf("loaded %v", m.state)
	}
}

// Neither a pointer to a default value nor the deletion of an empty opaque field may change the hash.
func TestEqualStates(t *testing.T) {
	hashOf := func(m upkeep.Typed, err error) upkeep.StateHash {
		check(t, err)
		h, err := m.HashState()
		check(t, err)
		return h
	}
	pointers := func(state ...*account) uint64 {
		m, _ := start(New[[]*account]())
		recordOwn(t, m, 0, 0)
		m.state = state
		return hashOf(m, nil).Sum
	}
	shared := &account{1}
	if want := pointers(shared, shared); pointers(&account{1}, shared) != want || pointers(&account{2}, shared) == want {
		t.Error("pointers are not compared by value")
	}
	type state struct {
		Sum  int
		Rate *big.Rat
	}
	old := bank(1, 0, func(*state, Env) {}, nil)
	if hashOf(old.under(t, old)) != hashOf(bank(1, 1, nil, addToSum).under(t, old)) {
		t.Error("the deletion has changed the hash")
	}
}
