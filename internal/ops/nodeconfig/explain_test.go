package nodeconfig

import (
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// TestNoWaitingWithoutLevel has a node whose log is corrupt before it has stored a level. It never rejoins by itself, so the
// advice to wait for its peers would leave it down.
func TestNoWaitingWithoutLevel(t *testing.T) {
	c := NodeConfig{Node: 4, Cluster: 7, Dir: t.TempDir(), Peers: map[wire.NodeID]string{4: "d:1"}, Join: true, Unattended: true}
	e, ok := errors.AsType[*remedy.Error](Explain(&wal.CorruptError{}, c))
	if !ok || e.Remedy.Has(remedy.StartAfterPeers) || !e.Remedy.Has(remedy.Rejoin) {
		t.Errorf("the advice is: %v", e)
	}
}
