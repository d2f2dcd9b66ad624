package main

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/test/testcluster"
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

// TestStatusReportsDifferentResults gives node 3 a state machine that answers one command differently, and has no
// Hasher. Only the running hash of the results can show that, and status must then name the node and exit with 7.
func TestStatusReportsDifferentResults(t *testing.T) {
	t.Parallel()
	c := founders(t, 3, 3)
	var group *engine.Group
	for id := range c.addrs {
		node, err := engine.Open(engine.Config{Node: id, Cluster: 7, Members: c.addrs, Dir: c.dirs[id], Bootstrap: true,
			SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
			NewStateMachine: func(wire.GroupID) engine.StateMachine {
				return engine.Simple{Do: func(cmd []byte) []byte {
					if id == 3 && string(cmd) == "new" {
						return []byte("unknown command")
					}
					return cmd
				}}
			}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { node.Close() })
		group = node.Group(1)
	}
	do := func(cmd string) {
		if _, err := group.Do(t.Context(), []byte(cmd)); err != nil {
			t.Fatal(err)
		}
	}
	var code int
	var out string
	testcluster.Eventually(t, "status finds equal hashes", func() bool {
		do("old") // the hash starts with the first command after the level has risen
		code, out, _ = c.admin("status")
		return code == exitOK && !strings.Contains(out, "NOT CHECKED")
	})
	do("new")
	testcluster.Eventually(t, "status names node 3", func() bool {
		code, out, _ = c.admin("status")
		return strings.Contains(out, "the state of nodes 1, 2 differs from the state of node 3")
	})
	if code != exitAttention || !strings.Contains(out, "Group.ResetResultHash") ||
		!strings.Contains(out, "discard the state of node 3") || strings.Contains(out, "any one node may be stopped") {
		t.Errorf("exit %d\n%s", code, out)
	}
}
