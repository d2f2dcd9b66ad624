package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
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
