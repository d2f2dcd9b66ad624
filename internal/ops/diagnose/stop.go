package diagnose

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// CheckStop returns the reason why node id must not be stopped now, or nil if it may be. The node's own problems don't
// count, so that a broken node can be restarted. A healthy cluster that can never spare a node is no reason to wait.
func (s *Status) CheckStop(id wire.NodeID) error {
	if !slices.ContainsFunc(s.all(), func(m Member) bool { return m.Node == id }) {
		return fmt.Errorf("the cluster has no node %d", id)
	}
	for _, f := range s.Attention {
		if f.Node != id && !slices.Contains(s.linkEnds[f], id) {
			return fmt.Errorf("do not stop node %d yet: %s", id, f.What)
		}
	}
	if s.State != StateOK && !s.isReadReplica(id) && len(s.Members) <= s.needed() {
		return fmt.Errorf("do not stop node %d yet: the other members do not form a quorum", id)
	}
	return nil
}
