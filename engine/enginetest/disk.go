package enginetest

import (
	"os"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// diskMachine is a machine for an engine.DiskStateMachine.
type diskMachine struct {
	*machine
	disk engine.DiskStateMachine
}

func (m diskMachine) Open(dir string) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dir = dir
	return m.disk.Open(dir)
}

func (m diskMachine) Commit(mark string) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashed.Load() { // Node.Close commits, but a crash does not
		return mark, nil
	}
	return m.disk.Commit(mark)
}

func (m diskMachine) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.disk.Close()
}

// emptyStores deletes the stores of a node that has just taken snapshots, so that its next start must restore them. It
// reports whether the node has any stores.
func (c *Cluster) emptyStores(id wire.NodeID) (found bool) {
	c.t.Helper()
	for r, m := range c.machines {
		if r.node != id || m.dir == "" {
			continue
		}
		if !found {
			c.Crash(id)
		}
		if found = true; os.RemoveAll(m.dir) != nil {
			c.t.Fatalf("enginetest: cannot remove %s", m.dir)
		}
	}
	return found
}
