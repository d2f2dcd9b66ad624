package enginetest

import (
	"cmp"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/typed"
	"github.com/paxbench/paxbench/internal/aligned"
)

// failures is a recorder that ignores skipped checks.
type failures struct{ recorder }

func (*failures) Logf(string, ...any) {}

// A mistake in a typed command must fail the test even if no result shows it, and even with a single node.
func TestTypedMistakes(t *testing.T) {
	var calls aligned.Int64
	count := func(s *int64, _ map[int]int) { *s = calls.Add(1) }
	for _, x := range []struct {
		nodes   int
		want    string
		command func(*int64, map[int]int)
	}{
		{3, "the hash of the state after command", count},
		{1, "two new ones differ", count},
		{1, "must not call time.Now", func(s *int64, _ map[int]int) { *s = time.Now().Unix() / 60 }},
		{1, `"run" with a zero argument`, func(_ *int64, arg map[int]int) { arg[0]++ }},
	} {
		app := typed.New[int64]()
		run := typed.NewCommand(app, "run", func(s *int64, _ typed.Env, arg map[int]int) (bool, error) {
			x.command(s, arg)
			return true, nil
		})
		var r failures
		synctest.Test(t, func(t *testing.T) {
			r.TB = t
			c := New(&r, x.nodes, func(c *engine.Config) { c.NewStateMachine = app.NewStateMachine })
			if _, err := run.Do(t.Context(), c.Group(1), map[int]int{}); err != nil {
				t.Fatal(err)
			}
			c.CheckEmptyArguments()
		})
		if !strings.Contains(r.errors, x.want) {
			t.Errorf("want %q, got %q", x.want, r.errors)
		}
	}
}

// A clone that is incomplete, or shares memory which a command changes, must fail the test.
func TestClone(t *testing.T) {
	type state struct {
		Counts map[int]*int
		Fixed  []int // is never changed in place, so it may be shared
	}
	for want, clone := range map[string]func(*state){
		"shares memory":          func(s *state) { s.Counts = maps.Clone(s.Counts) },
		"differs from the state": func(s *state) { s.Counts = nil },
		"": func(s *state) {
			s.Counts = maps.Clone(s.Counts)
			for key, n := range s.Counts {
				s.Counts[key] = new(*n)
			}
		},
	} {
		app := typed.New[state]().Clone(clone)
		count := typed.NewCommand(app, "count", func(s *state, _ typed.Env, key int) (bool, error) {
			s.Counts[key] = cmp.Or(s.Counts[key], new(0))
			*s.Counts[key]++
			s.Fixed = []int{key}
			return true, nil
		})
		var r failures
		synctest.Test(t, func(t *testing.T) {
			r.TB = t
			c := New(&r, 1, func(c *engine.Config) { c.NewStateMachine = app.NewStateMachine })
			for range 2 {
				if _, err := count.Do(t.Context(), c.Group(1), 1); err != nil {
					t.Fatal(err)
				}
			}
		})
		if !strings.Contains(r.errors, want) || want == "" && r.errors != "" {
			t.Errorf("want %q, got %q", want, r.errors)
		}
	}
}
