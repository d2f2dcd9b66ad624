package sim

import (
	"io"
	"iter"
	"slices"
	"time"
)

// This file runs code that blocks, such as Group.Do, as coroutines. Only one of them runs at a time, from one call of
// proc.wait to the next, and the seed decides which.

// task stands in for a goroutine of a process.
type task struct {
	resume func() (struct{}, bool)
	yield  func(struct{}) bool

	channels []<-chan struct{} // what the task waits for
	deadline int64             // on the node's monotonic clock, or 0 if there is none
	ready    bool
	received <-chan struct{}
}

// spawn implements inspect.DriverConfig.Go.
func (p *proc) spawn(fn func()) {
	t := &task{ready: true}
	t.resume, _ = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		fn()
	})
	p.tasks = append(p.tasks, t)
}

// wait implements inspect.DriverConfig.Wait. A deadline is noticed at the node's next event, at most a tick later.
func (p *proc) wait(limit time.Duration, channels ...<-chan struct{}) <-chan struct{} {
	t := p.running
	t.channels, t.deadline, t.ready, t.received = channels, 0, false, nil
	if limit != 0 {
		t.deadline = p.clock() + int64(limit)
	}
	t.yield(struct{}{})
	return t.received
}

// taskDue reports whether the task can continue. Like select, it may take any of the channels that are ready.
func (p *proc) taskDue(t *task) bool {
	for i := 0; i < len(t.channels) && !t.ready; i++ {
		c := t.channels[(i+p.w.events)%len(t.channels)]
		select {
		case <-c:
			t.ready, t.received = true, c
		default:
		}
	}
	t.ready = t.ready || t.deadline != 0 && p.clock() >= t.deadline
	return t.ready
}

// runTask continues a random task that is due, and reports whether there was one.
func (p *proc) runTask() bool {
	for _, i := range p.w.rng.Perm(len(p.tasks)) {
		if p.running = p.tasks[i]; p.taskDue(p.running) {
			if _, waits := p.running.resume(); !waits {
				p.tasks = slices.Delete(p.tasks, i, i+1)
			}
			return true
		}
	}
	return false
}

// close closes the node, whose driver is d. Every call into it must then return (L6).
func (p *proc) close(d io.Closer) error {
	err := d.Close()
	p.d = nil
	for p.runTask() {
	}
	if len(p.tasks) > 0 {
		p.w.fail("L6", p.id, 0, "%d goroutines still wait after the node has been closed", len(p.tasks))
	}
	return err
}
