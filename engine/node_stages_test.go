package engine

import "testing"

// TestStagesWeighCommands checks that one slow batch of many commands is not outvoted by many fast batches of one.
func TestStagesWeighCommands(t *testing.T) {
	var n Node
	for range 100 {
		n.timeCommands(1, 0, 10, 0)
	}
	n.timeCommands(100, 0, 1000, 0)
	if l := n.perCommand.read(true).Quorum; l.Count != 200 || l.Mean != 505 || l.P90 != 1000 {
		t.Errorf("%+v", l)
	}
}
