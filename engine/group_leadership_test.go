package engine

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// jobContext returns the context of a job on g's node, which must lead. The job lasts as long as the leadership.
func jobContext(t *testing.T, g *Group) context.Context {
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
	withBothStores(t, func(t *testing.T, store func(*Config)) {
		c := newCluster(t, 3, false, func(c *Config) { store(c); c.Window, c.FixedWindow = 8, true })
		old := c.leader()
		g := old.Group(1)
		ctx := jobContext(t, g)
		if got, err := g.Do(ctx, []byte("job")); string(got) != "job:1" {
			t.Fatalf("result %q: %v", got, err)
		}
		c.equal(1)
		c.Net.Isolate(old.c.Node, true)
		for range 4 {
			go g.Propose(t.Context(), []byte("filler"))
			synctest.Wait()
		}
		if _, err := g.Do(ctx, []byte("job")); !errors.Is(err, context.Canceled) || ctx.Err() == nil {
			t.Errorf("Do returns %v, and the job's context has %v", err, ctx.Err())
		}
		c.propose("successor")
		successor := c.leader().c.Node
		c.Net.Isolate(successor, true) // as in a crash, so that it names no successor of its own
		c.Stop(successor)
		c.Net.Isolate(old.c.Node, false)
		if got := c.propose("filler"); got == "filler:1" {
			t.Error("no vote of the old leader was found, so the test checked nothing")
		}
		if got := c.propose("job"); got != "job:2" {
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
		c := newCluster(t, 3, false, nil)
		old := c.leader()
		g := old.Group(1)
		bound := jobContext(t, g)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(bound), time.Hour)
		defer cancel()
		c.Net.Isolate(old.c.Node, true)
		context.AfterFunc(bound, func() { c.Net.Isolate(old.c.Node, false) })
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
	withBothStores(t, func(t *testing.T, store func(*Config)) {
		c := newCluster(t, 3, false, store)
		old := c.leader()
		g := old.Group(1)
		unaware := lateContext{jobContext(t, g), make(chan struct{})}
		for _, to := range []*Node{c.followers(old)[0], old} {
			c.equal(1)
			if err := c.leader().Group(1).Transfer(t.Context(), to.c.Node); err != nil {
				t.Fatal(err)
			}
			c.propose("successor")
			for _, write := range []func(context.Context, []byte) ([]byte, error){g.Do, g.Propose} {
				if _, err := write(unaware, []byte("job")); MayBeDone(err) || !errors.Is(err, ErrNotLeader) {
					t.Errorf("while node %d leads: %v", to.c.Node, err)
				}
			}
		}
		if got := c.propose("job"); got != "job:1" {
			t.Errorf("a deposed job's command was executed: the next has the result %q", got)
		}
	})
}

// A job that returns the error of Do when its leadership ends has not failed, and must run again.
func TestJobSurvivesTheEndOfALeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, false, nil)
		for _, n := range c.Nodes {
			go func() {
				if err := n.Group(1).WhileLeading(context.Background(), func(ctx context.Context, _ wire.Ballot) error {
					for ; ; time.Sleep(20 * time.Millisecond) {
						if _, err := n.Group(1).Do(ctx, []byte("job")); err != nil {
							return err
						}
					}
				}); err != ErrClosed {
					t.Errorf("WhileLeading returns %v", err)
				}
			}()
		}
		for range 4 {
			id := c.leader().c.Node
			for _, cut := range []bool{true, false} {
				time.Sleep(500 * time.Millisecond)
				c.Net.Isolate(id, cut)
			}
		}
		c.Close()
		time.Sleep(time.Second)
	})
}
