package admission

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// CheckOrder returns an error if group id must not make the change ch, because a node gets a role in another group only
// while it has that role in group 1. It uses this node's view of group 1, which may lag. A node that has left group 1 has no
// view, and allows every change, or a group that only such nodes belong to could never change again.
func (a *Controller) CheckOrder(id wire.GroupID, ch paxos.Change) error {
	node := max(ch.Add.Node, ch.Promote)
	if id == 1 || node == 0 {
		return nil
	}
	first := a.groups[0]
	switch m := first.Members().Newest(); {
	case first.Removed(), m.Has(node), ch.ReadReplica && m.HasReadReplica(node):
		return nil
	case m.HasReadReplica(node):
		return fmt.Errorf("node %d is only a read replica in group 1: promote it there first", node)
	case m.Removes(node):
		return fmt.Errorf("group 1 has removed node %d, or may have used its id before: add a node with a new id", node)
	}
	return fmt.Errorf("node %d is not a member of group 1: add it there first", node)
}

// catchUpTimeout is how long CatchUp waits. Step may notice up to two seconds later.
const catchUpTimeout = time.Second

// CatchUp brings the view that CheckOrder uses up to date, and calls done once, with the result. It has a deadline, because a
// read barrier waits for group 1's state machine, which may hang.
func (a *Controller) CatchUp(done func(current bool)) {
	w := &catchUp{deadline: a.host.Now() + int64(catchUpTimeout), done: done}
	if !a.catchUps.add(w) {
		done(false)
		return
	}
	a.groups[0].ReadBarrier(func() { w.end(true) })
}

// EndCatchUps fails the pending and all later calls of CatchUp. Close includes it.
func (a *Controller) EndCatchUps() { a.catchUps.close() }

// catchUp is one call of CatchUp.
type catchUp struct {
	deadline int64 // by Host.Now
	done     func(current bool)
	ended    atomic.Bool
}

func (w *catchUp) end(current bool) {
	if !w.ended.Swap(true) {
		w.done(current)
	}
}

// catchUps holds the calls of CatchUp whose deadline has not passed.
type catchUps struct {
	mu     sync.Mutex
	list   []*catchUp
	closed bool
}

// add reports whether it has added w, which it does until close.
func (c *catchUps) add(w *catchUp) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.list = append(c.list, w)
	}
	return !c.closed
}

// close fails all calls, including later ones.
func (c *catchUps) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.expire(never)
}

// expire fails the calls whose deadline has passed.
func (c *catchUps) expire(now int64) {
	var expired []*catchUp
	c.mu.Lock()
	c.list = slices.DeleteFunc(c.list, func(w *catchUp) bool {
		if w.deadline <= now {
			expired = append(expired, w)
		}
		return w.deadline <= now
	})
	c.mu.Unlock()
	for _, w := range expired {
		w.end(false)
	}
}
