package bench

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/custom"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/typed"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// serveWorkload makes the test binary the program of a workload, if the environment names one.
func serveWorkload() {
	name := os.Getenv("TEST_WORKLOAD")
	if name == "" {
		return
	}
	fmt.Print("a program may print something first")
	if name == "store" {
		custom.Serve(workload.Workload{Next: func(_ *workload.Client, op *workload.Op) {
			op.Request = kv.AppendIncr(op.Request, []byte("n"), 1)
		}})
	}
	fmt.Println()
	if name == "marshaler" {
		custom.Serve(marshalingWorkload())
	}
	if strings.HasPrefix(name, "typed") {
		custom.Serve(typedWorkload(name == "typed, diverging"))
	}
	// Every result is "open" once a command of version 1 has opened the group.
	custom.Serve(workload.Workload{
		Configure: func(c *engine.Config) {
			c.Groups = 2
			if name == "versioned" {
				c.StateMachineVersion = 1
			}
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
				var state []byte
				return engine.Simple{
					DoVersioned: func(version int, cmd []byte) []byte {
						if version == 1 && string(cmd) == "open" {
							state = []byte("open")
						}
						return state
					},
					Read: func([]byte) ([]byte, error) { return state, nil },
					Save: func(w io.Writer) error { _, err := w.Write(state); return err },
					Load: func(r io.Reader) (err error) { state, err = io.ReadAll(r); return err },
				}
			}
		},
		SetUp: func(ctx context.Context, groups []workload.Group) error {
			for _, g := range groups {
				if _, err := g.Do(ctx, []byte("open")); err != nil {
					return err
				}
			}
			return nil
		},
		Next: func(c *workload.Client, op *workload.Op) {
			op.Name = "visit"
			op.Read = c.Rand.IntN(2) == 0
		},
		Check: func(_ *workload.Op, result []byte) error {
			if string(result) != "open" {
				return fmt.Errorf("got %q", result)
			}
			return nil
		},
	})
}

// TestWorkload checks that a user's version, groups, set-up, reads and checks all take effect, and that the verdict claims
// only what the audit could check.
func TestWorkload(t *testing.T) {
	for name, verdict := range map[string]string{"versioned": result.OK, "unversioned": result.Violated,
		"store": result.Unchecked} {
		t.Setenv("TEST_WORKLOAD", name)
		c := quick(t)
		c.Workload, c.Nodes = cluster.SelfBinary, 1
		c.Load.Warmup, c.Load.Duration, c.Load.Ops = 0, 0, 200
		r, err := Run(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		words := r.SafetyWords()
		if r.Safety.Verdict != verdict || strings.Contains(words, "not checked: lost") != (name == "store") ||
			strings.Contains(words, "rejected 200 results") != (name == "unversioned") {
			t.Errorf("%s: %s: %s", name, r.Safety.Verdict, words)
		}
		if name == "versioned" && (r.Workload.Version != 1 || len(r.Streams) != 4 || r.Classes[0].Response.Count != 200) {
			t.Errorf("%+v, %+v, %+v", r.Workload, r.Streams, r.Classes)
		}
	}
}

// typedWorkload needs its migration, and overrides flags. If it diverges, its results still agree.
func typedWorkload(diverges bool) workload.Workload {
	type state struct{ Stock, Process int }
	app := typed.New[state]().Migrate(1, func(s *state, _ typed.Env) { s.Stock = 7 })
	look := typed.NewCommand(app, "look", func(s *state, _ typed.Env, _ int) (int, error) {
		if diverges {
			s.Process = os.Getpid()
		}
		return s.Stock, nil
	})
	return workload.Workload{
		Configure: func(c *engine.Config) {
			c.NewStateMachine = app.NewStateMachine
			c.StateMachineVersion = 1
			c.ElectionTicks = 50
			c.SnapshotBytes = 1 << 10 // so that the audit's counts must survive a snapshot
			if c.Node == 2 {
				c.Fsync, _ = wal.ParsePolicy("never")
			}
		},
		Next: func(_ *workload.Client, op *workload.Op) { op.Request, _ = look.Append(op.Request, 0) },
		Check: func(_ *workload.Op, result []byte) error {
			if n, err := look.Decode(result); n != 7 {
				return fmt.Errorf("got %d, %v", n, err)
			}
			return nil
		},
	}
}

// TestTypedWorkload checks that the audit leaves a state machine its optional methods and compares its states, and that
// the record has the nodes' settings.
func TestTypedWorkload(t *testing.T) {
	testutil.Long(t)
	for name, verdict := range map[string]string{"typed": result.OK, "typed, diverging": result.Violated} {
		t.Setenv("TEST_WORKLOAD", name)
		c := quick(t)
		c.Workload, c.Nodes = cluster.SelfBinary, 2
		c.Engine.Fsync = "always"
		c.Load.Warmup, c.Load.Duration, c.Load.Ops = 0, 0, 1000
		r, err := Run(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		if s := r.Safety; s.Verdict != verdict || s.Rejected+s.Lost > 0 || len(s.NotChecked) != 1 {
			t.Errorf("%s: %+v", name, s)
		}
		if r.System.Durable || r.Config.Fsync != "never" || r.Config.Extra["election_timeout"] != "500ms" {
			t.Errorf("%s: %+v, %+v", name, r.System, r.Config)
		}
	}
}

// counter has an encoding that depends on the process, as gob's does.
type counter int

func (c counter) MarshalBinary() ([]byte, error) { return fmt.Append(nil, c, os.Getpid()), nil }

func (c *counter) UnmarshalBinary(p []byte) error {
	_, err := fmt.Sscan(string(p), c)
	return err
}

func marshalingWorkload() workload.Workload {
	type state struct{ Counts map[int]counter }
	app := typed.New[state]()
	add := typed.NewCommand(app, "add", func(s *state, _ typed.Env, key int) (int, error) {
		s.Counts[key]++
		return int(s.Counts[key]), nil
	})
	return workload.Workload{
		Configure: func(c *engine.Config) { c.NewStateMachine = app.NewStateMachine },
		Next:      func(_ *workload.Client, op *workload.Op) { op.Request, _ = add.Append(op.Request, 0) },
	}
}

// TestEqualStatesInDifferentBytes checks that a user's encoding leaves the states uncompared, and is no violation.
func TestEqualStatesInDifferentBytes(t *testing.T) {
	t.Setenv("TEST_WORKLOAD", "marshaler")
	c := quick(t)
	c.Workload, c.Nodes = cluster.SelfBinary, 1
	c.Load.Warmup, c.Load.Duration, c.Load.Ops = 0, 0, 100
	if s := runSafely(t, c).Safety; !strings.Contains(fmt.Sprint(s.NotChecked), "differ in their bytes") {
		t.Errorf("%+v", s)
	}
}
