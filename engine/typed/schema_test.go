package typed

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// declaring returns an App with one command that does nothing.
func declaring[S, A any](name string) (*App[S], *Command[A, int]) {
	app := New[S]()
	return app, NewCommand(app, name, func(*S, Env, A) (int, error) { return 0, nil })
}

func programOf[S, A any](name string, version, min int) program {
	app, _ := declaring[S, A](name)
	return program{app.NewStateMachine, version, min}
}

func (p program) restore(saved []byte) error {
	sm := p.create(1)
	err := sm.(upkeep.Typed).UseBuild(upkeep.Build{Version: p.version, VersionMin: p.min})
	return errors.Join(err, sm.Restore(bytes.NewReader(saved)))
}

// A field may be deleted only after its data has moved, and nothing else may change.
func TestDeletions(t *testing.T) {
	type state struct{ Old, New, Idle int }
	type cents int64
	app, _ := declaring[state, url.URL]("a")
	m, _ := start(app.Migrate(1, func(s *state, _ Env) { *s = state{New: s.Old} }))
	m.state.Old = 5
	recordOwn(t, m, 0, 1)
	saved, err := m.save()
	check(t, err)
	check(t, programOf[struct{ New cents }, url.URL]("a", 1, 1).restore(saved))
	check(t, programOf[struct{ New, Idle, More int }, url.URL]("a", 2, 1).restore(saved))
	for want, p := range map[string]program{
		"Old of the state is missing":       programOf[struct{ New, Idle int }, url.URL]("a", 2, 0),
		"New of the state is missing":       programOf[struct{ Old, Idle int }, url.URL]("a", 2, 1),
		"may be a rename":                   programOf[struct{ New, Busy int }, url.URL]("a", 2, 1),
		"migration to version 1 is missing": programOf[state, url.URL]("a", 2, 0),
		"changed from url.URL":              programOf[state, netip.Addr]("a", 2, 1),
		`"b" is new, but the version`:       programOf[state, url.URL]("b", 1, 1),
	} {
		expectError(t, p.restore(saved), want)
	}
}

// A field that was empty when the version rose, and whose data is only in the log, must not be deleted.
func TestFieldFilledLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type state struct{ Sum int }
		app := New[state]().Migrate(1, func(*state, Env) {})
		add := NewCommand(app, "a", func(s *state, _ Env, n int) (int, error) {
			s.Sum += n
			return 0, nil
		})
		c := newCluster(t, false, program{app.NewStateMachine, 1, 0})
		check(t, errOf(add.Do(t.Context(), c.group(1), 5)))
		check(t, c.group(1).ReadBarrier(t.Context()))
		time.Sleep(6 * time.Second)
		expectError(t, c.deploy(programOf[struct{}, int]("a", 1, 1), 1), "Sum of the state is missing")
	})
}

// What a canary puts in a new field must reach neither the old build's snapshot nor the new version.
func TestNewFieldBeforeItsVersion(t *testing.T) {
	oldApp := New[struct{ Old int }]()
	old, _ := start(oldApp)
	m, _ := start(New[struct{ Old, New int }]())
	check(t, old.UseBuild(upkeep.Build{}))
	check(t, m.UseBuild(upkeep.Build{Version: 1}))
	check(t, m.RecordSchema(0, 0, old.Schema()))
	m.state.Old = 1
	m.state.New = 2
	saved, err := m.save()
	check(t, errors.Join(err, old.load(saved)))
	recordOwn(t, m, 0, 1)
	if got := fmt.Sprint(old.state, m.state); got != "{1} {1 0}" {
		t.Errorf("the states are %s", got)
	}
}

// Every later build must read a snapshot with a schema and with pointers.
func TestFormat2(t *testing.T) {
	type job struct{ Due time.Time }
	type state struct {
		Jobs map[string]*job
		Next *job
	}
	app, _ := declaring[state, []netip.Addr]("a")
	m, _ := start(app.Migrate(1, func(s *state, _ Env) {
		s.Next = &job{time.Unix(7, 0)}
		s.Jobs["x"] = s.Next
	}))
	recordOwn(t, m, 0, 1)
	saved, _ := m.save()
	want, err := os.ReadFile("testdata/snapshot-2")
	check(t, errors.Join(err, m.load(want)))
	if !bytes.Equal(saved, want) || m.state.Next != m.state.Jobs["x"] {
		t.Errorf("saved %q, and restored %v", saved, m.state)
	}
}

// Without a schema, an edit must not drop logged calls, and a client's mistake must not keep a correct build from starting.
func TestLogWithoutSchema(t *testing.T) {
	type deposit struct{ Amount, Note int }
	_, good := declaring[int, deposit]("deposit")
	_, wrongType := declaring[int, string]("deposit")
	_, wrongName := declaring[int, string]("withdraw")
	replay := func(p program, log ...[]byte) error {
		m := p.create(1).(*machine[int])
		stored := func() feature.Levels { return feature.Levels{Level: feature.Schemas - 1} }
		check(t, m.UseBuild(upkeep.Build{Version: p.version, Stored: stored}))
		for _, cmd := range log {
			m.do(0, cmd)
		}
		return errOf(m.Snapshot())
	}
	plain, _ := good.Append(nil, deposit{Amount: 5})
	noted, _ := good.Append(nil, deposit{5, 1})
	for version := range 2 {
		check(t, replay(programOf[int, deposit]("deposit", version, 0), plain, noted, []byte("junk")))
		for want, p := range map[string]program{
			`no field "Note"`:   programOf[int, struct{ Amount, Memo int }]("deposit", version, 0),
			"not fit type uint": programOf[int, struct{ Amount, Note uint }]("deposit", version, 0),
			"no such command":   programOf[int, deposit]("credit", version, 0),
		} {
			expectError(t, replay(p, plain, noted), want)
		}
	}
	first, _ := wrongType.Append(nil, "x")
	second, _ := wrongName.Append(nil, "x")
	check(t, replay(programOf[int, deposit]("deposit", 0, 0), first, noted, second))
}

// A record that is written after every node's trial must not let the migration stop the cluster.
func TestMigrationFailsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		app := New[int]().Migrate(1, func(s *int, _ Env) { *s = 100 / *s })
		set := NewCommand(app, "set", func(s *int, _ Env, n int) (old int, _ error) {
			old = *s
			*s = n
			return old, nil
		})
		next := program{app.NewStateMachine, 1, 0}
		c := newCluster(t, false, program{create: app.NewStateMachine})
		check(t, errOf(set.Do(t.Context(), c.group(1), 0)))
		expectError(t, c.deploy(next, 1), "divide by zero", "migration to version 1")
		check(t, errOf(set.Do(t.Context(), c.group(2), 1)))
		check(t, c.deploy(next, nodeIDs...)) // although node 1's own log ends with the bad record
		c.Net.Isolate(3, true)               // commands wait for the rise, but not for ever
		check(t, errOf(set.Do(t.Context(), c.group(1), 0)))
		c.Net.Heal()
		c.log.await(t, "the old version stays in force")
		check(t, c.deploy(next, nodeIDs...))
		check(t, errOf(set.Do(t.Context(), c.group(1), 4)))
		c.awaitVersion(1)
		if got, err := set.Do(t.Context(), c.group(2), 0); got != 25 {
			t.Errorf("the migration has left %d: %v", got, err)
		}
	})
}

// If a version came into force while two builds claim it, one of them would stop. A backup must refuse a wrong build too.
func TestTwoBuildsOfOneVersion(t *testing.T) {
	app, call := declaring[struct{}, int]("a")
	c := newCluster(t, true, program{create: app.NewStateMachine})
	check(t, errOf(call.Do(t.Context(), c.group(1), 1)))
	first := programOf[struct{ A int }, int]("a", 1, 0)
	second := programOf[struct{ B int }, int]("a", 1, 0)
	check(t, c.deploy(first, 1))
	check(t, c.deploy(second, 2, 3))
	c.log.await(t, "but other declarations")
	c.awaitStatus("the upgrade waits: node 1 has the same state machine version as node")
	time.Sleep(time.Second) // long enough for a rise
	check(t, c.deploy(first, 2, 3))
	c.awaitVersion(1)
	expectError(t, c.deploy(second, 3), "A of the state is missing")

	var backup bytes.Buffer
	check(t, errOf(c.Nodes[1].Backup(t.Context(), &backup)))
	config := engine.Config{NewStateMachine: second.create, StateMachineVersion: 1}
	expectError(t, errOf(engine.VerifyBackup(engine.RefoundConfig{Verify: config.Verify}, &backup)), "A of the state is missing")
}

// unstable encodes itself differently each time.
type unstable struct{ n byte }

var encodings atomic.Int32

func (u unstable) MarshalBinary() ([]byte, error) { return []byte{u.n, byte(encodings.Add(1))}, nil }

func (u *unstable) UnmarshalBinary(p []byte) error {
	u.n = p[0]
	return nil
}

type unstableID [1]byte

func (u unstableID) MarshalBinary() ([]byte, error) { return unstable{u[0]}.MarshalBinary() }

func (u *unstableID) UnmarshalBinary(p []byte) error {
	u[0] = p[0]
	return nil
}

// Nodes must report different states, and nothing else.
func TestDivergence(t *testing.T) {
	type state struct {
		Plain  int32
		Opaque unstable
		ByKey  map[unstable]int
		ID     unstableID
	}
	var calls atomic.Int32
	app := New[state]()
	vary := NewCommand(app, "vary", func(s *state, _ Env, what string) (int32, error) {
		s.Opaque.n++
		s.ByKey[s.Opaque]++
		s.ID[0]++
		switch what {
		case "state":
			s.Plain = calls.Add(1)
		case "ID":
			s.ID[0] = byte(calls.Add(1))
		case "result": // the only sign of a difference in Opaque
			return calls.Add(1), nil
		}
		return 0, fmt.Errorf("call %d", calls.Add(1))
	})
	for what, want := range map[string]bool{"state": true, "ID": true, "result": true, "error": false} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, false, program{create: app.NewStateMachine})
			_, _ = vary.Do(t.Context(), c.group(1), what)
			time.Sleep(11 * time.Second)
			if got := strings.Contains(c.log.String(), "differ from this node's"); got != want {
				t.Errorf("another %s is reported: %v", what, got)
			}
		})
	}
}

// An index must be complete after a migration and after a load, and a snapshot that would not load must fail.
func TestDerivedFields(t *testing.T) {
	type state struct {
		Hooks  []url.URL
		byHost map[string]int `typed:"derived"`
	}
	expectError(t, programOf[state, int]("a", 0, 0).restore(nil), "byHost is derived")
	app := New[state]().Migrate(1, func(s *state, _ Env) { s.Hooks = []url.URL{{Host: "a"}} }).Rebuild(func(s *state) {
		for _, hook := range s.Hooks {
			s.byHost[hook.Host]++
		}
	})
	m, _ := start(app)
	recordOwn(t, m, 0, 1)
	for range 2 {
		if m.state.byHost["a"] != 1 {
			t.Fatalf("the index is %v", m.state.byHost)
		}
		saved, err := m.save()
		check(t, errors.Join(err, m.load(saved)))
	}
	m.state.Hooks[0].Host = "a "
	s, err := m.Snapshot()
	check(t, err)
	expectError(t, errOf(s.WriteTo(io.Discard)), "would not load", "state.Hooks")
}

// The message of a panic must lead to the argument, and the check of empty arguments must find such a command.
func TestPanic(t *testing.T) {
	type job struct{ Labels map[string]int }
	app := New[[]job]()
	NewCommand(app, "submit", func(s *[]job, _ Env, j job) (int, error) {
		*s = append(*s, j)
		return 0, nil
	})
	label := NewCommand(app, "label", func(s *[]job, _ Env, key string) (int, error) {
		for _, j := range *s {
			j.Labels[key]++
		}
		return 0, nil
	})
	m, _ := start(app)
	expectError(t, m.TryEmptyArguments(), `after "submit" with a zero argument, the command "label"`)
	m.state = []job{{}}
	m.build.Dir = t.TempDir()
	cmd, _ := label.Append(nil, "secret\xff")
	body := wire.AppendCommand(nil, cmd)
	defer func() {
		message := fmt.Sprint(recover())
		expectError(t, errors.New(message), `"label" panicked in slot 7`, "nil map")
		_, file, _ := strings.Cut(message, "delete: ")
		info, err := os.Stat(file)
		if err != nil || info.Mode() != 0o600 || filepath.Dir(file) != m.build.Dir || strings.Contains(message, "secret") {
			t.Errorf("%v, %v: %s", info, err, message)
		}
		saved, _ := os.ReadFile(file)
		if arg, err := label.DecodeRequest(saved); arg != "secret\xff" {
			t.Errorf("the argument is %q: %v", arg, err)
		}
	}()
	m.Apply(7, wire.Run(append(wire.AppendBlockHeader(nil, 0, 0, 0, 1, len(body)), body...), 1, 1), nil)
}

// A node must warn once when its state has grown too large.
func TestSizeWarning(t *testing.T) {
	var log logBuffer
	m, _ := start(New[[]byte]())
	check(t, m.UseBuild(upkeep.Build{Log: slog.New(slog.NewTextHandler(&log, nil))}))
	for i, size := range []int{recommendedBytes / 2, recommendedBytes, recommendedBytes + 1} {
		m.state = make([]byte, size)
		check(t, errOf(m.HashState()))
		if got := strings.Count(log.String(), "outgrown"); got != min(i, 1) {
			t.Errorf("%d warnings at %d bytes", got, size)
		}
	}
}
