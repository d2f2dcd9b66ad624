package enginetest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
)

// replay executes a group's history again, on state machines outside the cluster. A cluster takes snapshots, restores
// them and crashes when it happens to; a replay does so at chosen points, and can name the rule that was broken.
//
// Point p is the state after p steps. The first run records what the state machine returns, and all others must agree.
// As in a node, only one state machine exists at a time.
type replay struct {
	steps   []step
	base    []byte   // the snapshot of point 0, or nil if that is the empty state
	queries []string // asked after each restore or restart
	create  func(dir string) engine.StateMachine
	root    string // holds the directory of the current run

	skipsClock bool // leave out checkClock

	want        map[replayCall]string
	early, late map[int][]byte // each point's snapshot, written at once, and written after further steps

	// The current run. After an error, its methods do nothing.
	sm      engine.StateMachine
	disk    engine.DiskStateMachine // nil if sm is in memory or closed
	dir     string
	at      int    // the point that sm is at
	mark    string // of the last commit
	marks   int
	replies engine.Replies
	err     error

	played   aligned.Int64 // counts the steps of all runs
	sleeping mutex         // held while the replay itself lets time pass
}

// replayCall identifies a call at a point. index tells the commands of one step apart.
type replayCall struct {
	point, index int
	what, arg    string
}

const (
	blockedAfter = 10 * time.Second // how long a state machine may make no progress
	pointsMin    = 4
	pointsMax    = 32
)

// replayTimeMax is the real time after which no further point is tried. This package's tests raise it.
var replayTimeMax = 10 * time.Second

// check returns the first mistake that it finds. If it could not try every point, skipped says why.
func (r *replay) check() (mistake, skipped error) {
	r.sleeping = make(mutex, 1)
	done := make(chan [2]error, 1)
	go func() {
		var errs [2]error
		defer func() { done <- errs }() // the state machine may call t.Fatal
		errs[0], errs[1] = r.tryPoints()
	}()
	for last := int64(-1); last != r.progress(); {
		last = r.progress()
		select {
		case errs := <-done:
			return errs[0], errs[1]
		case <-time.After(blockedAfter):
		}
	}
	return nil, errors.New("the state machine blocks, perhaps because it reports each command to the test")
}

// progress returns a number that rises unless the state machine blocks.
func (r *replay) progress() int64 {
	r.sleeping.Lock()
	defer r.sleeping.Unlock()
	return r.played.Load()
}

func (r *replay) tryPoints() (mistake, skipped error) {
	start, n, commands := realTime(), len(r.steps), 0
	for _, s := range r.steps {
		commands += s.commands
	}
	points := []int{0}
	for i, count := 1, min(n, max(pointsMin, min(pointsMax, pointsMax*1000/max(commands, 1)))); i <= count; i++ {
		points = append(points, i*n/count)
	}
	r.want, r.early, r.late = map[replayCall]string{}, map[int][]byte{}, map[int][]byte{}
	if err := r.run(func() { r.takeSnapshots(points) }); err != nil {
		return fmt.Errorf("a replay on a new state machine fails: %w", err), nil
	}
	if err := r.run(r.verify); err != nil {
		return fmt.Errorf("the state machine is not deterministic, because two new ones differ: %w: it must not depend on "+
			"the clock, random numbers, map order or state from outside NewStateMachine", err), nil
	}
	_, onDisk := r.sm.(engine.DiskStateMachine)
	for i, p := range points {
		if realTime()-start > replayTimeMax {
			return nil, fmt.Errorf("%v were not enough for more than %d of %d points", replayTimeMax, i, len(points))
		}
		before, earlier, restores := points[max(i-1, 0)], points[max(i-2, 0)], r.early[p] != nil
		for _, trial := range []struct {
			applies         bool
			mistake, remedy string
			run             func()
		}{
			{onDisk && p > 0, "the store loses a part of a commit when it is opened again",
				"Commit must store the mark and the entire state, and Open must load both",
				func() { r.play(p); r.commit(); r.restart(p) }},
			{onDisk, "the store commits by itself, so a restart executes commands twice",
				"keep the writes of Apply in an open transaction until Commit, and discard them in Close",
				func() { r.play(p); r.commit(); r.play(n); r.restart(p) }},
			{restores, "the snapshot leaves out some state",
				"Snapshot must save everything that commands and queries depend on, and Restore must load all of it",
				func() { r.restore(p, r.early) }},
			{restores && p < n, "the snapshot is not frozen: it changes with the commands that run before WriteTo",
				"Snapshot must return a point-in-time view, such as a deep copy or a read transaction",
				func() { r.restore(p, r.late) }},
			{restores, "Restore merges the snapshot into the old state",
				"Restore must first discard the entire state, including uncommitted writes",
				func() { r.play(earlier); r.commit(); r.play(before); r.restore(p, r.early) }},
			{restores && onDisk, "after Restore, the store keeps old rows on disk, loses a commit or commits by itself",
				"Restore must replace the data on disk too, and leave a transaction open, as Open does",
				func() {
					r.play(before)
					r.commit()
					r.load(p, r.early)
					r.reopen() // a crash before the commit, after which the engine repeats the restore
					r.restore(p, r.early)
					r.play(n)
					r.restart(p)
				}},
		} {
			if !trial.applies {
				continue
			}
			if err := r.run(func() { trial.run(); r.verify() }); err != nil {
				return fmt.Errorf("%s: %w: %s", trial.mistake, err, trial.remedy), nil
			}
		}
	}
	if r.skipsClock {
		return nil, nil
	}
	return r.checkClock(), nil
}

// run calls fn with a new state machine in a new directory.
func (r *replay) run(fn func()) error {
	r.at, r.mark = 0, ""
	if r.dir, r.err = os.MkdirTemp(r.root, ""); r.err == nil {
		r.reopen()
	}
	if r.base != nil {
		r.restore(0, map[int][]byte{0: r.base})
	}
	fn()
	r.close()
	return errors.Join(r.err, os.RemoveAll(r.dir))
}

// takeSnapshots executes all steps, and fills early and late.
func (r *replay) takeSnapshots(points []int) {
	// A snapshot may block Apply or Commit until it is released. Halving the wait bounds the time that this costs.
	wait := time.Second
	r.ask(r.queries)
	for i, p := range points[1:] {
		held, done := r.snapshot(), make(chan struct{})
		var played atomic.Bool
		go func() {
			defer close(done)
			r.play(p)
			r.commit()
			played.Store(true)
		}()
		for start := realTime(); held != nil && !played.Load(); runtime.Gosched() {
			if realTime()-start > wait {
				wait /= 2
				break
			}
		}
		late, lateErr := write(held)
		<-done
		r.examine()
		early, err := write(r.snapshot())
		r.late[points[i]], r.early[p] = late, early
		r.failed("Snapshot.WriteTo", errors.Join(lateErr, err))
	}
}

// realTime also advances inside testing/synctest, whose clock stops while a goroutine waits for a mutex.
func realTime() time.Duration {
	var now syscall.Timeval
	_ = syscall.Gettimeofday(&now) // fails only for a bad address
	return time.Duration(now.Nano())
}

// snapshot returns nil if there is no snapshot to take. The engine never restores one of point 0.
func (r *replay) snapshot() engine.Snapshot {
	if r.err != nil || r.at == 0 || !takesSnapshots(r.sm) {
		return nil
	}
	s, err := r.sm.Snapshot()
	if r.failed("Snapshot", err) {
		return nil
	}
	return s
}

// write releases s and returns its bytes, which are nil only if s is.
func write(s engine.Snapshot) ([]byte, error) {
	if s == nil {
		return nil, nil
	}
	defer s.Release()
	b := bytes.NewBuffer([]byte{})
	_, err := s.WriteTo(b)
	return b.Bytes(), err
}

// failed records the error of a method, and reports whether the run has failed.
func (r *replay) failed(method string, err error) bool {
	if r.err == nil && err != nil {
		r.err = fmt.Errorf("%s: %w", method, err)
	}
	return r.err != nil
}

// expect compares an output with the first run's output.
func (r *replay) expect(index int, what, arg, got string) {
	call := replayCall{r.at, index, what, arg}
	if want, ok := r.want[call]; !ok {
		r.want[call] = got
	} else if got != want && r.err == nil {
		r.err = fmt.Errorf("%s %.60q returned %.100q instead of %.100q", what, arg, got, want)
	}
}

// play executes the steps up to point p.
func (r *replay) play(p int) {
	for r.err == nil && r.at < p {
		s, index := r.steps[r.at], 0
		r.at++
		r.played.Add(1)
		if c, ok := r.sm.(engine.Clocked); ok && !s.now.IsZero() {
			c.SetTime(s.now)
		}
		if s.migrates {
			r.failed("MigrateVersion", s.migrate(r.sm))
			r.ask(s.queries)
			continue
		}
		r.failed("Apply", s.apply(r.sm, bytes.Clone(s.payload), &r.replies, func(cmd, result []byte) {
			index++
			r.expect(index, "command", string(cmd), string(result))
		}))
		r.ask(s.queries)
	}
}

func (r *replay) ask(queries []string) {
	if r.err == nil {
		inspect(r.sm, queries, func(what, arg, output string) { r.expect(0, what, arg, output) })
	}
}

// examine asks the latest queries, and compares a typed state.
func (r *replay) examine() {
	r.ask(r.queries)
	if r.err != nil {
		return
	}
	if hash, _ := typedState(r.sm); hash != "" {
		r.expect(0, "the hash of", "the state", hash)
	}
}

// verify checks the current state, and then all the steps that follow it.
func (r *replay) verify() {
	if r.at > 0 {
		r.ask(r.steps[r.at-1].queries)
	}
	r.examine()
	r.play(len(r.steps))
	r.examine()
}

func (r *replay) commit() {
	if r.err != nil || r.disk == nil || r.at == 0 && r.base == nil {
		return
	}
	r.marks++
	r.mark = "mark " + strconv.Itoa(r.marks)
	for range 2 { // the first call may continue in the background
		if durable, err := r.disk.Commit(r.mark); r.failed("Commit", err) || durable == r.mark {
			return
		}
	}
	r.err = errors.New("the second call of Commit with a mark did not return that mark")
}

func (r *replay) load(p int, snapshots map[int][]byte) {
	if r.at = p; r.err == nil {
		r.failed("Restore", r.sm.Restore(bytes.NewReader(snapshots[p])))
	}
}

func (r *replay) restore(p int, snapshots map[int][]byte) {
	r.load(p, snapshots)
	r.commit()
}

// restart opens the store again, whose last commit was at point p.
func (r *replay) restart(p int) {
	r.at = p
	if mark := r.reopen(); r.err == nil && mark != r.mark {
		r.err = fmt.Errorf("the mark from Open is %q instead of %q", mark, r.mark)
	}
}

// reopen replaces the state machine with a new one on the same directory.
func (r *replay) reopen() (mark string) {
	if r.close(); r.err != nil {
		return ""
	}
	r.sm = r.create(r.dir)
	disk, ok := r.sm.(engine.DiskStateMachine)
	if dir := filepath.Join(r.dir, "store"); ok && !r.failed("Open", os.MkdirAll(dir, 0o700)) {
		var err error
		if mark, err = disk.Open(dir); !r.failed("Open", err) {
			r.disk = disk
		}
	}
	return mark
}

func (r *replay) close() {
	if r.disk != nil {
		r.failed("Close", r.disk.Close())
		r.disk = nil
	}
}
