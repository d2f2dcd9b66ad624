package client_test

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
)

// TestConnectionLimits checks that each limit of engine.Config refuses a client, with an error that names the setting.
func TestConnectionLimits(t *testing.T) {
	t.Parallel()
	for field, limit := range map[string]func(*engine.Config){
		"Config.ClientsMax":        func(c *engine.Config) { c.ClientsMax = 1 },
		"Config.ClientsPerAddrMax": func(c *engine.Config) { c.ClientsPerAddrMax = 1 },
	} {
		c := newClusterWith(t, 1, true, limit)
		c.dial()
		n, err := client.DialNode(t.Context(), c.Members[1], clusterID, 1)
		if err == nil {
			_, err = n.Welcome(t.Context())
			_ = n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("%s: %v", field, err)
		}
	}
}
