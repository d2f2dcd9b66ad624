package enginetest

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// newStore returns a state machine whose command "KEY=VALUE" sets a key and returns the number of commands so far. It
// has the named fault, if any.
func newStore(fault string) engine.StateMachine {
	var state struct {
		Values map[string][]byte
		Count  int
	}
	state.Values = map[string][]byte{}
	var scratch []byte
	return engine.Simple{
		Do: func(cmd []byte) []byte {
			scratch = cmd
			key, value, _ := bytes.Cut(scratch, []byte("="))
			switch state.Count++; fault {
			case "random result":
				return fmt.Append(nil, rand.Int())
			case "random state":
				value = fmt.Append(nil, rand.Int())
			case "keeps command":
			default:
				value = bytes.Clone(value)
			}
			state.Values[string(key)] = value
			return fmt.Append(nil, state.Count)
		},
		Read: func(key []byte) ([]byte, error) { return state.Values[string(key)], nil },
		Save: func(w io.Writer) error { return gob.NewEncoder(w).Encode(state) },
		Load: func(r io.Reader) error {
			clear(state.Values)
			err := gob.NewDecoder(r).Decode(&state)
			if fault == "loses count" {
				state.Count = 0
			}
			return err
		},
	}
}

func start(t testing.TB, fault string) *Cluster {
	return New(t, 3, func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return newStore(fault) }
	})
}

// TestFaults checks that each fault takes the leader away, and that a correct state machine passes all checks.
func TestFaults(t *testing.T) { inBothTimes(t, testFaults) }

// inBothTimes runs a test in real time and in virtual time.
func inBothTimes(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	t.Run("real", test)
	t.Run("virtual", func(t *testing.T) { synctest.Test(t, test) })
}

func testFaults(t *testing.T) {
	c := start(t, "")
	for i, fault := range []func(wire.NodeID){c.Crash, func(id wire.NodeID) { c.Partition(id) }} {
		old := c.Leader()
		fault(old)
		if got := string(c.Do([]byte("a=1"))); got != fmt.Sprint(i+1) || c.Leader() == old {
			t.Fatalf("fault %d: result %q, and the leader changed from %d to %d", i, got, old, c.Leader())
		}
		c.Heal()
		c.Restart(old)
	}
	if got := c.Read([]byte("a")); string(got) != "1" {
		t.Errorf("read %q", got)
	}
}

// TestVirtualTimePassesUnderLoad sleeps while a client writes without pause. If writes took no virtual time, the sleep
// would last until the client gave up.
func TestVirtualTimePassesUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := start(t, "")
		g, writes := c.Node(c.Leader()).Group(1), 0
		var stop atomic.Bool
		var client sync.WaitGroup
		client.Go(func() {
			for ; !stop.Load() && writes < 1000; writes++ {
				if _, err := g.Do(t.Context(), []byte("a=1")); err != nil {
					t.Error(err)
				}
			}
		})
		time.Sleep(50 * time.Millisecond)
		stop.Store(true)
		if client.Wait(); writes == 0 || writes > 50 {
			t.Errorf("%d writes in 50 ms", writes)
		}
	})
}

// TestLeaseExpiresInVirtualTime checks that a deposed leader serves no stale read. It would if its lease followed the
// real clock, on which the election takes almost no time.
func TestLeaseExpiresInVirtualTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := New(t, 3, func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return newStore("") }
			c.Lease = 200 * time.Millisecond
		})
		c.Do([]byte("a=1"))
		old := c.Leader()
		read := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond) // too short for a quorum round
			defer cancel()
			_, err := c.Node(old).Group(1).QueryLease(ctx, []byte("a"))
			return err
		}
		c.Partition(old)
		if err := read(); err != nil {
			t.Errorf("during the lease: %v", err)
		}
		if time.Sleep(200 * time.Millisecond); read() == nil {
			t.Error("the leader answers after its lease has ended")
		}
	})
}

// TestSlowStateMachine checks that a state machine may sleep in virtual time. A check that waited for it on a mutex
// would stop the clock for good.
func TestSlowStateMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var slept atomic.Bool
		c := New(t, 3, func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
				sm := newStore("").(engine.Simple)
				sm.Read = func([]byte) ([]byte, error) {
					if !slept.Swap(true) {
						time.Sleep(20 * time.Second)
					}
					return nil, nil
				}
				return sm
			}
		})
		c.Do([]byte("a=1"))
		time.Sleep(time.Second) // the followers apply the command
		// The final check begins while this query runs.
		if err := c.Node(c.Leader()%3+1).Group(1).GoQuery([]byte("a"), wire.QueryStale, ignored{}); err != nil {
			t.Fatal(err)
		}
	})
}

type ignored struct{}

func (ignored) CommandDone(*engine.CommandResult) {}

// These tests expect every check to run, however slow the machine is.
func init() { replayTimeMax = time.Hour }

// recorder is a test whose errors are expected.
type recorder struct {
	testing.TB
	mu     sync.Mutex
	errors string
}

func (r *recorder) Errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.errors += fmt.Sprintf(format, args...)
}

// Logf counts as an error, because the cluster logs only the checks that it has skipped.
func (r *recorder) Logf(format string, args ...any) { r.Errorf(format, args...) }

func (r *recorder) Failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.errors != ""
}

// TestChecksFindFaults checks that each kind of faulty state machine fails a test that asserts nothing itself.
func TestChecksFindFaults(t *testing.T) {
	t.Parallel()
	for fault, want := range map[string]string{
		"random result": `command "a=1"`,
		"random state":  `query "a"`,
		"loses count":   "its snapshot may leave out some state",
		"keeps command": "keeps the bytes of a command",
	} {
		t.Run(fault, func(t *testing.T) {
			inBothTimes(t, func(t *testing.T) {
				r := &recorder{TB: t}
				t.Cleanup(func() {
					if !strings.Contains(r.errors, want) {
						t.Errorf("reported %q, want %q", r.errors, want)
					}
				})
				c := start(r, fault)
				c.Do([]byte("a=1"))
				c.Read([]byte("a"))
			})
		})
	}
}
