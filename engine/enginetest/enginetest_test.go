package enginetest

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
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
func TestFaults(t *testing.T) {
	t.Parallel()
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
			t.Parallel()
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
	}
}
