package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// fileStore is an application's own DiskStateMachine. It counts commands, and keeps one of its two files open.
type fileStore struct {
	engine.Simple
	file  *os.File
	state struct {
		Mark  string
		Count int
	}
}

func newFileStore() *fileStore {
	s := &fileStore{}
	s.Do = func([]byte) []byte { s.state.Count++; return fmt.Append(nil, s.state.Count) }
	s.Save = func(w io.Writer) error { return json.NewEncoder(w).Encode(s.state.Count) }
	s.Load = func(r io.Reader) error { return json.NewDecoder(r).Decode(&s.state.Count) }
	return s
}

func (s *fileStore) Open(dir string) (_ string, err error) {
	if s.file, err = os.OpenFile(filepath.Join(dir, "db"), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return "", err
	}
	if err := json.NewDecoder(s.file).Decode(&s.state); err != nil && err != io.EOF {
		return "", errors.Join(err, s.Close())
	}
	return s.state.Mark, os.WriteFile(filepath.Join(dir, "other"), nil, 0o600)
}

func (s *fileStore) Commit(mark string) (string, error) {
	s.state.Mark = mark
	text, _ := json.Marshal(s.state)
	_, err := s.file.WriteAt(text, 0)
	return mark, err
}

func (s *fileStore) Close() error { return s.file.Close() }

// checkedStore is damaged in its second part if it has a file named "rot".
type checkedStore struct{ *fileStore }

func (s checkedStore) Check(from []byte) ([]byte, error) {
	if len(from) < 2 {
		return append(from, 0), nil
	}
	if _, err := os.Stat(filepath.Join(filepath.Dir(s.file.Name()), "rot")); err == nil {
		return nil, errors.New("rotten")
	}
	return nil, nil
}

func smallLog(c *engine.Config) { c.SnapshotBytes, c.RetainBytes = 256, 256 }

// count executes commands until every node has trimmed its log, and returns the last result.
func count(c *rig.Cluster) (last string) {
	c.T.Helper()
	testcluster.Eventually(c.T, "the logs are trimmed", func() bool {
		result, err := c.Leader().Group(1).Do(c.T.Context(), []byte(strings.Repeat("x", 200)))
		if err != nil {
			c.T.Fatal(err)
		}
		last = string(result)
		for _, n := range c.Nodes {
			if n.Group(1).Status().Trimmed == 0 {
				return false
			}
		}
		return true
	})
	return last
}

func storeFile(c *rig.Cluster, id wire.NodeID, name string) string {
	return filepath.Join(c.Dir, fmt.Sprint(id), "state", "1", name)
}

func awaitStoreFailure(c *rig.Cluster, id wire.NodeID) {
	c.T.Helper()
	testcluster.Eventually(c.T, "the node stops", func() bool { return c.Nodes[id].Err() != nil })
	if err := c.Nodes[id].Close(); !errors.Is(err, engine.ErrStoreFailed) {
		c.T.Fatal(err)
	}
	delete(c.Nodes, id)
}

// If the stores of all running nodes are deleted, the open files hold the only copy of the state. The nodes must notice
// that without any help from the store, and save it.
func TestStoresDeletedWhileRunning(t *testing.T) {
	for name, file := range map[string]string{"the directory": "", "one file": "db"} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			if _, err := os.Stat("/proc/self/fd"); err != nil && file != "" {
				t.Skip("SKIPPED: the system does not list the open files")
			}
			c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
				smallLog(c)
				c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return newFileStore() }
			})
			var before, after int
			fmt.Sscan(count(c), &before)
			for id := range c.Members {
				if err := os.RemoveAll(storeFile(c, id, file)); err != nil {
					t.Fatal(err)
				}
			}
			for id := range c.Members {
				awaitStoreFailure(c, id)
			}
			for id := range c.Members {
				c.Start(id)
			}
			if fmt.Sscan(count(c), &after); after != before+1 {
				t.Errorf("command %d followed command %d", after, before)
			}
			c.ReviewRepair(c.Nodes[1], "repaired-store")
		}))
	}
}

// The scrub must find damage that no command reads. The node must then not come back on that store, until a rebuild
// has replaced it. The rebuild must keep the node's vote, and must work twice and with the node's own certificate.
func TestScrubAndRebuild(t *testing.T) {
	var rebuild atomic.Bool
	machine := func(wire.GroupID) engine.StateMachine { return checkedStore{newFileStore()} }
	ca := rig.NewAuthority(t)
	c := rig.NewCluster(t, 2, true, func(c *engine.Config) {
		smallLog(c)
		c.TLS = ca.Holds(certs.Identity{Node: c.Node}, time.Hour)
		c.NewStateMachine, c.RebuildStore = machine, rebuild.Load()
	})
	rot := func() {
		if err := os.WriteFile(storeFile(c, 2, "rot"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	check := engine.Config{Dir: filepath.Join(c.Dir, "2"), NewStateMachine: machine}
	count(c)
	rot()
	awaitStoreFailure(c, 2)
	_, refused := c.Open(2, false, nil)
	_, found := engine.CheckStores(check)
	for _, err := range []error{refused, found} {
		if e, ok := errors.AsType[*engine.MissingError](err); !ok || e.Store == "" || !strings.Contains(err.Error(), "rotten") {
			t.Fatalf("the damage is not reported: %v", err)
		}
	}
	rebuild.Store(true)
	c.Stop(1)
	if _, err := c.Open(2, false, nil); !errors.Is(err, engine.ErrNoDonor) {
		t.Fatalf("without a peer: %v", err)
	}
	c.Start(1)
	for range 2 {
		if why := c.Start(2).Group(1).Status().Suspect; why != "" {
			t.Fatalf("the node does not vote: %s", why)
		}
		if found := rig.Parts(c.Nodes[2]).Checkup.Repairs.Found(); len(found) != 1 || found[0].Files != storeFile(c, 2, "*.lost") {
			t.Errorf("the node reports the repairs %v", found)
		}
		want := count(c) // a cluster of two needs the node's vote
		if err := c.Nodes[2].Group(1).ReadBarrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		sm := rig.Stages(c.Nodes[2].Group(1)).Applier.Machine().(checkedStore)
		if c.Stop(2); fmt.Sprint(sm.state.Count) != want {
			t.Errorf("the rebuilt store counts %d commands, want %s", sm.state.Count, want)
		}
		if intact, err := engine.CheckStores(check); len(intact) != 1 || err != nil {
			t.Fatalf("after the rebuild: %v, %v", intact, err)
		}
		rot()
	}
}

type lockedStore struct{ *fileStore }

func (lockedStore) Open(string) (string, error) { return "", engine.ErrStoreLocked }

// A store that another process has open is not damaged, so no repair may move it aside.
func TestLockedStoreIsLeftAlone(t *testing.T) {
	config := func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return newFileStore() }
	}
	c := rig.NewCluster(t, 1, true, config)
	c.Propose("x")
	c.Stop(1)
	c.Config = func(c *engine.Config) {
		c.RebuildStore, c.NewStateMachine = true, func(wire.GroupID) engine.StateMachine { return lockedStore{newFileStore()} }
	}
	_, err := c.Open(1, false, nil)
	if _, gone := os.Stat(storeFile(c, 1, "db")); !errors.Is(err, engine.ErrStoreLocked) ||
		errors.As(err, new(*engine.MissingError)) ||
		gone != nil {
		t.Errorf("Open: %v; the file: %v", err, gone)
	}
}

// With a quorum of 1, no other node need know a vote, so a recovery can never finish and must not be advised.
func TestNoRejoinWithQuorumOfOne(t *testing.T) {
	rig.Virtual(func(t *testing.T) {
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} })
		c.Propose("x")
		c.Stop(3)
		if s := engine.Examine(engine.Config{Dir: filepath.Join(c.Dir, "3")}); s.CanRejoin() || s.CanBeReplaced() {
			t.Errorf("%+v", s)
		}
		c.Config = func(c *engine.Config) { c.Quorums, c.Rejoin = paxos.Quorums{Prepare: 3, Accept: 1}, true }
		if _, err := c.Open(3, false, nil); err == nil || !strings.Contains(err.Error(), "cannot finish") {
			t.Errorf("Rejoin: %v", err)
		}
	})(t)
}
