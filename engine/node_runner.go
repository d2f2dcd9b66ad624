package engine

import "time"

// runner starts the goroutines behind Group.Do, Group.WhileLeading and forwarding, and makes them wait. In a simulation
// it leaves both to the driver. It implements forward.Runner.
type runner struct{ n *Node }

func (r runner) Now() int64                { return r.n.nanotime() }
func (r runner) Stopping() <-chan struct{} { return r.n.stopping }

func (r runner) Go(fn func()) bool {
	if d := r.n.driver; d != nil && d.c.Go != nil {
		d.c.Go(fn)
		return true
	}
	return r.n.groups[0].spawn(fn)
}

func (r runner) Wait(limit time.Duration, a, b <-chan struct{}) <-chan struct{} {
	return r.n.wait(limit, a, b, nil)
}

// wait receives from one of the channels, and returns it. If limit is not 0, it returns nil after that long.
func (n *Node) wait(limit time.Duration, a, b, c <-chan struct{}) <-chan struct{} {
	if d := n.driver; d != nil && d.c.Wait != nil {
		return d.c.Wait(limit, a, b, c)
	}
	var timeout <-chan time.Time
	if limit != 0 {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-a:
		return a
	case <-b:
		return b
	case <-c:
		return c
	case <-timeout:
		return nil
	}
}

// begin registers a background goroutine for shutdown to wait for. It returns false if it is too late to start one.
func (n *Node) begin() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.noNewWork {
		n.background.Add(1)
	}
	return !n.noNewWork
}
