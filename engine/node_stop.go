package engine

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/fileutil"
)

// This file has the steps of Node.Close and Node.supervise.

// drainTyped lets each typed state machine execute the commands in flight, so that its last snapshot has them. It gives up
// if there is no quorum.
func (n *Node) drainTyped() {
	groups := slices.DeleteFunc(slices.Clone(n.groups), func(g *Group) bool { return !g.applier.Typed.SavesAtClose() })
	for _, g := range groups {
		g.applier.Typed.BeginClose()
		g.loop.Nudge()
	}
	ctx, cancel := n.view.Within(n.closeTimeout / 5)
	defer cancel()
	for _, g := range groups {
		for g.ledHere() && !g.loop.Drained() {
			if g.pause(ctx) != nil {
				return
			}
		}
		if g.follows() {
			_ = g.ReadBarrier(ctx)
		}
	}
}

// awaitGoroutines waits until only the syncer and the transport are running, or until the close timeout. A goroutine
// stuck in application code cannot be killed and is left behind. If the application code ever returns, the goroutine
// exits without touching the disk or the network.
func (n *Node) awaitGoroutines() error {
	drain := time.AfterFunc(n.closeTimeout/5, func() {
		for _, g := range n.groups {
			g.applier.DropQueued()
		}
	})
	defer drain.Stop()
	quiet := make(chan struct{})
	go func() {
		<-n.loopsDone
		for _, g := range n.groups {
			<-g.applier.Done()
			g.receiver.Close()
		}
		n.mu.Lock()
		n.noNewWork = true // refuse new goroutines, which clients that are still connected could otherwise start
		n.mu.Unlock()
		n.background.Wait()
		close(quiet)
	}()
	select {
	case <-quiet:
		return nil
	case <-time.After(n.closeTimeout):
	}
	n.mu.Lock()
	n.noNewWork = true
	n.mu.Unlock()
	what := "Snapshot.WriteTo"
	for _, g := range n.groups {
		if !await.Closed(g.applier.Done()) {
			what = fmt.Sprintf("%s of group %d", g.applier.BusyWith(), g.id)
		}
	}
	return fmt.Errorf("%w: %s", ErrAbandoned, what)
}

// closeStores closes the groups' DiskStateMachines. It must run before the log is closed, which unlocks the directory.
// If commit is set, they first commit what they have applied.
func (n *Node) closeStores(commit bool) error {
	var errs []error
	for _, g := range n.groups {
		errs = append(errs, g.applier.CloseStore(commit))
	}
	return errors.Join(errs...)
}

// closeTransport closes the transport, which waits for its readers. If a loop hangs, it may be running on one of them,
// so the wait is then limited.
func (n *Node) closeTransport() error {
	if await.Closed(n.loopsDone) {
		return n.net.Close()
	}
	closed := make(chan error, 1)
	go func() { closed <- n.net.Close() }()
	select {
	case err := <-closed:
		return err
	case <-time.After(n.closeTimeout / 5):
		return nil // awaitGoroutines has reported the loop
	}
}

// closeTyped closes the typed state machines, and saves them if save is set. It must run before the log is closed, which
// unlocks the directory.
func (n *Node) closeTyped(save bool) error {
	errs := make([]error, len(n.groups))
	typed := slices.DeleteFunc(slices.Clone(n.groups), func(g *Group) bool { return g.applier.Typed.Schema() == nil })
	for groups := range slices.Chunk(typed, apply.SnapshotsAtOnce) {
		var wait sync.WaitGroup
		for _, g := range groups {
			wait.Go(func() { errs[g.id-1] = g.applier.Typed.Close(save) })
		}
		wait.Wait()
	}
	return errors.Join(errs...)
}

// noteStoreFailure makes the next start check the stores, if err says that one is damaged and the directory is this node's.
func (n *Node) noteStoreFailure(err error) error {
	if n.wal == nil || !errors.Is(err, ErrStoreFailed) || fileutil.Inaccessible(err) {
		return nil
	}
	return n.c.settings().NoteStoreFailed()
}

// noteStop records a clean stop, unless the closed log may lack votes. closeErr is the result of closing the node.
func (n *Node) noteStop(closeErr error) {
	state := n.admission.State()
	complete := state == admission.Intact || n.moved && state == admission.TornTail
	if closeErr == nil && n.Err() == nil && complete {
		n.c.settings().NoteCleanStop(n.wal.Durable())
	}
}

// noteLogLength lets the next start notice a log that is older than the snapshots and the stores.
func (n *Node) noteLogLength() { n.c.settings().NoteLogLength(n.wal.Durable()) }
