package wal

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// Amend replaces the Members and the Protocol of an existing log with those in c, to correct a mistake in the settings
// of a node's first start. The log keeps its records, so its promises still hold. Amend returns ErrHistory if the log
// has ever held a vote, because the meaning of a vote depends on the old settings.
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
	return writeIdentity(c.FS, c.Dir, c.identity())
}

// newerMark is appended to the protocol name in the identity file to keep v0.1.0 and v0.2.0 from opening the log.
// Those builds see a protocol that differs from theirs and refuse the log. Their error message quotes the mark, which
// tells the user why.
const newerMark = "(needs a newer build)"

// RefuseOlderBuilds durably adds a mark that makes v0.1.0 and v0.2.0 refuse the log in dir. Use it when
// those builds could read the records but would execute them differently. No other process may have the log open.
// Rejoin and Amend remove the mark.
func RefuseOlderBuilds(fsys FS, dir string) error {
	name := filepath.Join(dir, identityName)
	text, err := vfs.ReadStart(fsys, name, 4096)
	if err != nil {
		return fmt.Errorf("wal: read %s: %w", name, err)
	}
	id, err := decodeIdentity(name, text)
	id.Protocol = strings.TrimSpace(id.Protocol + " " + newerMark)
	if err != nil || string(id.encode()) == string(text) {
		return err
	}
	return writeIdentity(fsys, dir, id)
}

// RefusesOlderBuilds reports whether the log in dir has the mark of RefuseOlderBuilds.
func RefusesOlderBuilds(fsys FS, dir string) bool {
	text, _ := vfs.ReadStart(fsys, filepath.Join(dir, identityName), 4096) // Open reports the error
	return strings.Contains(string(text), newerMark)
}
