package engine_test

import (
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This case is kept out of released_test.go, which must also compile with releases that have no read replicas.
func init() {
	releasedClusters = append(releasedClusters, releasedCluster{name: "replica", fill: func(c *releasedRun) {
		c.open(4, true)
		c.change(paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}, ReadReplica: true})
		c.write(10) // node 2 then stops with the change in its log; the others go on to snapshot it
		c.close(2)
		c.write(60)
	}})
}
