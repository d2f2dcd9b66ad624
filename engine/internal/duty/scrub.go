package duty

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/datadir"
)

// This file checks and measures a node's stores on disk, a part at a time. If a store has lost files, it stops the node
// once the state is saved.

// In each interval, the node scrubs a part of the stores of at most scrubGroups groups.
const (
	scrubInterval = time.Second
	scrubGroups   = 16
)

// Scrubber checks the stores of one node.
type Scrubber struct {
	n      *Node
	groups []*Group // those with a store
}

// NewScrubber notes the files of each store, and sets duty.Group.Store. The appliers must not be running yet.
func NewScrubber(n *Node, settings *datadir.Settings) *Scrubber {
	s := &Scrubber{n: n}
	for _, g := range n.Groups {
		if g.Applier.OnDisk() {
			_, checked := g.Applier.Machine().(api.Checker)
			w := &datadir.StoreWatch{Settings: settings, Group: g.ID, Checked: checked}
			_ = w.Missing() // the first call only notes the files
			w.Measure()
			g.Store = w
			s.groups = append(s.groups, g)
		}
	}
	return s
}

// Run scrubs and measures the stores until the node stops. It returns at once if there are none.
func (s *Scrubber) Run() {
	for next := 0; len(s.groups) > 0 && s.n.Sleep(scrubInterval); {
		for range min(len(s.groups), scrubGroups) {
			g := s.groups[next]
			g.Applier.Scrubber.Scrub(g.Store.Missing, true)
			g.Store.Measure()
			next = (next + 1) % len(s.groups)
		}
		for _, g := range s.groups {
			if err := g.Applier.Scrubber.StoreLost(); err != nil {
				s.rescue(err)
				return
			}
		}
	}
}

// rescue stops the node after a store has lost files. It waits until every group has checked its own files, because the
// cause may have hit several, and until those that have lost some have saved their state.
func (s *Scrubber) rescue(cause error) {
	scrubbing := func(g *Group) bool { return g.Applier.Scrubber.Scrubbing() }
	for saved := false; !saved; {
		for _, g := range s.groups {
			g.Applier.Scrubber.Scrub(g.Store.Missing, false)
		}
		for wait := true; wait; wait = slices.ContainsFunc(s.groups, scrubbing) {
			if !s.n.Sleep(scrubInterval / 20) {
				return
			}
		}
		saved = !slices.ContainsFunc(s.groups, func(g *Group) bool { return !g.Applier.Scrubber.Saved() })
	}
	if !errors.Is(cause, api.ErrStoreFailed) {
		cause = fmt.Errorf("%w: %w", api.ErrStoreFailed, cause)
	}
	s.n.Fail(fmt.Errorf("%w; the state is saved in a snapshot", cause))
}
