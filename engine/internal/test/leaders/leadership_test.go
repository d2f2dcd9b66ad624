package leaders

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/wire"
)

// jobContext returns the context of a job on g's node, which must lead. The job lasts as long as the leadership.
func jobContext(t *testing.T, g *engine.Group) context.Context {
	first := make(chan context.Context, 100)
	go g.WhileLeading(t.Context(), func(ctx context.Context, _ wire.Ballot) error {
		first <- ctx
		<-ctx.Done()
		return nil
	})
	return <-first
}

// A deposed leader's vote in a late slot can be missed by its successor, and found by the leader after that. A job's
// command must not come back that way, after the successor's commands.
func TestJobCommandNeverFollowsSuccessor(t *testing.T) {
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) { store(c); c.Window, c.FixedWindow = 8, true })
		old := c.Leader()
		g := old.Group(1)
		ctx := jobContext(t, g)
		if got, err := g.Do(ctx, []byte("job")); string(got) != "job:1" {
			t.Fatalf("result %q: %v", got, err)
		}
		c.Equal(1)
		c.Net.Isolate(rig.ID(old), true)
		for range 4 {
			go g.Propose(t.Context(), []byte("filler"))
			synctest.Wait()
		}
		if _, err := g.Do(ctx, []byte("job")); !errors.Is(err, context.Canceled) || ctx.Err() == nil {
			t.Errorf("Do returns %v, and the job's context has %v", err, ctx.Err())
		}
		c.Propose("successor")
		successor := rig.ID(c.Leader())
		c.Net.Isolate(successor, true) // as in a crash, so that it names no successor of its own
		c.Stop(successor)
		c.Net.Isolate(rig.ID(old), false)
		if got := c.Propose("filler"); got == "filler:1" {
			t.Error("no vote of the old leader was found, so the test checked nothing")
		}
		if got := c.Propose("job"); got != "job:2" {
			t.Errorf("the deposed job's command was executed: the next has the result %q", got)
		}
	})
}

// lateContext is a context that its parent's cancellation has not reached yet.
type lateContext struct {
	context.Context
	done chan struct{}
}

func (c lateContext) Done() <-chan struct{} { return c.done }
func (c lateContext) Err() error            { return nil }

// A context that is detached from its job outlives the leadership. Do must execute its command exactly once, whether
// the leadership ends before the call or during it.
func TestDetachedJobContextIsNotFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 3, false, nil)
		old := c.Leader()
		g := old.Group(1)
		bound := jobContext(t, g)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(bound), time.Hour)
		defer cancel()
		c.Net.Isolate(rig.ID(old), true)
		context.AfterFunc(bound, func() { c.Net.Isolate(rig.ID(old), false) })
		for _, want := range []string{"last:1", "last:2"} {
			if got, err := g.Do(ctx, []byte("last")); string(got) != want || bound.Err() == nil {
				t.Errorf("result %q, want %q: %v; the job's context has %v", got, want, err, bound.Err())
			}
		}
	})
}

// A job that has not noticed the end of its leadership must not write: not through the next leader, and not in a later
// leadership of its own node.
func TestDeposedJobCannotWrite(t *testing.T) {
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		c := rig.NewCluster(t, 3, false, store)
		old := c.Leader()
		g := old.Group(1)
		unaware := lateContext{jobContext(t, g), make(chan struct{})}
		for _, to := range []*engine.Node{c.Followers(old)[0], old} {
			c.Equal(1)
			if err := c.Leader().Group(1).Transfer(t.Context(), rig.ID(to)); err != nil {
				t.Fatal(err)
			}
			c.Propose("successor")
			for _, write := range []func(context.Context, []byte) ([]byte, error){g.Do, g.Propose} {
				if _, err := write(unaware, []byte("job")); engine.MayBeDone(err) || !errors.Is(err, engine.ErrNotLeader) {
					t.Errorf("while node %d leads: %v", rig.ID(to), err)
				}
			}
		}
		if got := c.Propose("job"); got != "job:1" {
			t.Errorf("a deposed job's command was executed: the next has the result %q", got)
		}
	})
}

// A job that returns the error of Do when its leadership ends has not failed, and must run again.
func TestJobSurvivesTheEndOfALeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 3, false, nil)
		for _, n := range c.Nodes {
			go func() {
				if err := n.Group(1).WhileLeading(context.Background(), func(ctx context.Context, _ wire.Ballot) error {
					for ; ; time.Sleep(20 * time.Millisecond) {
						if _, err := n.Group(1).Do(ctx, []byte("job")); err != nil {
							return err
						}
					}
				}); err != engine.ErrClosed {
					t.Errorf("WhileLeading returns %v", err)
				}
			}()
		}
		for range 4 {
			id := rig.ID(c.Leader())
			for _, cut := range []bool{true, false} {
				time.Sleep(500 * time.Millisecond)
				c.Net.Isolate(id, cut)
			}
		}
		c.Close()
		time.Sleep(time.Second)
	})
}
