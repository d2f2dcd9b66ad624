package timewatch_test

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/internal/timewatch"
	"github.com/paxbench/paxbench/wire"
)

// lateClock is a node's clock that is behind the replicated time of a group.
type lateClock struct {
	duty.Host
	group  *duty.Group
	behind atomic.Int64
}

func (c *lateClock) WallTime() int64 { return c.group.Applier.Time() - c.behind.Load() }

// lateNode returns a node with three groups, of which only the second has a replicated time.
func lateNode(t *testing.T) (*duty.Node, *lateClock) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.Groups = 3
		c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
			if g == 2 {
				return &rig.TimeTeller{}
			}
			return fake.NewNull(g)
		}
	})
	_, err := c.Nodes[1].Group(2).Do(t.Context(), []byte("a"))
	c.Must(err)
	synctest.Wait()
	n := c.View(1)
	clock := &lateClock{group: n.Groups[1]}
	n.Host = clock
	return n, clock
}

// Clocks always differ a little, so only a minute or more may be reported, in whichever group it occurs.
func TestAheadFromOneMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, clock := lateNode(t)
		for behind, want := range map[time.Duration]time.Duration{
			-time.Hour: 0, time.Minute - 1: 0, time.Minute: time.Minute, time.Hour: time.Hour,
		} {
			clock.behind.Store(int64(behind))
			if got := timewatch.Ahead(n); got != want {
				t.Errorf("with a clock that is %v behind: got %v, want %v", behind, got, want)
			}
		}
	})
}

// A wrong clock must not fill the log, but must be reported again if it goes wrong a second time.
func TestWarnsOncePerIncident(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log fake.Lines
		n, clock := lateNode(t)
		n.Log = slog.New(slog.NewTextHandler(&log, nil))
		go timewatch.Run(n)
		for _, step := range []struct {
			behind   time.Duration
			warnings int
		}{{0, 0}, {time.Hour, 1}, {0, 1}, {time.Hour, 2}} {
			clock.behind.Store(int64(step.behind))
			time.Sleep(3 * time.Second)
			if got := log.With("level=WARN"); got != step.warnings {
				t.Fatalf("%+v: got %d warnings", step, got)
			}
		}
	})
}
