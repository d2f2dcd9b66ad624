package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// statusUntil runs "paxbench status" against one node until the exit code is want. It fails the test after a minute.
func statusUntil(t *testing.T, target string, want int) (s statusAnswer) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		code, out, errs := spawn(t, "status", "--targets", target, "--cluster-id", "7", "--format", "json")
		s = statusAnswer{}
		if err := json.Unmarshal([]byte(out), &s); err != nil || s.SchemaVersion != 1 || stateCodes[s.State] != code {
			t.Fatalf("exit %d, %v in %s%s", code, err, out, errs)
		}
		if code == want {
			return s
		}
		if time.Now().After(deadline) {
			t.Fatalf("after a minute still exit %d: %s", code, out)
		}
	}
}

// TestStatus checks, with real processes, that status still describes the cluster when a node is down, reports that
// node, and suggests valid commands. It must also report that a cluster without a majority accepts no writes.
func TestStatus(t *testing.T) {
	t.Parallel()
	c := bootstrapThree(t, 3)
	s := statusUntil(t, c.addrs[2], exitOK)
	// A new cluster can be healthy before its followers learn that the first slot is chosen, so wait for that.
	early := func(m statusMember) bool { return m.Answers && m.Status.Heard == 0 }
	for deadline := time.Now().Add(time.Minute); slices.ContainsFunc(s.Members, early) && time.Now().Before(deadline); {
		s = statusUntil(t, c.addrs[2], exitOK)
	}
	for _, m := range s.Members {
		if st := m.Status; !m.Answers || st.Heard == 0 || st.DiskSize == 0 || st.DiskFree == 0 || st.LogDiskBytes == 0 || st.UptimeNanos == 0 {
			t.Errorf("%+v %+v", m, st)
		}
	}
	if len(s.Members) != 3 || s.Leader == 0 || s.Epoch.Node() != s.Leader || len(s.Attention) != 0 {
		t.Errorf("%+v", s)
	}
	dead := s.Leader%3 + 1
	alive := dead%3 + 1
	c.kill(dead)
	s = statusUntil(t, c.addrs[alive], exitAttention)
	if len(s.Attention) != 1 || s.Attention[0].Node != dead || s.Members[dead-1].Answers {
		t.Fatalf("%+v", s)
	}
	advised := regexp.MustCompile(`(?m)^paxbench (.*)$`).FindAllStringSubmatch(s.Attention[0].Do, -1)
	if len(advised) != 2 {
		t.Errorf("%q", s.Attention[0].Do)
	}
	for _, line := range advised {
		args := strings.Fields(strings.ReplaceAll(line[1], "HOST:PORT", "127.0.0.1:7004"))
		if mistake := accept(args...); mistake != "" {
			t.Errorf("%q: %s", line[1], mistake)
		}
	}
	_, text, _ := spawn(t, "status", "--targets", c.addrs[alive], "--cluster-id", "7")
	for _, want := range []string{"2 of 3 members answer", "no answer", "connection refused", fmt.Sprintf("members remove %d --targets ", dead)} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	c.kill(6 - dead - alive)
	if s = statusUntil(t, c.addrs[alive], exitNoWrites); s.Leader != 0 || !strings.Contains(s.Attention[0].What, "1 of 3 members can vote, and 2 are needed") {
		t.Errorf("%+v", s)
	}
	if code, _, errs := spawn(t, "status", "--targets", c.addrs[alive], "--cluster-id", "8"); code != exitRuntime || !strings.Contains(errs, "--cluster-id 8: the nodes at --targets belong to another cluster") {
		t.Errorf("another cluster: exit %d, %s", code, errs)
	}
	if code, _, errs := spawn(t, "status", "--targets", c.addrs[dead], "--cluster-id", "7"); code != exitRuntime || !strings.Contains(errs, "connection refused") {
		t.Errorf("a dead target: exit %d, %s", code, errs)
	}
}

// TestStatusFindings checks that status reports each kind of problem, and reports nothing for a healthy cluster. A
// false alarm would page an operator.
func TestStatusFindings(t *testing.T) {
	members := func(change func(m []cluster.Replica)) *cluster.Found {
		f := &cluster.Found{}
		for id := range wire.NodeID(3) {
			f.Members = append(f.Members, cluster.Replica{Node: id + 1, Addr: fmt.Sprintf("n%d:7001", id+1), Status: engine.Status{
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
		change      func(m []cluster.Replica)
	}{
		"healthy":      {stateOK, "", func([]cluster.Replica) {}},
		"older builds": {stateOK, "", func(m []cluster.Replica) { m[1].Status.Heard, m[1].Status.NodeStatus = 0, engine.NodeStatus{} }},
		"a busy moment": {stateOK, "", func(m []cluster.Replica) {
			m[0].Status.Chosen, m[0].Status.Heard, m[0].Status.Applied = 90000, 90000, 90000
			m[2].Status.Applied = 940
		}},
		"a young certificate": {stateOK, "", func(m []cluster.Replica) {
			m[1].Status.CertificateFrom, m[1].Status.CertificateUntil = time.Now().Unix()-3600, time.Now().Unix()+3600
		}},
		"an old certificate": {stateAttention, "has a certificate that expires on", func(m []cluster.Replica) {
			m[1].Status.CertificateFrom, m[1].Status.CertificateUntil = time.Now().Unix()-36000, time.Now().Unix()+3600
		}},
		"suspect": {stateAttention, "until it has recovered: torn; 1 of 2", func(m []cluster.Replica) {
			m[1].Status.Role, m[1].Status.Suspect, m[1].Status.Healing, m[1].Status.HealQuorum = "suspect", "torn", 1, 2
		}},
		"time ahead": {stateAttention, "behind the replicated time", func(m []cluster.Replica) {
			m[1].Status.TimeAheadNanos = int64(time.Hour)
		}},
		"full disk":      {stateAttention, "does not vote: the disk is full", func(m []cluster.Replica) { m[1].Status.Waiting = "the disk is full" }},
		"slow disk":      {stateOK, "has a slow disk: a write takes 700 ms", func(m []cluster.Replica) { m[1].Status.LastWriteNanos = 7e8 }},
		"hung disk":      {stateAttention, "has not finished a write for 7.00 s", func(m []cluster.Replica) { m[1].Status.WriteNanos = 7e9 }},
		"low disk space": {stateAttention, "has 1.00 MiB left on its disk", func(m []cluster.Replica) { m[1].Status.DiskFree = 1 << 20 }},
		"snapshots":      {stateAttention, "cannot write a snapshot: why", func(m []cluster.Replica) { m[1].Status.SnapshotError = "why" }},
		"log full":       {stateNoWrites, "accepts no command", func(m []cluster.Replica) { m[0].Status.LogFull = true }},
		"state machine":  {stateAttention, "StateMachine.Apply", func(m []cluster.Replica) { m[1].Status.Busy = "StateMachine.Apply" }},
		"two lost nodes": {stateAttention, "members add 7=HOST:PORT --targets n1:7001 --cluster-id 7\n      paxbench members remove 3", func(m []cluster.Replica) {
			m[0].Status.LastID = 5
			m[1].Err, m[2].Err = errors.New("no"), errors.New("no")
		}},
		"fixed members": {stateAttention, "once with --rejoin", func(m []cluster.Replica) { m[0].Status.FixedMembers, m[2].Err = true, errors.New("no") }},
		"a large quorum": {stateNoWrites, "2 of 3 members can vote, and 3 are needed", func(m []cluster.Replica) {
			for i := range m {
				m[i].Status.Role, m[i].Status.Leader, m[i].Status.Needed = "probing", 0, 3
			}
			m[0].Err = errors.New("no")
		}},
		"a removed node": {stateAttention, "members add 6=HOST:PORT", func(m []cluster.Replica) { m[0].Status.LastID, m[2].Err = 5, errors.New("no") }},
		"lags":           {stateAttention, "lags by 900 slots", func(m []cluster.Replica) { m[1].Status.Applied = 100 }},
		"cut off from the leader": {stateAttention, "does not follow the leader", func(m []cluster.Replica) {
			m[1].Status.Leader, m[1].Status.Heard, m[1].Status.Applied = 0, 100, 100
		}},
		"leader not reached":  {stateAttention, "node 1 is the leader according to the others", func(m []cluster.Replica) { m[0].Err, m[0].Status = errors.New("no"), engine.Status{} }},
		"only leader reached": {stateAttention, "node 2 does not answer", func(m []cluster.Replica) { m[1].Err, m[2].Err = errors.New("no"), errors.New("no") }},
		"not yet with TLS": {stateAttention, "leave the certificate out (--tls), or give the node one\n    the node is running", func(m []cluster.Replica) {
			m[1].Err = fmt.Errorf("n2:7001 %w", transport.ErrNoTLS)
		}},
		"groups": {stateOK, "", func(m []cluster.Replica) {
			for i := range m {
				m[i].Status.Groups, m[i].Groups = 3, &engine.GroupsStatus{Node: m[i].Node, Leaders: []wire.NodeID{1, 2, 3}, Members: []engine.GroupsMembers{{Groups: []wire.GroupID{1, 2, 3}}}}
			}
		}},
		"a group without a leader": {stateNoWrites, "group 3 is without a leader", func(m []cluster.Replica) {
			for i := range m {
				m[i].Status.Groups, m[i].Groups = 3, &engine.GroupsStatus{Node: m[i].Node, Leaders: []wire.NodeID{1, 2, 0}}
			}
		}},
		"another number of groups": {stateAttention, "node 2 was bootstrapped with fewer groups", func(m []cluster.Replica) {
			for i := range m {
				m[i].Status.Groups, m[i].Groups = 3, &engine.GroupsStatus{Node: m[i].Node, Leaders: []wire.NodeID{1, 3, 3}}
			}
			m[1].Status.Groups, m[1].Groups = 1, nil
		}},
		"election": {stateNoWrites, "an election is in progress", func(m []cluster.Replica) {
			for i := range m {
				m[i].Status.Role, m[i].Status.Leader = "probing", 0
			}
		}},
	} {
		s := diagnose(&statusConfig{clusterID: 7}, members(x.change))
		text := s.text()
		if s.State != x.state || !strings.Contains(text, x.want) || (x.state == stateOK) != (len(s.Attention) == 0) {
			t.Errorf("%s: %s\n%s", what, s.State, text)
		}
	}
	s := diagnose(&statusConfig{clusterID: 7}, members(func(m []cluster.Replica) {
		for i := range m {
			m[i].Status.Mode, m[i].Status.Role, m[i].Status.Leader, m[i].Status.Ballot = "basic", "proposer", m[i].Node, 0
		}
	}))
	if s.State != stateOK || !strings.Contains(s.text(), "3 nodes propose") {
		t.Errorf("without a leader: %s", s.text())
	}
	s = diagnose(&statusConfig{clusterID: 7}, members(func(m []cluster.Replica) { m[1].Status.Version = "v2" }))
	if s.State != stateOK || !strings.Contains(s.text(), "v1 on 1, 3; v2 on 2") {
		t.Errorf("an upgrade: %s", s.text())
	}
}

// TestStatusAdvisesAnAdmin checks that the membership commands that status suggests use the caller's certificate only
// if it has the admin role.
func TestStatusAdvisesAnAdmin(t *testing.T) {
	t.Chdir(t.TempDir())
	certificates(t)
	for own, want := range map[string]string{"certs/client-read": "ADMIN-CERTIFICATE", "certs/client-admin": "certs/client-admin"} {
		nodes, err := targetNodes("status", []string{"n1:7001"}, 7, own)
		if err != nil {
			t.Fatal(err)
		}
		if at := diagnose(&statusConfig{clusterID: 7, tls: own, nodes: nodes}, &cluster.Found{}).targetFlags(); !strings.HasSuffix(at, " --tls "+want) {
			t.Errorf("%s: %s", own, at)
		}
	}
}
