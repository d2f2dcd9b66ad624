package inherit

import (
	"io"
	"testing"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// TestBootstrapNeedsEvidence checks each answer after which a bootstrap could create a second cluster.
func TestBootstrapNeedsEvidence(t *testing.T) {
	listed := []string{"a", "b", "c"}
	for name, x := range map[string]struct {
		via   []string
		first func(*admin.Conn)
	}{
		"all are empty":             {listed, nil},
		"one is down":               {listed, func(c *admin.Conn) { c.Err = io.EOF }},
		"one has a UUID":            {listed, func(c *admin.Conn) { c.Founding = "1" }},
		"one has lost votes":        {listed, func(c *admin.Conn) { c.Status.Suspect = "wiped" }},
		"one goes first":            {listed, func(c *admin.Conn) { c.Status.StartsAlone = true }},
		"one answers twice":         {listed, func(c *admin.Conn) { c.Node = 3 }},
		"a name stands for several": {[]string{"a", "b", "all"}, nil},
		"there is only one address": {[]string{"a"}, nil},
	} {
		var conns admin.Conns
		for i, addr := range listed {
			conns = append(conns, &admin.Conn{Addr: addr})
			conns[i].Node = wire.NodeID(i + 1)
		}
		if x.first != nil {
			x.first(conns[0])
		}
		if err := allEmpty(conns, 2, x.via); (err == nil) != (name == "all are empty") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
