package datadir

import (
	"cmp"
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// This file reads a node's settings from its directory, for a node that is not given all of them.

// peersFile holds the initial members' addresses at the last start, as a JSON object. The log has them only after a
// membership change. They are only a hint, because the handshake verifies which node answers there.
const peersFile = "peers"

// Logged returns c with the settings that the log records. The members have no addresses. ok is false if the directory has
// no log of this node.
func (c Settings) Logged() (_ Settings, ok bool) {
	id, ok := wal.Whose(c.FS, c.WALDir())
	if !ok || id.Cluster != c.Cluster || id.Node != c.Node {
		return c, false
	}
	c = c.asLogged(id)
	c.Groups = groupsOf(id.Protocol)
	return c, true
}

// ReadRecorded implements adminapi.ReadRecorded. It leaves errors for the start of the node to report.
func ReadRecorded(dir string, cluster wire.ClusterID, node wire.NodeID) (r adminapi.RecordedSettings, used bool) {
	c := Settings{Dir: dir, Cluster: cluster, Node: node}
	if !c.Used() {
		return r, false
	}
	stored, _ := identity.ReadDescriptor(c.DirFS(), dir)
	r.Groups, _ = strconv.Atoi(stored.Descriptor[identity.Groups])
	r.Level = stored.Level
	r.Quorums = stored.Descriptor[identity.Quorums]
	r.StateMachine = stored.Descriptor[identity.StateMachine]
	r.Lease, _ = time.ParseDuration(stored.Descriptor[identity.Lease])
	if logged, ok := c.Logged(); ok {
		r.Groups = logged.Groups
		r.Quorums = logged.Quorums.String()
	}
	saved, _ := identity.ReadSaved(c.DirFS(), filepath.Join(dir, IdentityFile))
	// serve names every cluster that it bootstraps. Data from before v0.3.0 gets its name only at a later handshake.
	bootstrapped := saved.WithDescriptor && !stored.Restored && stored.Descriptor[identity.Mode] != ""
	r.Unnamed = bootstrapped && r.StateMachine == ""
	r.JustRestored = stored.Restored && (!saved.Confirmed || saved.Count == 0)
	return r, true
}

// Used reports whether the directory may have belonged to a running cluster, or was restored from one.
func (c *Settings) Used() bool {
	if saved, err := identity.ReadSaved(c.DirFS(), filepath.Join(c.Dir, IdentityFile)); err != nil || saved.UUID != 0 {
		return true
	}
	if stored, err := identity.ReadDescriptor(c.DirFS(), c.Dir); err != nil || stored.Restored {
		return true
	}
	return c.hasChosen()
}

// hasChosen reports whether the directory has a snapshot or a chosen slot.
func (c *Settings) hasChosen() bool {
	for _, g := range scanDir(*c).groups {
		if max(g.slot, g.chosen) > 0 {
			return true
		}
	}
	return false
}

// InitialMembers returns the cluster's initial members according to the descriptor, which outlives a lost log.
func (c *Settings) InitialMembers() []wire.NodeID {
	stored, _ := identity.ReadDescriptor(c.DirFS(), c.Dir) // opening the log reports the error
	ids, _ := paxos.ParseAuxiliary(stored.Descriptor[identity.Members])
	return ids
}

// RecoveredAsJoiner reports whether c lists the initial members, while the node has got its data back as a joining node.
func (c *Settings) RecoveredAsJoiner() bool {
	return c.Joined() && slices.Equal(c.InitialMembers(), c.Nodes()) && c.hasChosen()
}

// FillAddrs sets the empty addresses in c.Members from the directory. It returns false if a node that may still be a
// member remains without one.
func (c *Settings) FillAddrs() bool {
	saved := c.savedPeers()
	complete := true
	for id, given := range c.Members {
		addr, ok := saved[id] // a removed node may be saved without an address
		c.Members[id] = cmp.Or(given, addr)
		complete = complete && (ok || given != "")
	}
	if complete {
		return true
	}
	dir := scanDir(*c)
	if dir.groups[1] == nil {
		return false
	}
	known, _ := dir.groups[1].members(dir.paxos.Alpha)
	complete = true
	for _, m := range known[len(known)-1].Members {
		if addr, initial := c.Members[m.Node]; initial && addr == "" {
			c.Members[m.Node] = m.Addr
			complete = complete && m.Addr != ""
		}
	}
	return complete
}

// SavePeers stores the addresses in c.Members for FillAddrs.
func (c *Settings) SavePeers() error {
	if maps.Equal(c.savedPeers(), c.Members) {
		return nil
	}
	text, _ := json.Marshal(c.Members) // cannot fail
	return vfs.ReplaceSmall(c.DirFS(), filepath.Join(c.Dir, peersFile), append(text, '\n'))
}

// savedPeers returns nil if the file is missing or damaged.
func (c *Settings) savedPeers() (peers map[wire.NodeID]string) {
	text, err := vfs.ReadSmall(c.DirFS(), filepath.Join(c.Dir, peersFile), 64<<10)
	if err != nil || json.Unmarshal(text, &peers) != nil {
		return nil
	}
	return peers
}
