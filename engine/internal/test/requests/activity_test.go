package requests

import (
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// TestActivity plants slow commands, slow queries and a window of one slot. Each must show in its own counter, and a reset
// must start the counters again.
func TestActivity(t *testing.T) {
	const calls, slow = 8, 2 * time.Millisecond
	n, err := engine.Open(engine.Config{Node: 1, Cluster: 1, Members: map[wire.NodeID]string{1: "127.0.0.1:0"},
		Dir: t.TempDir(), Bootstrap: true, Window: 1, BatchBytes: 1, Logger: slog.New(slog.DiscardHandler),
		NewStateMachine: func(wire.GroupID) engine.StateMachine {
			return engine.Simple{
				Do:   func([]byte) []byte { time.Sleep(slow); return nil },
				Read: func([]byte) ([]byte, error) { time.Sleep(slow); return nil, nil },
			}
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	g := n.Group(1)
	var wait sync.WaitGroup
	for range calls {
		wait.Go(func() {
			// On a fast disk, calls may not overlap at first, so the load lasts until one has waited.
			for i := 0; i == 0 || i < 50 && g.Metrics().Activity.Waits.Window == 0; i++ {
				if _, err := g.Do(t.Context(), make([]byte, 600<<10)); err != nil { // too large to share a block
					t.Error(err)
				}
			}
		})
	}
	wait.Wait()
	m := g.ResetMetrics()
	if a := m.Activity; a.Applier.Apply < uint64(calls*slow) || a.Applier.Query != 0 || a.Waits.Window == 0 ||
		a.Waits.Delay != 0 || a.Log == 0 || a.Loop == 0 || m.Tuning.Window != 1 || m.Tuning.Fsync != "always" {
		t.Errorf("after commands: %+v, %+v", a, m.Tuning)
	}
	if _, err := g.Read(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	m = g.Metrics()
	if a := m.Activity.Applier; a.Apply != 0 || a.Query < uint64(slow) || m.AnswerNanos < uint64(slow) {
		t.Errorf("after a query: %+v, answered in %d", a, m.AnswerNanos)
	}
}
