package status

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

const bringBack = `see "Bring a node back" in docs/operate/shortage.md`

// lagRemedy returns the advice for a member that lags. If it has missed the log of a store on disk, both it and the leader
// need room for a snapshot.
func (s *Status) lagRemedy(m *Member) string {
	const wait = "check again: the lag should shrink. "
	full := s.leadersWithoutRoom(m)
	switch {
	case full == nil && m.lacksSnapshotRoom():
		return wait + "If not, the node may lack the room for a snapshot: " + bringBack
	case full == nil:
		return wait + "If it grows, the node's disk or network is too slow"
	case m.lacksSnapshotRoom():
		return wait + fmt.Sprintf("If not, both the node and its leader (%s) may lack the room for a snapshot: %s",
			admin.NodeList(full), bringBack)
	}
	do := wait + fmt.Sprintf("If not, its leader (%s) may lack the room to write a snapshot for it. Free space there, or "+
		"enlarge that disk while the leader runs. ", admin.NodeList(full))
	for _, peer := range s.Members {
		if s.whyUnable(&peer) == "" && !peer.auxiliary && !peer.lacksSnapshotRoom() {
			return do + "Or let a node lead that has the room:\n" + s.transferCommand(fmt.Sprint(peer.Node))
		}
	}
	return do + fmt.Sprintf("Or rebuild the store of node %d, for which the leader needs no room: %s", m.Node, bringBack)
}

// leadersWithoutRoom returns the nodes other than m that lead a group, and lack the room for a snapshot.
func (s *Status) leadersWithoutRoom(m *Member) (ids []wire.NodeID) {
	for _, peer := range s.Members {
		leads := peer.Node == s.Leader || peer.Leads > 0
		if leads && peer.Node != m.Node && peer.lacksSnapshotRoom() {
			ids = append(ids, peer.Node)
		}
	}
	return ids
}

// lacksSnapshotRoom reports whether a node has a store on disk, and too little space for a copy of it.
func (m *Member) lacksSnapshotRoom() bool {
	if !m.Answers || m.Store.DiskBytes == 0 {
		return false
	}
	return m.Status.DiskSize > 0 && m.Status.DiskFree < int64(m.Store.SnapshotRoom)
}
