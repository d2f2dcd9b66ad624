package rig

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// Add starts node id with Config.Join and asks the leader to add it.
func (c *Cluster) Add(id wire.NodeID) error { return c.Join(id, paxos.Change{}) }

// Join is like add, but takes the other fields of the change from ch.
func (c *Cluster) Join(id wire.NodeID, ch paxos.Change) error {
	c.T.Helper()
	initialMembers := c.Members
	defer func() { c.Members = initialMembers }()
	ln := testcluster.Listen(c.T)
	c.Members = map[wire.NodeID]string{id: ln.Addr().String()}
	for n, a := range initialMembers {
		if n < 4 { // list only the initial members, as an operator might
			c.Members[n] = a
		}
	}
	was := c.Config
	defer func() { c.Config = was }()
	c.Config = func(cfg *engine.Config) {
		if was != nil {
			was(cfg)
		}
		cfg.Join = true
	}
	if _, err := c.Open(id, true, ln); err != nil {
		c.T.Fatal(err)
	}
	ch.Add = wire.Member{Node: id, Addr: ln.Addr().String()}
	return c.Change(ch)
}

// Change retries a membership change on the current leader until it succeeds or is rejected. If a leader steps down
// during the change, the next leader may reject the retry because the first attempt took effect. The function returns
// nil in that case.
func (c *Cluster) Change(ch paxos.Change) (err error) {
	c.T.Helper()
	maybe := false
	testcluster.Eventually(c.T, fmt.Sprintf("change %+v", ch), func() bool {
		leader := c.Leader()
		err = changeOnce(leader.Group(1), ch)
		switch {
		case errors.Is(err, engine.ErrUnknown):
			maybe = true
			return false
		case maybe && errors.Is(err, engine.ErrMembers):
			list := leader.Group(1).Members()
			now := list[len(list)-1].Members
			if ch.ReadReplica {
				now = list[len(list)-1].ReadReplicas
			}
			if _, is := now[max(ch.Add.Node, ch.Promote, ch.Remove)]; is == (ch.Remove == 0) {
				err = nil
			}
		}
		return !errors.Is(err, engine.ErrNotLeader) && !errors.Is(err, engine.ErrBusy)
	})
	return err
}

// changeOnce is like Group.ChangeMembers, but the error also matches ErrNotLeader if the leader stepped down before it
// proposed the change. ChangeMembers reports that like a rejection.
func changeOnce(g *engine.Group, ch paxos.Change) error {
	done := make(chan error, 1)
	if err := Stages(g).ChangeMembers(ch, func(err error) { done <- err }); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-time.After(20 * time.Second):
		return engine.ErrUnknown
	}
}

// SavedIdentity reads the identity file in dir. It returns the zero value if that fails.
func SavedIdentity(dir string) identity.Saved {
	saved, _ := identity.ReadSaved(vfs.OS(), filepath.Join(dir, datadir.IdentityFile))
	return saved
}

// AwaitUUID waits until every running node knows that the cluster UUID is confirmed.
func (c *Cluster) AwaitUUID() {
	c.T.Helper()
	for _, n := range c.Nodes {
		testcluster.Eventually(c.T, "a confirmed UUID", Stages(n.Group(1)).Applier.UUIDConfirmed)
	}
}
