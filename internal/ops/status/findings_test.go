package status

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// TestStatusFindings checks that status reports each kind of problem, and reports nothing for a healthy cluster. A
// false alarm would page an operator.
func TestStatusFindings(t *testing.T) {
	members := func(change func(m []admin.Replica)) *admin.Found {
		f := &admin.Found{}
		for id := range wire.NodeID(3) {
			f.Members = append(f.Members, admin.Replica{Node: id + 1, Addr: fmt.Sprintf("n%d:7001", id+1), Status: engine.Status{
				Node: id + 1, Role: "follower", Leader: 1, Ballot: wire.NewBallot(4, 1), Mode: "multi", Window: 32, Chosen: 1000, Heard: 1000, Applied: 1000,
				NodeStatus: engine.NodeStatus{Version: "v1", DiskFree: 1 << 40, DiskSize: 1 << 40},
			}})
		}
		f.Members[0].Status.Role = "leader"
		change(f.Members)
		return f
	}
	for what, x := range map[string]struct {
		state, want string
		change      func(m []admin.Replica)
	}{
		"healthy": {StateOK, "", func([]admin.Replica) {}},
		"a busy moment": {StateOK, "", func(m []admin.Replica) {
			m[0].Status.Chosen, m[0].Status.Heard, m[0].Status.Applied = 90000, 90000, 90000
			m[2].Status.Applied = 940
		}},
		"a young certificate": {StateOK, "", func(m []admin.Replica) {
			m[1].Status.CertificateFrom, m[1].Status.CertificateUntil = time.Now().Unix()-3600, time.Now().Unix()+3600
		}},
		"an old certificate": {StateAttention, "has a certificate that expires on", func(m []admin.Replica) {
			m[1].Status.CertificateFrom, m[1].Status.CertificateUntil = time.Now().Unix()-36000, time.Now().Unix()+3600
		}},
		"suspect": {StateAttention, "until it has recovered: torn; 1 of 2", func(m []admin.Replica) {
			m[1].Status.Role, m[1].Status.Suspect, m[1].Status.Healing, m[1].Status.HealQuorum = "suspect", "torn", 1, 2
		}},
		"ballot ahead": {StateAttention, "ignores node 3", func(m []admin.Replica) { m[1].Status.BallotAhead = 3 }},
		"main node absent": {StateAttention, "needs all of its main nodes", func(m []admin.Replica) {
			m[1].Status.AwaitsMainNodes = true
		}},
		"time ahead": {StateAttention, "behind the replicated time", func(m []admin.Replica) {
			m[1].Status.TimeAheadNanos = int64(time.Hour)
		}},
		"full disk":      {StateAttention, "does not vote: the disk is full", func(m []admin.Replica) { m[1].Status.Waiting = "the disk is full" }},
		"slow disk":      {StateOK, "has a slow disk: a write takes 700 ms", func(m []admin.Replica) { m[1].Status.LastWriteNanos = 7e8 }},
		"hung disk":      {StateAttention, "has not finished a write for 7.00 s", func(m []admin.Replica) { m[1].Status.WriteNanos = 7e9 }},
		"low disk space": {StateAttention, "has 1.00 MiB left on its disk", func(m []admin.Replica) { m[1].Status.DiskFree = 1 << 20 }},
		"snapshots":      {StateAttention, "cannot write a snapshot: why", func(m []admin.Replica) { m[1].Status.SnapshotError = "why" }},
		"log full":       {StateNoWrites, "accepts no command", func(m []admin.Replica) { m[0].Status.LogFull = true }},
		"state machine":  {StateAttention, "StateMachine.Apply", func(m []admin.Replica) { m[1].Status.Busy = "StateMachine.Apply" }},
		"two lost nodes": {StateAttention, "--node 7 --data-dir DIR --listen HOST:PORT --join-via n1:7001 --cluster-id 7\n      paxbench members remove 3", func(m []admin.Replica) {
			m[0].Status.LastID = 5
			m[1].Err, m[2].Err = errors.New("no"), errors.New("no")
		}},
		"fixed members": {StateAttention, "on an empty one", func(m []admin.Replica) { m[0].Status.FixedMembers, m[2].Err = true, errors.New("no") }},
		"a large quorum": {StateNoWrites, "2 of 3 members can vote, and 3 are needed", func(m []admin.Replica) {
			for i := range m {
				m[i].Status.Role, m[i].Status.Leader, m[i].Status.Needed = "probing", 0, 3
			}
			m[0].Err = errors.New("no")
		}},
		"a removed node": {StateAttention, "serve --node 6 ", func(m []admin.Replica) { m[0].Status.LastID, m[2].Err = 5, errors.New("no") }},
		"lags":           {StateAttention, "lags by 900 slots", func(m []admin.Replica) { m[1].Status.Applied = 100 }},
		"cut off from the leader": {StateAttention, "does not follow the leader", func(m []admin.Replica) {
			m[1].Status.Leader, m[1].Status.Heard, m[1].Status.Applied = 0, 100, 100
		}},
		"leader not reached":  {StateAttention, "node 1 is the leader according to the others", func(m []admin.Replica) { m[0].Err, m[0].Status = errors.New("no"), engine.Status{} }},
		"only leader reached": {StateAttention, "node 2 does not answer", func(m []admin.Replica) { m[1].Err, m[2].Err = errors.New("no"), errors.New("no") }},
		"not yet with TLS": {StateAttention, "leave the certificate out (--tls), or give the node one\n    the node is running", func(m []admin.Replica) {
			m[1].Err = fmt.Errorf("n2:7001 %w", transport.ErrNoTLS)
		}},
		"groups": {StateOK, "", func(m []admin.Replica) {
			for i := range m {
				m[i].Status.Groups, m[i].Groups = 3, &engine.GroupsStatus{Node: m[i].Node, Leaders: []wire.NodeID{1, 2, 3}, Members: []engine.GroupsMembers{{Groups: []wire.GroupID{1, 2, 3}}}}
			}
		}},
		"a group without a leader": {StateNoWrites, "group 3 is without a leader", func(m []admin.Replica) {
			for i := range m {
				m[i].Status.Groups, m[i].Groups = 3, &engine.GroupsStatus{Node: m[i].Node, Leaders: []wire.NodeID{1, 2, 0}}
			}
		}},
		"another number of groups": {StateAttention, "node 2 was bootstrapped with fewer groups", func(m []admin.Replica) {
			for i := range m {
				m[i].Status.Groups, m[i].Groups = 3, &engine.GroupsStatus{Node: m[i].Node, Leaders: []wire.NodeID{1, 3, 3}}
			}
			m[1].Status.Groups, m[1].Groups = 1, nil
		}},
		"election": {StateNoWrites, "an election is in progress", func(m []admin.Replica) {
			for i := range m {
				m[i].Status.Role, m[i].Status.Leader = "probing", 0
			}
		}},
	} {
		s := diagnose(members(x.change), nil, 7, "")
		text := s.Text()
		if s.State != x.state || !strings.Contains(text, x.want) || (x.state == StateOK) != (len(s.Attention) == 0) {
			t.Errorf("%s: %s\n%s", what, s.State, text)
		}
	}
	s := diagnose(members(func(m []admin.Replica) {
		for i := range m {
			m[i].Status.Mode, m[i].Status.Role, m[i].Status.Leader, m[i].Status.Ballot = "basic", "proposer", m[i].Node, 0
		}
	}), nil, 7, "")
	if s.State != StateOK || !strings.Contains(s.Text(), "3 nodes propose") {
		t.Errorf("without a leader: %s", s.Text())
	}
	s = diagnose(members(func(m []admin.Replica) { m[1].Status.Version = "v2" }), nil, 7, "")
	if s.State != StateOK || !strings.Contains(s.Text(), "v1 on 1, 3; v2 on 2") {
		t.Errorf("an upgrade: %s", s.Text())
	}
}

// TestStatusAdvisesAnAdmin checks that the membership commands that status suggests use the caller's certificate only
// if it has the admin role.
func TestStatusAdvisesAnAdmin(t *testing.T) {
	dir := t.TempDir()
	ca, err := certs.OpenAuthority(dir, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for role, want := range map[certs.Role]string{certs.Read: "ADMIN-CERTIFICATE", certs.Admin: "own"} {
		if err := ca.Issue("client", certs.Identity{Role: role}, time.Hour); err != nil {
			t.Fatal(err)
		}
		config, err := certs.Beside(dir + "/client").Load()
		if err != nil {
			t.Fatal(err)
		}
		at := diagnose(&admin.Found{}, nil, 7, adminTLS(admin.Nodes{TLS: config}, "own")).targetFlags()
		if !strings.HasSuffix(at, " --tls "+want) {
			t.Errorf("%v: %s", role, at)
		}
	}
}

// TestCertificateFindings checks that the status command reports each kind of certificate problem. Established
// connections keep working despite these problems, so they would otherwise go unnoticed until a node restarts.
func TestCertificateFindings(t *testing.T) {
	t.Parallel()
	const day = 24 * 3600
	now := time.Now().Unix()
	for want, change := range map[string]func(*engine.CertificateStatus){
		"":                              func(*engine.CertificateStatus) {},
		"new connections reject: why":   func(c *engine.CertificateStatus) { c.Problem = "certs: why" },
		"keeps the previous one: why":   func(c *engine.CertificateStatus) { c.Refused = "why" },
		"whose authority expires":       func(c *engine.CertificateStatus) { c.AuthorityFrom, c.AuthorityUntil = now, now+day },
		"that is not trusted by node 2": func(c *engine.CertificateStatus) { c.Chain, c.Trusts = []string{"b"}, []string{"a", "b"} },
	} {
		s := &Status{Members: []Member{{Node: 1}, {Node: 2}}}
		for i := range s.Members {
			s.Members[i].Answers, s.Members[i].Status = true, &engine.Status{NodeStatus: engine.NodeStatus{
				CertificateFrom: now, CertificateUntil: now + 365*day,
				Certificate: &engine.CertificateStatus{AuthorityFrom: now - 3500*day, AuthorityUntil: now + 150*day,
					Chain: []string{"a"}, Trusts: []string{"a"}},
			}}
		}
		change(s.Members[0].Status.Certificate)
		all := append(s.certificateFindings(&s.Members[0]), s.certificateFindings(&s.Members[1])...)
		if len(all) != min(len(want), 1) || want != "" && !strings.Contains(all[0].What, want) {
			t.Errorf("want %q, got %v", want, all)
		}
	}
}

// status must warn before a backup or a write fails for lack of space, and advise a compaction only if it pays.
func TestStatusOfStore(t *testing.T) {
	for _, x := range []struct {
		store         adminapi.Store
		finding, note string
	}{
		{adminapi.Store{Keys: 1e6, DeletedKeys: 1e5, QuotaUsed: 0.8, SnapshotRoom: 500 << 20}, "", ""},
		{adminapi.Store{Keys: 1, DeletedKeys: 5}, "", ""},
		{adminapi.Store{SnapshotRoom: 900 << 20}, "for a peer needs 900 MiB", ""},
		{adminapi.Store{QuotaUsed: 0.95}, "95% of its quota", ""},
		{adminapi.Store{Keys: 1e4, DeletedKeys: 1e5}, "", "paxbench kv compact --targets a:1"},
	} {
		m := Member{Node: 1, Addr: "a:1", Answers: true, Store: x.store, report: &adminapi.Report{},
			Status: &engine.Status{Leader: 1, NodeStatus: engine.NodeStatus{DiskFree: 1 << 30, DiskSize: 1 << 31}}}
		s := &Status{Leader: 1, Members: []Member{m}, seen: &inspection{}}
		findings, notes := append(s.memberFindings(&m), s.quotaFindings()...), s.compactionNotes()
		if (len(findings) > 0) != (x.finding != "") || !strings.Contains(fmt.Sprint(findings), x.finding) ||
			(len(notes) > 0) != (x.note != "") || !strings.Contains(fmt.Sprint(notes), x.note) {
			t.Errorf("%+v: %v, %v", x.store, findings, notes)
		}
	}
}
