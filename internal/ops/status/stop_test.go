package status

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/adminapi"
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
		s := healthyAnswers(int(x.size), func(m []admin.Replica, _ []*inspected, _ *inspection) {
			for _, id := range x.down {
				m[id-1].Err = errors.New("no answer")
			}
		})
		for id := wire.NodeID(1); id <= x.size+1; id++ {
			if err := s.CheckStop(id); (err == nil) != slices.Contains(x.may, id) {
				t.Errorf("%+v, node %d: %v", x, id, err)
			}
		}
	}
}

// stopAnswers are the answers of a cluster, which a test changes.
type stopAnswers struct {
	m []admin.Replica
	n []*inspected
}

func (a stopAnswers) cut(from, to wire.NodeID) *adminapi.Link {
	links := a.n[from-1].report.Links
	l := &links[slices.IndexFunc(links, func(l adminapi.Link) bool { return l.Peer == to })]
	l.Error = "no"
	return l
}

func (a stopAnswers) lose(err error, ids ...wire.NodeID) {
	for _, id := range ids {
		a.m[id-1].Err = err
		for _, peer := range a.m {
			if peer.Node != id {
				a.cut(peer.Node, id).Absent = adminapi.IsAbsent(err)
			}
		}
	}
}

// A finding that puts no quorum at risk must not block the restart that cures it, and a stop must never cost a quorum.
func TestCheckStopAsksOnlyItsQuestion(t *testing.T) {
	for name, x := range map[string]struct {
		size   int
		may    string
		change func(stopAnswers)
	}{
		"quota":                  {3, "123", func(a stopAnswers) { a.n[0].report.Store.QuotaUsed = 0.95 }},
		"quota of two":           {2, "12", func(a stopAnswers) { a.n[0].report.Store.QuotaUsed = 0.95 }},
		"quota of one":           {1, "1", func(a stopAnswers) { a.n[0].report.Store.QuotaUsed = 0.95 }},
		"little space":           {3, "123", func(a stopAnswers) { a.m[1].Status.DiskSize = 1 }},
		"two down":               {3, "23", func(a stopAnswers) { a.lose(syscall.ECONNREFUSED, 2, 3) }},
		"one of two hangs":       {2, "2", func(a stopAnswers) { a.lose(os.ErrDeadlineExceeded, 2) }},
		"partition":              {3, "", func(a stopAnswers) { a.lose(os.ErrDeadlineExceeded, 2, 3) }},
		"only a peer reaches it": {2, "", func(a stopAnswers) { a.m[1].Err = syscall.ECONNREFUSED }},
		"one of five down":       {5, "12345", func(a stopAnswers) { a.lose(syscall.ECONNREFUSED, 5) }},
		"partition, seen through a port forward": {3, "", func(a stopAnswers) {
			a.lose(os.ErrDeadlineExceeded, 2, 3)
			a.m[1].Err = syscall.ECONNREFUSED
			a.m[2].Err = syscall.ECONNREFUSED
		}},
		"large quorum": {5, "5", func(a stopAnswers) {
			a.lose(syscall.ECONNREFUSED, 5)
			a.m[0].Status.Needed = 4
		}},
		"quorum of all": {3, "", func(a stopAnswers) { a.m[0].Status.Needed = 3 }},
		"broken link":   {3, "23", func(a stopAnswers) { a.cut(2, 3) }},
		"only an auxiliary node links the others": {4, "", func(a stopAnswers) {
			a.cut(2, 3)
			a.cut(1, 3)
			a.cut(1, 2)
			a.m[3].Auxiliary = true
		}},
		"not ready":   {3, "3", func(a stopAnswers) { a.n[2].report.NotReady = "it lags" }},
		"two recover": {3, "23", func(a stopAnswers) { a.m[1].Status.Suspect, a.m[2].Status.Suspect = "why", "why" }},
		"recovery in one group": {3, "3", func(a stopAnswers) {
			a.m[2].Groups = &engine.GroupsStatus{Node: 3, Leaders: []wire.NodeID{1, 1}, Suspect: 1}
		}},
		"removal in progress": {3, "3", func(a stopAnswers) {
			a.n[0].report.Quorums.Add(adminapi.Quorum{Voters: []wire.NodeID{1, 2}, Needed: 2})
		}},
		"bad renewal":   {3, "13", func(a stopAnswers) { a.m[1].Status.Certificate = &engine.CertificateStatus{Refused: "why"} }},
		"unsaved store": {3, "13", func(a stopAnswers) { a.n[1].report.Unsaved = true }},
	} {
		s := healthyAnswers(x.size, func(m []admin.Replica, n []*inspected, _ *inspection) { x.change(stopAnswers{m, n}) })
		for _, m := range s.Members {
			if err := s.CheckStop(m.Node); (err == nil) != strings.Contains(x.may, fmt.Sprint(m.Node)) {
				t.Errorf("%s, node %d: %v", name, m.Node, err)
			}
		}
	}
}
