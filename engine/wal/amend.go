package wal

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// Amend replaces the Members and the Protocol of an existing log with those in c, to correct a mistake in the settings
// of a node's first start. The log keeps its records, so its promises still hold. Amend returns ErrHistory if the log
// holds or has held a vote, whose meaning depends on the old settings.
func Amend(c Config) error {
	c, err := c.withDefaults()
	if err != nil {
		return err
	}
	lock, err := lockDir(&c)
	if err != nil {
		return err
	}
	defer lock.Close()
	voted := fmt.Errorf("wal: %s: %w", c.Dir, ErrHistory)
	rep, err := InspectFS(c.FS, c.Dir, func(e *Entry) error {
		if r := &e.Record; r.Kind != wire.KindRecMembers && (r.Kind != wire.KindRecPromise || r.Chosen != 0) {
			return voted
		}
		return nil
	})
	switch id := rep.Identity; {
	case err != nil:
		return err
	case id.Cluster != c.Cluster || id.Node != c.Node:
		return id.check(&c)
	case rep.Verdict.Torn: // the torn write may have been a vote
		return voted
	}
	return writeIdentity(c.FS, c.Dir, Identity{Cluster: c.Cluster, Node: c.Node, Members: c.Members, Protocol: c.Protocol})
}
