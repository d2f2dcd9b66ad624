// Package datadir reads and creates data directories. It covers everything that happens before a node runs:
//
//   - A [Loader] decides between bootstrap, restart and rejoin, and rebuilds each group from its snapshot and the log.
//   - [Examine] inspects the directory of a stopped node.
//   - [System.PlanRefounding] and [System.PlanRestore] create a new cluster from old directories or from a backup.
package datadir

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// IdentityFile is the name of the file in the data directory that stores the node's identity.
const IdentityFile = "standing"

// FenceFile is the file in the data directory that records why the node stopped with ErrSecondCluster.
const FenceFile = "fenced"

// DivergedFile is the file in the data directory that records why the node stopped with ErrDiverged.
const DivergedFile = "diverged"

// OutvotedFile is like DivergedFile, for a node whose log is right but whose state differs from a majority's.
const OutvotedFile = "outvoted"

// Settings is the part of a node's configuration that locates its data directory or is recorded there. The fields are
// documented at engine.Config.
type Settings struct {
	Dir        string
	FS         wal.FS
	SnapshotFS snapshot.FS

	Node    wire.NodeID
	Cluster wire.ClusterID
	Members map[wire.NodeID]string
	Join    bool

	Mode             paxos.Mode
	Quorums          paxos.Quorums
	Learn            paxos.Learn
	Auxiliary        []wire.NodeID
	Groups           int
	GroupsFixed      bool
	Lease            time.Duration
	StateMachineName string

	StateMachineVersion    int
	StateMachineVersionMin int
	HoldUpgrade            bool

	loggedQuorums *paxos.Quorums // Quorums exactly as an existing log records them; nil if there is no log
	// loggedNodes holds the IDs that Members listed at a joined node's first start. The log's identity keeps them, although
	// they were only contacts. It is nil on other nodes, and if there is no log.
	loggedNodes []wire.NodeID
}

// Paxos returns the configuration of group g's core, without the settings that only tune it.
func (c *Settings) Paxos(g wire.GroupID) paxos.Config {
	nodes := c.Nodes()
	addrs := make([]string, len(nodes))
	for i, n := range nodes {
		addrs[i] = c.Members[n]
	}
	return paxos.Config{
		Cluster: c.Cluster, Group: g, Self: c.Node, Nodes: nodes, Addrs: addrs, Join: c.Join,
		Mode: c.Mode, Learn: c.Learn, Quorums: c.Quorums, Auxiliary: slices.Sorted(slices.Values(c.Auxiliary)),
		Lease: int64(c.Lease), Spread: c.Groups > 1 && c.Mode == paxos.ModeMulti,
	}
}

// WAL returns base with the location and the identity of the log filled in.
func (c *Settings) WAL(base wal.Config) wal.Config {
	base.Dir, base.FS = c.WALDir(), c.FS
	base.Cluster = c.Cluster
	base.Node = c.Node
	base.Members = c.logNodes()
	base.Protocol = c.protocol()
	return base
}

// logNodes returns the members for the log's identity.
func (c *Settings) logNodes() []wire.NodeID {
	if c.loggedNodes != nil {
		return c.loggedNodes
	}
	return c.Nodes()
}

// Joined reports whether the data directory was created with Join.
func (c *Settings) Joined() bool {
	id, ok := wal.Whose(c.FS, c.WALDir())
	return ok && joined(id)
}

// IsAuxiliary reports whether this node is an acceptor only.
func (c *Settings) IsAuxiliary() bool { return slices.Contains(c.Auxiliary, c.Node) }

// Nodes returns the members' IDs in ascending order.
func (c *Settings) Nodes() []wire.NodeID { return slices.Sorted(maps.Keys(c.Members)) }

// WALDir returns the directory of the log.
func (c *Settings) WALDir() string { return filepath.Join(c.Dir, "wal") }

// SnapDir returns the directory of the snapshots.
func (c *Settings) SnapDir() string { return filepath.Join(c.Dir, "snap") }

// Changeable reports whether this configuration allows membership changes.
func (c *Settings) Changeable() bool {
	return c.Mode == paxos.ModeMulti && c.Learn == paxos.LearnOne && len(c.Auxiliary) == 0
}

// AuxiliaryList returns the IDs of the auxiliary nodes in the syntax of paxos.ParseAuxiliary.
func (c *Settings) AuxiliaryList() string {
	return paxos.FormatAuxiliary(slices.Sorted(slices.Values(c.Auxiliary)))
}

// protocolJoined is the word that Settings.protocol includes for a node that joined the cluster after bootstrap.
const protocolJoined = "joined"

// protocol returns a string that lists the settings that must never change for a data directory, such as the mode and
// the quorum sizes. The log stores the string and compares it at every start. It is empty for the default settings.
func (c *Settings) protocol() string {
	words := []string{c.Mode.String()}
	if q := *cmp.Or(c.loggedQuorums, &c.Quorums); q != (paxos.Quorums{}) {
		words = append(words, q.String())
	}
	if c.Join {
		words = append(words, protocolJoined)
	}
	if len(c.Auxiliary) > 0 {
		words = append(words, "aux="+c.AuxiliaryList())
	}
	if c.GroupsFixed && c.Groups > 1 {
		words = append(words, protocolGroups+strconv.Itoa(c.Groups))
	}
	if len(words) == 1 && c.Mode == paxos.ModeMulti {
		return ""
	}
	return strings.Join(words, " ")
}

// protocolGroups is the prefix of the word "groups=N" in the result of Settings.protocol. That word is present only if
// GroupsFixed is set and there is more than one group.
const protocolGroups = "groups="

// groupsOf returns the number of groups recorded in a string from Settings.protocol, or 1 if none is recorded.
func groupsOf(protocol string) int {
	for w := range strings.FieldsSeq(protocol) {
		if n, ok := strings.CutPrefix(w, protocolGroups); ok {
			groups, _ := strconv.Atoi(n)
			return groups
		}
	}
	return 1
}

// descriptor returns the settings in c on which all nodes of the cluster must agree.
func (c *Settings) descriptor() identity.Descriptor {
	d := identity.Descriptor{
		identity.Mode:      c.Mode.String(),
		identity.Auxiliary: c.AuxiliaryList(),
		identity.Groups:    strconv.Itoa(c.Groups), identity.Lease: c.Lease.String(),
		identity.StateMachine: c.StateMachineName, identity.Learn: c.Learn.String(),
	}
	q := c.Quorums
	if n := len(c.Members); !c.Join { // a joining node does not know the initial members
		d[identity.Members] = paxos.FormatAuxiliary(c.Nodes())
		if q.Of(n) == (paxos.Quorums{}).Of(n) {
			q = paxos.Quorums{}
		} else if !c.Changeable() {
			if q = q.Of(n); c.Mode != paxos.ModeFast {
				q.Fast = 0
			}
		}
	}
	d[identity.Quorums] = q.String()
	return d
}

// asLogged returns a copy of c in which the mode, quorums and members are replaced by those recorded in the log
// identity id.
func (c Settings) asLogged(id wal.Identity) Settings {
	c.Mode, c.Quorums, c.Auxiliary, c.Join = paxos.ModeMulti, paxos.Quorums{}, nil, false
	c.Members = map[wire.NodeID]string{}
	for _, m := range id.Members {
		c.Members[m] = ""
	}
	for word := range strings.FieldsSeq(id.Protocol) {
		if m, err := paxos.ParseMode(word); err == nil {
			c.Mode = m
		} else if q, err := paxos.ParseQuorums(word); err == nil {
			c.Quorums = q
		} else if list, ok := strings.CutPrefix(word, "aux="); ok {
			c.Auxiliary, _ = paxos.ParseAuxiliary(list)
		}
		c.Join = c.Join || word == protocolJoined
	}
	return c
}

// DirFS returns the file system that holds the log and the small files in the data directory.
func (c *Settings) DirFS() vfs.FS { return cmp.Or(c.FS, vfs.OS()) }
