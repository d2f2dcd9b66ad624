package typed

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
)

// direct calls a Simple without a cluster.
type direct struct{ sm engine.Simple }

func (d *direct) Do(_ context.Context, cmd []byte) ([]byte, error) {
	return d.sm.DoVersioned(0, cmd), nil
}
func (d *direct) Read(_ context.Context, req []byte) ([]byte, error) { return d.sm.Read(req) }

func start[S any](app *App[S]) (*machine[S], *direct) {
	m := app.NewStateMachine(1).(*machine[S])
	read := func(req []byte) ([]byte, error) { return m.Query(nil, req) }
	return m, &direct{engine.Simple{DoVersioned: m.do, Read: read}}
}

type unsendable struct{ N int }

func (unsendable) MarshalBinary() ([]byte, error) { return nil, io.ErrShortWrite }
func (*unsendable) UnmarshalBinary([]byte) error  { return nil }

// A caller must be able to tell the function's errors apart, and must never take an executed command for one that was not.
func TestErrors(t *testing.T) {
	ctx := t.Context()
	app := New[int](io.EOF, os.ErrExist, os.ErrClosed)
	failure := fmt.Errorf("\xff: %w, %w, %w", os.ErrExist, io.EOF, engine.ErrUnknown)
	fail := func(*int, Env, int) (int, error) { return 1, failure }
	command := NewCommand(app, "fail", fail)
	query := NewQuery(app, "fail", fail)
	lose := NewCommand(app, "lose", func(*int, Env, unsendable) (unsendable, error) { return unsendable{1}, nil })
	_, g := start(app)
	errOf := func(_ any, err error) error { return err }
	for _, err := range []error{errOf(command.Do(ctx, g, 0)), errOf(query.Read(ctx, g, 0))} {
		if !errors.As(err, new(*Error)) || err.Error() != failure.Error() || !errors.Is(err, io.EOF) ||
			!errors.Is(err, os.ErrExist) || errors.Is(err, os.ErrClosed) || engine.MayBeDone(err) {
			t.Errorf("got %#v", err)
		}
	}
	other := NewCommand(New[int](), "fail", func(*int, Env, string) (int, error) { return 0, nil })
	for i, x := range []struct{ got, want error }{
		{errOf(other.Do(ctx, g, "a")), ErrArgument},
		{errOf(lose.Call(ctx, g.Read, unsendable{})), ErrUndefined},
		{errOf(command.Decode(g.sm.DoVersioned(0, nil))), ErrUndefined},
		{errOf(lose.Do(ctx, g, unsendable{1})), io.ErrShortWrite},
		{errOf(lose.Do(ctx, g, unsendable{})), engine.ErrUnknown},
		{errOf(command.Decode([]byte{replyError, 9})), engine.ErrUnknown},
		{errOf(command.Decode(nil)), engine.ErrUnknown},
	} {
		if !errors.Is(x.got, x.want) {
			t.Errorf("case %d: got %v, want %v", i, x.got, x.want)
		}
	}
}

// A mistake in a declaration must stop the program before it has any data.
func TestMistakes(t *testing.T) {
	nop := func(*int, Env, int) (int, error) { return 0, nil }
	for want, declare := range map[string]func(*App[int]){
		"the state":         func(*App[int]) { New[[]any]() },
		"the argument of a": func(a *App[int]) { NewCommand(a, "a", func(*int, Env, any) (int, error) { return 0, nil }) },
		"the result of a":   func(a *App[int]) { NewQuery(a, "a", func(*int, Env, int) (any, error) { return 0, nil }) },
		"a is declared tw":  func(a *App[int]) { NewCommand(a, "a", nop); NewCommand(a, "a", nop) },
		"after a node":      func(a *App[int]) { start(a); NewCommand(a, "a", nop) },
		`"EOF" is declared`: func(*App[int]) { New[int](io.EOF, errors.New("EOF")) },
		"need at least 1":   func(a *App[int]) { a.Migrate(0, func(*int, Env) {}) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("want %q, got %s", want, got)
				}
			}()
			declare(New[int]())
		}()
	}
}

// Every later build must read this snapshot and this command. A restore must replace the whole state, and the Env too.
func TestFormat(t *testing.T) {
	type state struct {
		Migrated     []int
		Prices, None map[string]float64
		Open         bool
		Sold         uint
	}
	note := func(s *state, env Env) { s.Migrated = append(s.Migrated, env.Version) }
	app := New[state]().Migrate(3, note).Migrate(1, note).Migrate(4, note).Migrate(2, note)
	NewCommand(app, "sell", func(s *state, _ Env, item string) (uint, error) {
		s.Prices[item] = 1.5
		s.Open = true
		s.Sold++
		return s.Sold, nil
	})
	show := NewQuery(app, "show", func(s *state, env Env, _ struct{}) (string, error) {
		return fmt.Sprint(*s, s.None == nil, env.Now.Unix(), env.Version), nil
	})
	m, g := start(app)
	m.SetTime(time.Unix(7, 0).UTC())
	_ = m.MigrateVersion(1, 3)
	if reply := m.do(3, []byte("\x04sell\x05\x03tea")); string(reply) != "\x00\x03\x01" {
		t.Errorf("the reply is %q", reply)
	}
	saved, saveErr := m.save()
	want, err := os.ReadFile("testdata/snapshot-1")
	if err = errors.Join(err, saveErr); err != nil || !bytes.Equal(saved, want) {
		t.Fatalf("the snapshot is %q: %v", saved, err)
	}
	m.state.None = map[string]float64{"old": 1}
	m.env = Env{}
	if err := m.Restore(bytes.NewReader(saved)); err != nil {
		t.Fatal(err)
	}
	if got, err := show.Read(t.Context(), g, struct{}{}); got != "{[2 3] map[tea:1.5] map[] true 1} false 7 3" {
		t.Errorf("restored %s, %v", got, err)
	}
	err = New[struct{ Sold uint }]().NewStateMachine(1).Restore(bytes.NewReader(want))
	if err == nil || !strings.Contains(err.Error(), `no field "Migrated"`) {
		t.Errorf("a state without a saved field: %v", err)
	}
}

// Outside its versions, a command must get the same reply as in a build without it.
func TestSinceAndUntil(t *testing.T) {
	app := New[int]()
	cmd, _ := NewCommand(app, "a", func(*int, Env, int) (int, error) { return 0, nil }).Since(1).Until(3).Append(nil, 0)
	with, _ := start(app)
	without, _ := start(New[int]())
	for version, defined := range []bool{false, true, true, false} {
		if reply := with.do(version, cmd); bytes.Equal(reply, without.do(version, cmd)) == defined {
			t.Errorf("version %d: %q", version, reply)
		}
	}
}

func cpuNanos() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return u.Utime.Nano() + u.Stime.Nano()
}

// The layer itself must not allocate on a replica.
func TestAllocations(t *testing.T) {
	type pair struct{ A, B int }
	app := New[map[int]int]()
	cmd, _ := NewCommand(app, "set", func(s *map[int]int, _ Env, p pair) (pair, error) {
		(*s)[p.A] = p.B
		return p, nil
	}).Append(nil, pair{1, 2})
	m, _ := start(app)
	if n := testing.AllocsPerRun(100, func() { m.do(0, cmd) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkCost compares the README's state machine with one on Simple that has binary results and saves with gob.
func BenchmarkCost(b *testing.B) {
	type state struct{ Seen map[string]int }
	app := New[state]()
	visit := NewCommand(app, "visit", func(s *state, _ Env, page string) (int, error) {
		s.Seen[page]++
		return s.Seen[page], nil
	})
	m, typed := start(app)
	recordOwn(b, m, 0, 0)
	typed.sm.DoVersioned = func(version int, cmd []byte) []byte {
		reply := m.do(version, cmd)
		m.addToChecksum(reply) // as Apply does
		return reply
	}
	m.makeMaps()
	seen := m.state.Seen
	for i := range 100_000 {
		seen[fmt.Sprint("page", i)] = i
	}
	var buf []byte
	simple := &direct{engine.Simple{DoVersioned: func(_ int, page []byte) []byte {
		seen[string(page)]++
		buf = binary.AppendVarint(buf[:0], int64(seen[string(page)]))
		return buf
	}, Save: func(w io.Writer) error { return gob.NewEncoder(w).Encode(seen) }}}
	run := func(name string, fn func()) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			before := cpuNanos()
			for b.Loop() {
				fn()
			}
			b.ReportMetric(float64(cpuNanos()-before)/float64(b.N), "cpu-ns/op")
		})
	}
	ctx := b.Context()
	page := []byte("page7")
	cmd, _ := visit.Append(nil, "page7")
	run("execute/simple", func() { _, _ = simple.Do(ctx, page) })
	run("execute/typed", func() { _, _ = typed.Do(ctx, cmd) })
	run("call/simple", func() {
		reply, _ := simple.Do(ctx, []byte("page7"))
		_, _ = binary.Varint(reply)
	})
	run("call/typed", func() { _, _ = visit.Do(ctx, typed, "page7") })
	run("snapshot/simple", func() { _, _ = simple.sm.Snapshot() })
	run("snapshot/typed", func() { _, _ = m.Snapshot() })
}
