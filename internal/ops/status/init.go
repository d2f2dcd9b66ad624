package status

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/internal/remedy"
)

// This file reports nodes that wait for their cluster to be created.

// awaitsInit reports whether every member that answers is empty, and has found no cluster.
func (s *Status) awaitsInit() bool {
	if s.seen == nil || len(s.inspectedNodes()) == 0 {
		return false
	}
	return !slices.ContainsFunc(s.all(), func(m Member) bool { return m.Answers && !s.seen.nodes[m.Addr].AwaitsInit })
}

// initFinding never advises refound, because the members that do not answer may have all the data.
func (s *Status) initFinding() Finding {
	if len(s.dialerFindings()) > 0 {
		return Finding{What: "no writes: the data directory is empty, but its cluster exists",
			Do: remedy.For(remedy.Case{Cause: remedy.AwaitsOwnCluster}).String()}
	}
	for _, m := range s.inspectedNodes() {
		if m.report != nil && m.report.Start.AloneVia != nil { // init would only wait for it
			return Finding{What: fmt.Sprintf("no writes: node %d is not ready: %s", m.Node, m.report.NotReady),
				Do: "start every node in its JoinVia (--join-via), on its original data directory if it has one"}
		}
	}
	if !s.allAnswer() {
		return Finding{What: "no writes: the members that answer have empty data directories, and have found no cluster",
			Do: "start the other members; if the cluster is new, then run 'paxbench init'"}
	}
	return Finding{What: "no writes: there is no cluster yet, and the data directories of all members are empty",
		Do: remedy.For(remedy.Case{Cause: remedy.AwaitsInit}).String()}
}
