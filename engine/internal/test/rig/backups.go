package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

func AskBackup(t testing.TB, n *client.Node, g wire.GroupID, at wire.Slot) (b engine.Backup, err error) {
	text, err := n.AdminOf(t.Context(), g, fmt.Sprint("backup ", at))
	if err == nil {
		err = json.Unmarshal(text, &b)
	}
	return b, err
}

// ReviewRepair checks that a node reports one repair, which has left the given files, and only until they are deleted.
func (c *Cluster) ReviewRepair(n *engine.Node, pattern string) {
	c.T.Helper()
	counts := func(want float64) func() bool {
		return func() bool {
			return slices.ContainsFunc(n.Measurements(), func(m engine.Measurement) bool {
				return m.Name == "repairs_unreviewed" && m.Value == want
			})
		}
	}
	testcluster.Eventually(c.T, "the metric counts the repair", counts(1))
	pattern = filepath.Join(ConfigOf(n).Dir, pattern)
	if found := Parts(n).Checkup.Repairs.Found(); found[0].Files != pattern {
		c.T.Fatalf("got %v, want the files %s", found, pattern)
	}
	files, err := filepath.Glob(pattern)
	for _, file := range files {
		err = errors.Join(err, os.RemoveAll(file))
	}
	c.Must(err)
	testcluster.Eventually(c.T, "the metric has dropped the repair", counts(0))
}

// Refounded creates a single-node cluster from the directories of the given stopped nodes, and starts it.
func (c *Cluster) Refounded(from ...wire.NodeID) (*Cluster, *engine.Refounding) {
	c.T.Helper()
	to := filepath.Join(c.T.TempDir(), "new")
	rc := engine.RefoundConfig{Dir: to, NewStore: NewDiskTally}
	for _, id := range from {
		rc.From = append(rc.From, filepath.Join(c.Dir, fmt.Sprint(id)))
	}
	p, err := engine.PlanRefounding(rc)
	if err != nil {
		c.T.Fatal(err)
	}
	defer p.Close()
	if err := p.Write(); err != nil {
		c.T.Fatal(err)
	}
	ln := testcluster.Listen(c.T)
	d := &Cluster{Logger: c.Logger, Config: func(cfg *engine.Config) {
		c.Config(cfg)
		if cfg.Node == from[0] {
			cfg.Dir = to
		}
	}}
	d.Cluster = &testcluster.Cluster[*engine.Node]{
		T: c.T, Dir: filepath.Dir(to), Members: map[wire.NodeID]string{from[0]: ln.Addr().String()},
		Nodes: map[wire.NodeID]*engine.Node{}, Boot: d.OpenNode,
	}
	c.T.Cleanup(d.Close)
	if _, err := d.Open(from[0], false, ln); err != nil {
		c.T.Fatal(err)
	}
	return d, p
}

// Grow starts node id with Config.Join and adds it to the cluster.
func (c *Cluster) Grow(id wire.NodeID) {
	c.T.Helper()
	ln := testcluster.Listen(c.T)
	initialMembers := c.Members
	config := c.Config
	c.Config = func(cfg *engine.Config) {
		config(cfg)
		if cfg.Node == id { // the new node knows only one member
			first := slices.Min(slices.Collect(maps.Keys(initialMembers)))
			cfg.Join, cfg.Members = true, map[wire.NodeID]string{first: initialMembers[first], id: ln.Addr().String()}
		} else if !cfg.Join {
			cfg.Members = initialMembers
		}
	}
	c.Members = map[wire.NodeID]string{id: ln.Addr().String()}
	maps.Copy(c.Members, initialMembers)
	if _, err := c.Open(id, true, ln); err != nil {
		c.T.Fatal(err)
	}
	testcluster.Eventually(c.T, "a node is added", func() bool {
		err := c.Leader().Group(1).ChangeMembers(context.Background(),
			paxos.Change{Add: wire.Member{Node: id, Addr: ln.Addr().String()}})
		return err == nil || strings.Contains(err.Error(), "member already")
	})
}

// SavedBackup holds the arguments of PlanRestore.
type SavedBackup struct {
	Groups []engine.Backup
	Files  []string
}

// BackUp executes cmd, and then downloads a backup of all groups from the node that acknowledged it.
func (c *Cluster) BackUp(cmd string) (saved SavedBackup) {
	c.T.Helper()
	from := c.Commit(cmd)
	at := from.Group(1).Status().Applied
	n := c.DialNode(ID(from))
	dir := c.T.TempDir()
	for g := range wire.GroupID(ConfigOf(from).Groups) {
		b, err := AskBackup(c.T, n, g+1, at)
		file := ""
		at = 0 // only group 1 must reach that slot; the other groups may be empty
		if err == nil && b.Size > 0 {
			var p []byte
			file = filepath.Join(dir, snapshot.Name(b.Group, b.Slot))
			p, err = n.Admin(c.T.Context(), "backup next")
			err = errors.Join(err, os.WriteFile(file, p, 0o600))
		}
		if err != nil {
			c.T.Fatal(err)
		}
		saved.Groups = append(saved.Groups, b)
		saved.Files = append(saved.Files, file)
	}
	return saved
}

// Restore replaces the directories of stopped nodes with the backup.
func (c *Cluster) Restore(b SavedBackup, ids ...wire.NodeID) {
	c.T.Helper()
	for _, id := range ids {
		p, err := engine.PlanRestore(engine.RefoundConfig{Dir: c.DirOf(id), Node: id, Members: c.Members}, b.Groups, b.Files)
		if err != nil {
			c.T.Fatal(err)
		}
		if err := errors.Join(os.RemoveAll(c.DirOf(id)), p.Write(), p.Close()); err != nil {
			c.T.Fatal(err)
		}
	}
}
