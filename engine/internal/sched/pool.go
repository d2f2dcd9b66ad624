package sched

import "sync"

// Pool runs tasks that may block, such as calls to state machines, on as few goroutines as possible. A task that blocks
// never delays another one. The zero value is ready to use.
//
// Invariant: while a task is queued, at least one worker is free, which means awake and not in a task. A worker that
// takes a task and leaves others behind therefore wakes a second one. If the tasks are short and the CPUs are busy, the
// first worker empties the queue before the second one starts, so many tasks share two wakeups.
type Pool struct {
	mu         sync.Mutex
	head, tail *Task // the queue
	free       int
	parked     []chan struct{} // one for each sleeping worker
	closed     bool
}

// parkedMax is the most workers that sleep while waiting for tasks. Any others exit.
const parkedMax = 16

// Task is a function that a Pool runs on demand, and never concurrently with itself.
type Task struct {
	pool *Pool
	run  func()

	// These fields are guarded by pool.mu.
	next    *Task
	due     bool // Wake has been called since the last run began
	running bool
}

// NewTask returns a task that calls run.
func (p *Pool) NewTask(run func()) *Task { return &Task{pool: p, run: run} }

// Wake makes sure that a run of the task begins after this call. It never blocks.
func (t *Task) Wake() {
	p := t.pool
	p.mu.Lock()
	if !t.due && !t.running {
		p.push(t)
		p.recruit()
	}
	t.due = true
	p.mu.Unlock()
}

// Close makes idle workers exit. Tasks still run when they are woken.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for len(p.parked) > 0 {
		p.unpark()
	}
}

func (p *Pool) push(t *Task) {
	if p.head == nil {
		p.head = t
	} else {
		p.tail.next = t
	}
	p.tail = t
}

// recruit makes sure that a worker is free.
func (p *Pool) recruit() {
	switch {
	case p.free > 0:
	case len(p.parked) > 0:
		p.unpark()
	default:
		p.free++
		go p.work()
	}
}

// unpark wakes the worker that went to sleep last, because its stack is the most likely to be in a cache.
func (p *Pool) unpark() {
	last := len(p.parked) - 1
	p.free++
	p.parked[last] <- struct{}{}
	p.parked = p.parked[:last]
}

func (p *Pool) work() {
	wake := make(chan struct{}, 1)
	for {
		p.mu.Lock()
		for p.head != nil {
			p.runNext()
		}
		p.free--
		if p.closed || len(p.parked) == parkedMax {
			p.mu.Unlock()
			return
		}
		p.parked = append(p.parked, wake)
		p.mu.Unlock()
		<-wake
	}
}

// runNext runs the first task in the queue. The caller must hold p.mu, which is released during the task.
func (p *Pool) runNext() {
	t := p.head
	p.head, t.next = t.next, nil
	t.due, t.running = false, true
	if p.free--; p.head != nil {
		p.recruit()
	}
	p.mu.Unlock()
	t.run()
	p.mu.Lock()
	p.free++
	if t.running = false; t.due {
		p.push(t)
	}
}
