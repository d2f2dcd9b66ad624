package fault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Injected records a fault that was injected.
type Injected struct {
	Fault
	Nodes  []wire.NodeID // the nodes that the target resolved to
	Struck time.Time
	Healed time.Time // when the nodes were restarted or resumed, or their network or disk was restored
	// CaughtUp is when the last of Nodes had applied everything that was chosen by the time of Healed. It is zero if
	// that did not happen before the run ended.
	CaughtUp time.Time

	LeaderBefore wire.NodeID // the leader when the fault was injected, or 0 if none was known
	LeaderAfter  wire.NodeID // the leader after the fault was healed, or 0 if none was found
	Notes        []string    // other observed effects of the fault
}

// Injector injects a schedule of faults, one at a time.
type Injector struct {
	Cluster Cluster
	Nodes   int
	Site    *host.Site // needed for faults that act on volumes or filter packets
	Faults  []Fault
	Seed    uint64 // seeds random choices, such as which follower to target
	// Log, if set, receives progress messages.
	Log func(format string, args ...any)

	mu     sync.Mutex
	done   []Injected
	wait   sync.WaitGroup
	giveUp context.CancelFunc // cancels the wait for nodes to catch up
}

// injectStream is the injector's PCG stream number. It is large so that it cannot collide with the load generator's
// streams, which have small numbers.
const injectStream = 1 << 48

// Run injects the faults at their times relative to start, and returns when the last one has been healed. When stop is
// closed, Run heals the active fault immediately and skips the remaining ones.
func (i *Injector) Run(ctx context.Context, start time.Time, stop <-chan struct{}) error {
	rng := rand.New(rand.NewPCG(i.Seed, injectStream))
	watching, giveUp := context.WithCancel(ctx)
	i.giveUp = giveUp
	for _, f := range Sorted(i.Faults) {
		if !sleepUntil(ctx, start.Add(f.At), stop) {
			return context.Cause(ctx)
		}
		if err := i.one(ctx, watching, f, rng, stop); err != nil {
			return fmt.Errorf("fault %s: %w", f, err)
		}
	}
	return nil
}

// Done waits until the healed nodes have caught up or ctx ends, and returns the faults that were injected.
func (i *Injector) Done(ctx context.Context) []Injected {
	if i.giveUp != nil {
		defer i.giveUp()
		defer context.AfterFunc(ctx, i.giveUp)()
	}
	i.wait.Wait()
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.done
}

func (i *Injector) one(ctx, watching context.Context, f Fault, rng *rand.Rand, stop <-chan struct{}) error {
	k := kindOf(f.Kind)
	leader, err := i.leader(ctx, f)
	if err != nil {
		return err
	}
	done := Injected{Fault: f, Nodes: f.victims(leader, i.Nodes, rng), LeaderBefore: leader,
		Struck: time.Now()}
	n := &activeFault{Injected: &done, i: i, ctx: ctx, loadDone: stop, rng: rng}
	if k.inject != nil {
		if err := k.inject(n); err != nil {
			return err
		}
	}
	if !n.effective.IsZero() {
		done.Struck = n.effective
	}
	i.log("%s: injected into %s", f, i.victims(&done))
	// The duration counts from the actual injection, so a fault that had to wait for a leader still lasts its full
	// length.
	if k.during != nil {
		err = k.during(n)
	} else {
		sleepUntil(ctx, n.due(), stop)
	}
	if err != nil {
		return err
	}
	if k.heal != nil {
		if err := k.heal(n); err != nil {
			return err
		}
	}
	done.Healed = time.Now()
	i.log("%s: %s healed after %s", f, i.victims(&done), done.Healed.Sub(done.Struck).Round(time.Millisecond))
	i.mu.Lock()
	at := len(i.done)
	i.done = append(i.done, done)
	i.mu.Unlock()
	i.wait.Go(func() { i.watch(watching, at, done) })
	return nil
}

// victims describes the affected nodes for log messages.
func (i *Injector) victims(done *Injected) string {
	if done.Target == "" {
		return "the cluster"
	}
	return fmt.Sprintf("node %v", done.Nodes)
}

// leaderWait limits the search for the leader when the result is needed only for the report.
const leaderWait = 500 * time.Millisecond

// leader returns the current leader. If the fault's target depends on the leader, it waits until there is one.
// Otherwise it returns 0 after leaderWait.
func (i *Injector) leader(ctx context.Context, f Fault) (wire.NodeID, error) {
	if f.byRole() {
		return i.Cluster.Leader(ctx)
	}
	asking, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	leader, err := i.Cluster.Leader(asking)
	if err != nil && ctx.Err() == nil {
		err = nil // this fault does not need a leader
	}
	return leader, err
}

// watch records the leader after a fault was healed, and the time at which the affected nodes caught up.
func (i *Injector) watch(ctx context.Context, at int, done Injected) {
	nodes := i.Cluster
	leader, err := nodes.Leader(ctx)
	if err != nil {
		i.log("%s: %v", done.Fault, err)
		return
	}
	i.mu.Lock()
	i.done[at].LeaderAfter = leader
	i.mu.Unlock()
	for _, node := range done.Nodes {
		if err := nodes.CaughtUp(ctx, node); err != nil {
			i.log("%s: %v", done.Fault, err)
			return
		}
	}
	now := time.Now()
	i.log("%s: %s caught up after %s", done.Fault, i.victims(&done), now.Sub(done.Healed).Round(time.Millisecond))
	i.mu.Lock()
	i.done[at].CaughtUp = now
	i.mu.Unlock()
}

func forEach(nodes []wire.NodeID, fn func(wire.NodeID) error) error {
	return errors.Join(await.Each(nodes, func(_ int, node wire.NodeID) error { return fn(node) })...)
}

func (i *Injector) log(format string, args ...any) {
	if i.Log != nil {
		i.Log(format, args...)
	}
}

// sleepUntil sleeps until at. It returns false if stop was closed or ctx ended first.
func sleepUntil(ctx context.Context, at time.Time, stop <-chan struct{}) bool {
	timer := time.NewTimer(time.Until(at))
	defer timer.Stop()
	select {
	case <-timer.C:
		return !await.Closed(stop) // both are ready if the previous repair outlasted the load
	case <-stop:
	case <-ctx.Done():
	}
	return false
}
