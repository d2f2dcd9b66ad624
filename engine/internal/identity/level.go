package identity

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// A cluster's level says what its log may hold. An entry that an older build would execute differently needs a level that
// the older build does not support. These rules keep such a build from ever seeing the entry:
//
//   - A node stores its level, and a build that does not support it refuses the directory.
//   - A node refuses peers that do not support its level. Without a handshake it cannot; see Exchange.Levels.
//   - A node takes on the higher level of a peer before it accepts that peer's frames. When its level rises, it repeats all
//     handshakes, so the level travels ahead of the entries.
//   - A node raises the level by itself to the highest that every member supports. Until then, a cluster can roll back.
//     Any member can hold that back (Agreement.Hold).
//   - A node without data assumes the highest level, until a handshake shows a lower one.
//   - No node takes part below the last release's level; see lowest.go.
//
// The version of the user's state machine is a second level, and follows the same rules.

// Level is the highest level that this build supports.
const Level = feature.Highest

// Levels is a level with a version of the state machine.
type Levels = feature.Levels

const (
	levelKey           = "level"
	supportsKey        = "supports"
	versionKey         = "state_machine_version"
	supportsVersionKey = "supports_version"
	holdsKey           = "holds"
)

// number encodes a level. It returns "" for 0, so that the key is left out.
func number(n int) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(n)
}

func numberIn(text transport.Details, key string) int {
	n, _ := strconv.Atoi(text.Get(key))
	return n
}

// reachedIn returns the levels that the author of text has stored, and supportedIn those that its build supports.
func reachedIn(text transport.Details) Levels {
	return Levels{Level: numberIn(text, levelKey), Version: numberIn(text, versionKey)}
}

func supportedIn(text transport.Details) Levels {
	return Levels{Level: numberIn(text, supportsKey), Version: numberIn(text, supportsVersionKey)}
}

// offeredIn returns the levels to which the author of text lets the cluster rise.
func offeredIn(text transport.Details) Levels {
	if text.Get(holdsKey) != "" {
		return Levels{}
	}
	return supportedIn(text)
}

func (s Stored) levels() Levels { return Levels{Level: s.Level, Version: s.Version} }

func (s Stored) withLevels(l Levels) Stored {
	s.Level = l.Level
	s.Version = l.Version
	return s
}

// Supported returns the highest levels that this build supports.
func (a *Agreement) Supported() Levels { return Levels{Level: Level, Version: a.Version} }

// Levels returns the cluster's levels. It is safe for concurrent use.
func (a *Agreement) Levels() Levels {
	if l := a.levels.Load(); l != nil {
		return *l
	}
	return Levels{}
}

// Level returns the cluster's level. It is safe for concurrent use.
func (a *Agreement) Level() int { return a.Levels().Level }

// publishLevels makes Levels return what is stored, and logs a rise.
func (a *Agreement) publishLevels() {
	now := a.Stored.levels()
	if was := a.levels.Swap(&now); was != nil && !was.Covers(now) && a.Log != nil {
		a.Log.Info("the cluster is upgraded: a build that supports less can no longer run on this node",
			"cluster_level", now.Level, "previous_level", was.Level, versionKey, now.Version, "previous_version", was.Version)
	}
}

// present returns the descriptor and the levels, as peers see them.
func (a *Agreement) present() transport.Details {
	text := a.Own.details().With(levelKey, number(a.Stored.Level)).With(supportsKey, number(Level)).
		With(versionKey, number(a.Stored.Version)).With(supportsVersionKey, number(a.Version)).With(holdsKey, a.holds()).
		With(schemaKey, a.schema)
	return a.withCapabilities(text)
}

// lowest returns the lowest levels of the members. Node self has the levels own, and a member that is missing from peers
// has 0.
func lowest(self wire.NodeID, own Levels, members []wire.NodeID, peers map[wire.NodeID]Levels) Levels {
	for _, id := range members {
		if id != self {
			own = own.Min(peers[id])
		}
	}
	return own
}

// offered returns the highest levels to which all members let the cluster rise, or 0 if node self is not one of them.
func (a *Agreement) offered(self wire.NodeID, members []wire.NodeID) Levels {
	if a.holds() != "" || !slices.Contains(members, self) {
		return Levels{}
	}
	return lowest(self, a.Supported(), members, a.offers)
}

// checkSupport refuses a peer whose build does not support the stored levels.
func checkSupport(peer wire.NodeID, text transport.Details, stored Stored) error {
	const format = "node %d runs a build that does not support %s %d, which this cluster has reached: upgrade it"
	switch theirs := supportedIn(text); {
	case theirs.Level < stored.Level:
		return transport.Refuse(transport.RejectVersion, format, peer, "level", stored.Level)
	case theirs.Version < stored.Version:
		return transport.Refuse(transport.RejectVersion, format, peer, "state machine version", stored.Version)
	}
	return nil
}

// checkEmptyPeer makes an empty node refuse an empty peer that is below the levels of this node's cluster. Neither believes
// the other's higher levels. The node would switch between the peer's levels and the cluster's, and repeat all its handshakes
// at each switch.
func (st *state) checkEmptyPeer(peer wire.NodeID, s transport.Standing) error {
	behind := func(member transport.Standing) bool {
		ours := member.Founding != 0 && member.Founding == st.own.uuid
		return ours && hasData(member) && !reachedIn(s.Details).Covers(reachedIn(member.Details))
	}
	if !st.empty || hasData(s) || !st.heardAny(behind) {
		return nil
	}
	return transport.Refuse(transport.RejectVersion, "node %d has no data, and is below this cluster's level or state "+
		"machine version: upgrade it if its build is older; otherwise it only has to meet a member that has data", peer)
}

// tooOldFor returns why a build with the given highest state machine version cannot follow a peer's log, or "" if it can. The
// levels of a peer without data do not count, because it only assumes them.
func tooOldFor(peer wire.NodeID, s transport.Standing, version int) string {
	const format = "this node's build supports only %s %d, but node %d has reached %[1]s %[4]d"
	switch theirs := reachedIn(s.Details); {
	case !hasData(s) && s.Details.Get(restoredKey) == "":
	case theirs.Level > Level:
		return fmt.Sprintf(format, "level", Level, peer, theirs.Level)
	case theirs.Version > version:
		return fmt.Sprintf(format, "state machine version", version, peer, theirs.Version) + " (Config.StateMachineVersion)"
	}
	return ""
}

// noteTooOld updates Agreement.tooOld after decision d. A node with data believes only a peer with its own cluster UUID.
func (b *Registry) noteTooOld(d *decision, s transport.Standing) {
	a := b.c.Descriptor
	switch why := tooOldFor(d.v.peer, s, a.Version); {
	case !d.differs && !d.foreign(s) && hasData(s):
		a.tooOld = ""
	case why == "" || a.tooOld != "":
	case b.empty || s.Founding == b.own.uuid:
		a.tooOld = why
	}
}

// levelsWith returns this node's levels after it has admitted a peer.
func (st *state) levelsWith(own Stored, s transport.Standing, supported Levels) Levels {
	l, theirs := own.levels(), reachedIn(s.Details).Min(supported)
	if hasData(s) {
		l = l.Max(theirs)
	}
	if st.empty && !own.Restored {
		l = l.Min(theirs)
	}
	return l
}

// Offered returns the highest levels to which all members let the cluster rise.
func (b *Registry) Offered(members []wire.NodeID) Levels {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.c.Descriptor.offered(b.c.Node, members)
}

// RaiseLevel raises the levels to the highest that all members offer, but not beyond limit. It reports whether the levels
// are this build's highest.
func (b *Registry) RaiseLevel(members []wire.NodeID, limit Levels) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.c.Descriptor
	s := a.Stored.withLevels(a.Stored.levels().Max(a.offered(b.c.Node, members).Min(limit)))
	if s != a.Stored && b.store(s) == nil {
		b.publishDescriptor(true)
	}
	return a.Levels() == a.Supported() && !b.empty
}
