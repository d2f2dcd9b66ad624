package diagnose

import (
	"errors"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// A rolling restart must be able to begin with a broken node, and must not stop another one beside it.
func TestCheckStop(t *testing.T) {
	for _, x := range []struct {
		size      wire.NodeID
		down, may []wire.NodeID
	}{
		{3, nil, []wire.NodeID{1, 2, 3}},
		{3, []wire.NodeID{2}, []wire.NodeID{2}},
		{3, []wire.NodeID{2, 3}, nil},
		{2, nil, []wire.NodeID{1, 2}},
		{2, []wire.NodeID{2}, nil}, // it may only be cut off from this machine
	} {
		found := &admin.Found{}
		for id := wire.NodeID(1); id <= x.size; id++ {
			m := admin.Replica{Node: id, Status: engine.Status{Node: id, Role: "follower", Leader: 1, Mode: "multi"}}
			if slices.Contains(x.down, id) {
				m.Err = errors.New("no answer")
			}
			found.Members = append(found.Members, m)
		}
		found.Members[0].Status.Role = "leader"
		s := diagnose(found, nil, 7, "")
		for id := wire.NodeID(1); id <= x.size+1; id++ {
			if err := s.CheckStop(id); (err == nil) != slices.Contains(x.may, id) {
				t.Errorf("%+v, node %d: %v", x, id, err)
			}
		}
	}
}
