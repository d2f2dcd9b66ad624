package foreign

import (
	"errors"
	"testing"
)

// A testbed suspends and restarts its nodes. That must not excuse or hide a node that the kernel has killed.
func TestExitInTestbed(t *testing.T) {
	for _, testbed := range []bool{false, true} {
		c := &cluster{failed: make(chan error, 1), testbed: testbed}
		n := &node{cluster: c}
		if err := n.Resume(); err != nil {
			t.Fatal(err)
		}
		n.exited(0, errors.New("signal: killed"))
		if err := n.Kill(); (err != nil) != testbed || (len(c.failed) > 0) != testbed {
			t.Errorf("testbed %v: Kill returns %v, and %d failures are reported", testbed, err, len(c.failed))
		}
	}
}
