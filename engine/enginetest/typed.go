package enginetest

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// CheckEmptyArguments fails the test if a command of a state machine from package typed panics for a zero argument, or
// for one whose maps, slices and pointers are empty. Any client can send those, and the panic would stop every node. It
// tries each command, alone and after each other one, on copies of the present state.
func (c *Cluster) CheckEmptyArguments() {
	c.t.Helper()
	checked := false
	for _, g := range slices.Sorted(maps.Keys(c.logs)) {
		t, ok := c.machines[replica{c.leader(g), g}].asTyped()
		if !ok {
			continue
		}
		checked = true
		if err := t.TryEmptyArguments(); err != nil {
			c.t.Errorf("enginetest: group %d: %v", g, err)
		}
	}
	if !checked {
		c.t.Errorf("enginetest: CheckEmptyArguments needs a state machine from package typed")
	}
}

// typedMachine is the machine for a state machine from package typed.
type typedMachine struct {
	*machine
	upkeep.Typed // for the methods that need no lock
}

func (m *machine) asTyped() (typedMachine, bool) {
	t, ok := m.sm.(upkeep.Typed)
	return typedMachine{m, t}, ok
}

func (m typedMachine) RecordSchema(from, to int, schema []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.version = to
	st := step{migrates: true, from: from, version: to, now: m.now, schema: bytes.Clone(schema)}
	m.log.addMigration(st)
	return st.migrate(m.sm)
}

func (m typedMachine) HasSchema() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.HasSchema()
}

func (m typedMachine) Edited() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.Edited()
}

func (m typedMachine) Objection() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.Objection()
}

func (m typedMachine) Outgrown() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.Outgrown()
}

func (m typedMachine) CheckLog(final bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.CheckLog(final)
}

func (m typedMachine) TryMigration(from, to int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.TryMigration(from, to)
}

func (m typedMachine) HashState() (upkeep.StateHash, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.HashState()
}

func (m typedMachine) HashLater() (func() (upkeep.StateHash, error), error) {
	hash, err := m.HashState() // at once, so that a wrong clone fails the test instead of racing with a command
	return func() (upkeep.StateHash, error) { return hash, nil }, err
}

func (m typedMachine) Partial() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.Partial()
}

// Dropped reports nothing, because the test compares each replay with the old build's states, even without a peer.
func (m typedMachine) Dropped(bool) upkeep.Drop { return upkeep.Drop{} }

// Replays implements upkeep.Replaying, because the replay is part of the test.
func (m typedMachine) Replays() {}

func (m typedMachine) TryEmptyArguments() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Typed.TryEmptyArguments()
}

// checkClone fails the test if the last clone of a typed state has changed, or if a new one is wrong.
func (m *machine) checkClone(after input) {
	t, ok := m.sm.(upkeep.Typed)
	if !ok || !t.Clones() {
		return
	}
	var err error
	if m.cloneUnchanged != nil {
		err = m.cloneUnchanged()
	}
	if err == nil {
		m.cloneUnchanged, err = t.TryClone()
	}
	if err != nil {
		m.log.fail("node %d, after slot %d: %v", m.node, after.slot, err)
	}
}

// smallState is the size up to which a typed state is compared after every batch, which names the command at fault.
const smallState = 16 << 10

// typedState returns the hash and the size of a typed state. The hash is "" for any other state machine.
func typedState(sm engine.StateMachine) (hash string, size int) {
	t, ok := sm.(upkeep.Typed)
	if !ok {
		return "", 0
	}
	h, err := t.HashState()
	if err != nil {
		return "error: " + err.Error(), 0
	}
	return fmt.Sprintf("%016x", h.Sum), h.Bytes
}
