package engine_test

import (
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
)

func init() {
	engine.StartCluster = func(t testing.TB, size int, tcp bool, config func(*engine.Config),
	) (*testcluster.Cluster[*engine.Node], engine.ClusterSteps) {
		c := rig.NewCluster(t, size, tcp, config)
		return c.Cluster, c
	}
}
