package enginetest

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// observed records what the replicas of one group have returned, and fails the test when two of them disagree.
type observed struct {
	t                 testing.TB
	group             wire.GroupID
	commands, queries latest

	mu      sync.Mutex
	outputs map[input]output
	last    position // the highest position in outputs
	steps   []step   // every call of Apply and MigrateVersion, once and in order
	stepped position // where the last step begins
	failed  bool
}

// position is a point in the log, after a number of the commands in a slot.
type position struct {
	slot     wire.Slot
	commands int
}

func (p position) after(q position) bool {
	return p.slot > q.slot || p.slot == q.slot && p.commands > q.commands
}

// input is a call to a state machine.
type input struct {
	position
	version   int // a migration changes the state without a command
	what, arg string
}

// output is what one state machine returned.
type output struct {
	text     string
	node     wire.NodeID
	restored bool // the state machine started from a snapshot
}

func (o output) String() string {
	if o.restored {
		return fmt.Sprintf("%.100q on node %d, which was restored from a snapshot", o.text, o.node)
	}
	return fmt.Sprintf("%.100q on node %d", o.text, o.node)
}

// record compares an output with the first one for the same input.
func (o *observed) record(in input, out output) {
	o.mu.Lock()
	first, ok := o.outputs[in]
	if !ok {
		o.outputs[in] = out
	}
	if in.after(o.last) {
		o.last = in.position
	}
	o.mu.Unlock()
	if !ok || first.text == out.text {
		return
	}
	cause := "it must not depend on the clock, random numbers, map order or state from outside NewStateMachine"
	if first.restored != out.restored {
		cause = "its snapshot may leave out some state, or else " + cause
	}
	o.fail("%s %.60q at slot %d returned %v, but %v: the state machine is not deterministic: %s", in.what, in.arg,
		in.slot, first, out, cause)
}

// addStep records the step that begins at the given position, unless another replica has done so.
func (o *observed) addStep(at position, s step) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if at.after(o.stepped) {
		o.steps, o.stepped = append(o.steps, s), at
	}
}

// addMigration is like addStep for a migration.
func (o *observed) addMigration(s step) {
	o.mu.Lock()
	defer o.mu.Unlock()
	sameSchema := func(earlier step) bool { return earlier.schema != nil && earlier.version == s.version }
	newSchema := s.schema != nil && !slices.ContainsFunc(o.steps, sameSchema)
	if len(o.steps) == 0 || o.steps[len(o.steps)-1].version < s.version || newSchema {
		o.steps = append(o.steps, s)
	}
}

const stepQueriesMax = 1000

func (o *observed) addQuery(req []byte) {
	o.queries.add(req)
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.steps) == 0 {
		return
	}
	if s := &o.steps[len(o.steps)-1]; len(s.queries) < stepQueriesMax && !slices.Contains(s.queries, string(req)) {
		s.queries = append(s.queries, string(req))
	}
}

// end returns the position of the last command that any replica has executed.
func (o *observed) end() position {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last
}

// fail reports the group's first fault. Later ones usually follow from it.
func (o *observed) fail(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.failed {
		o.failed = true
		o.t.Errorf("enginetest: group %d: %s", o.group, fmt.Sprintf(format, args...))
	}
}

// latest holds the most recent distinct commands or queries.
type latest struct {
	mu    sync.Mutex
	items []string
}

const latestMax = 32

func (l *latest) add(p []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.items, string(p)) {
		l.items = append(l.items[max(0, len(l.items)-latestMax+1):], string(p))
	}
}

func (l *latest) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.items)
}
