package typed

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine/typed/internal/codec"
	"github.com/paxbench/paxbench/internal/feature"
)

// Below feature.Schemas the log has no schema. A call that does not fit this build's declarations, a mismatch, is then either
// a client's mistake that every build has rejected, or an acknowledged write that an edit would drop. This file tells
// them apart.

// mismatchesMax bounds the names for which a mismatch is kept, because clients choose them.
const mismatchesMax = 256

// mismatches holds the evidence from the commands that were executed without a schema.
type mismatches struct {
	arguments map[string][]byte          // the first mismatch of each name
	coverage  map[string]*codec.Coverage // of each declared command that was called
	checked   bool                       // the node has caught up, and has found no edit
}

var errNoCommand = errors.New("it has no such command")

// finishUnrecorded completes a command for which runCommand has returned the given reply, as builds without schemas do.
func (m *machine[S]) finishUnrecorded(name, arg, reply []byte) []byte {
	h := m.app.commands[string(name)]
	if h != nil && m.collectsEvidence() {
		m.mismatches.cover(name, h.arg, arg)
	}
	if h != nil && reply[0] != replyArgument {
		return reply
	}
	if m.build.Stored != nil && codec.WellFormed(arg) {
		raised := m.build.Stored().Version < m.build.Version // the build says that it has been edited
		if raised && m.objection == nil {
			m.objection = m.refuseMismatch(string(name), arg)
		}
		if m.mismatches.add(name, arg) {
			m.log().Warn("a call does not fit this build, and is rejected or loses its unknown fields; if you have edited "+
				"the command, go back to the previous build now", "command", fmt.Sprintf("%.100s", name))
		}
	}
	return m.runCommand(name, arg, codec.SkipUnknown)
}

// collectsEvidence reports whether the node could still go back to the build that wrote its log. The stored level
// tells, because a typed node takes the usual rise, and not the lowest level from its first peer.
func (m *machine[S]) collectsEvidence() bool {
	return !m.mismatches.checked && m.build.Stored != nil && m.build.Stored().Level < feature.Schemas
}

func (f *mismatches) cover(name []byte, c *codec.Codec, arg []byte) {
	if f.coverage == nil {
		f.coverage = map[string]*codec.Coverage{}
	}
	if f.coverage[string(name)] == nil {
		f.coverage[string(name)] = c.NewCoverage()
	}
	f.coverage[string(name)].Add(arg)
}

// add keeps a mismatch, and reports whether it is the first of its name.
func (f *mismatches) add(name, arg []byte) bool {
	if _, known := f.arguments[string(name)]; known || len(f.arguments) == mismatchesMax {
		return false
	}
	if f.arguments == nil {
		f.arguments = map[string][]byte{}
	}
	if f.checked {
		arg = nil
	}
	f.arguments[string(name)] = slices.Clone(arg)
	return true
}

// checkMismatches returns an error if the mismatches suggest an edit.
func (m *machine[S]) checkMismatches() error {
	if m.collectsEvidence() {
		for _, name := range slices.Sorted(maps.Keys(m.mismatches.arguments)) {
			if arg := m.mismatches.arguments[name]; m.looksEdited(name, arg) {
				return m.refuseMismatch(name, arg)
			}
		}
	}
	return nil
}

// looksEdited reports whether the build declares a command or a field that no call has used, and that a mismatch could
// have been meant for. Other edits show when the node compares its results with a peer's.
func (m *machine[S]) looksEdited(name string, arg []byte) bool {
	if coverage := m.mismatches.coverage[name]; coverage != nil {
		return !coverage.Complete()
	}
	for other, h := range m.app.commands {
		if m.mismatches.coverage[other] == nil && h.arg.Check(arg) == nil {
			return true
		}
	}
	return false
}

func (m *machine[S]) refuseMismatch(name string, arg []byte) error {
	why := errNoCommand
	if h := m.app.commands[name]; h != nil {
		why = h.arg.Check(arg)
	}
	return fmt.Errorf("typed: the log has a call of %.100q that does not fit this build: %w. The data is intact, and the "+
		"previous build still starts. The cluster has not recorded its schema yet, so first upgrade only the library, with "+
		"the same declarations and version. If you have edited nothing, the call was a client's mistake: let the previous "+
		"build take a snapshot on this node (Group.Snapshot or a backup), and try again", name, why)
}
