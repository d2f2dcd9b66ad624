package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// leads asks node id for the leader of each group, and returns how many groups each node leads. Groups without a leader
// are counted under node 0.
func (c *memberCluster) leads(id wire.NodeID, groups int) map[wire.NodeID]int {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	n := map[wire.NodeID]int{}
	for g := range groups {
		node, err := client.DialNode(ctx, c.addrs[id], 7, wire.GroupID(g+1))
		if err != nil {
			c.t.Fatal(err)
		}
		w, err := node.Welcome(ctx)
		node.Close()
		if err != nil {
			c.t.Fatal(err)
		}
		n[w.Leader]++
	}
	return n
}

// waitUntil polls until ok returns true. It fails the test after two minutes.
func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// TestServeGroups checks, with real processes, that leaders are balanced across the nodes, also after a node restarts,
// and that each key stays in the group it was written to. A node must refuse to start with a different number of
// groups, because it would look for keys in the wrong group.
func TestServeGroups(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	const groups = 6
	c := founders(t, 3, 3)
	for id := range wire.NodeID(3) {
		c.start(id+1, "--bootstrap", "--groups", "6")
	}
	even := func() bool { n := c.leads(1, groups); return n[1] == 2 && n[2] == 2 && n[3] == 2 }
	waitUntil(t, "each node leads a third", even)

	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	each := func(do func(g wire.GroupID, cl *client.Client)) {
		for g := range wire.GroupID(groups) {
			cl, err := client.Dial(ctx, client.Config{Addrs: []string{c.addrs[1]}, Cluster: 7, Group: g + 1})
			if err != nil {
				t.Fatal(err)
			}
			do(g+1, cl)
			cl.Close()
		}
	}
	keys := strings.Fields("a b c d e f g h i j k l m n o p q r s t u v w x y z")
	each(func(g wire.GroupID, cl *client.Client) {
		for _, k := range keys {
			if kv.GroupOf([]byte(k), groups) != g {
				continue
			}
			if _, err := cl.Do(ctx, kv.AppendPut(nil, []byte(k), []byte("of "+k))); err != nil {
				t.Fatal(err)
			}
		}
	})

	c.servers[2].end(t)
	for _, other := range []string{"1", "5"} {
		code, _, errs := spawn(t, c.args(2, "--groups", other)...)
		if code != exitRuntime || !strings.Contains(errs,
			"bootstrapped with 6 groups, but is started with "+other+" group") ||
			!strings.Contains(errs, "start it with --groups 6") {
			t.Errorf("--groups %s: exit %d\n%s", other, code, errs)
		}
	}
	waitUntil(t, "the other nodes lead all groups", func() bool { n := c.leads(1, groups); return n[1]+n[3] == groups })
	c.start(2, "--groups", "6")
	waitUntil(t, "each node leads a third again", even)
	each(func(g wire.GroupID, cl *client.Client) {
		for _, k := range keys {
			r, err := cl.Query(ctx, kv.AppendQueryGet(nil, []byte(k)), wire.QueryLinearizable)
			if err != nil {
				t.Fatal(err)
			}
			if a, err := kv.DecodeGetAnswer(r); err != nil ||
				(string(a.Value) == "of "+k) != (kv.GroupOf([]byte(k), groups) == g) {
				t.Errorf("group %d has %q for key %s: %v", g, a.Value, k, err)
			}
		}
	})

	alone := serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+freeAddrs(t, 1)[0], "--start", "alone")
	startServer(t, alone...).end(t) // one group, like the directories that older releases created
	if code, _, errs := spawn(t, append(alone, "--groups", "4")...); code != exitRuntime ||
		!strings.Contains(errs, "bootstrapped with 1 group, but is started with 4 groups") {
		t.Errorf("a directory of one group, started with 4: exit %d\n%s", code, errs)
	}
}

// TestMoveOfGroupLeader moves a node that already leads a group from its new address. That group still lists the old
// address, where the command would look for its leader in vain.
func TestMoveOfGroupLeader(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 4, 3)
	there := c.addrs[4]
	delete(c.addrs, 4)
	for id := range wire.NodeID(3) {
		c.start(id+1, "--bootstrap", "--groups", "2")
	}
	statusUntil(t, c.addrs[1], exitOK)
	c.kill(2)
	c.addrs[2] = there
	c.peers[2] = c.format(1, 2, 3)
	c.start(2, "--groups", "2")
	run := func(args ...string) {
		t.Helper()
		args = append(args, "--targets", c.addrs[1]+","+there+","+c.addrs[3], "--cluster-id", "7", "--timeout", "30s")
		if code, out, errs := spawn(t, args...); code != exitOK {
			t.Fatalf("%v: exit %d\n%s%s", args, code, out, errs)
		}
	}
	run("members", "move", "2="+there, "--group", "1")
	run("transfer", "--to", "2", "--group", "2")
	run("members", "move", "2="+there)
	statusUntil(t, c.addrs[1], exitOK)
}

// TestVoterOutsideGroup1 removes a node from group 1 only, and lets it lead group 2. Status must neither report an outage
// nor deny that the node is a member, which would invite stopping it. It must still report a real outage of group 2.
func TestVoterOutsideGroup1(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 3, 3)
	for id := range wire.NodeID(3) {
		c.start(id+1, "--bootstrap", "--groups", "2")
	}
	statusUntil(t, c.addrs[1], exitOK)
	c.change("[1 2]", "remove", "3", "--group", "1")
	c.change("[1 3]", "remove", "2", "--group", "2")
	targets := c.addrs[1] + "," + c.addrs[3]
	code, out, errs := spawn(t, "transfer", "--to", "3", "--group", "2", "--targets", targets, "--cluster-id", "7",
		"--timeout", "30s")
	if code != exitOK {
		t.Fatalf("transfer: exit %d\n%s%s", code, out, errs)
	}
	const outside = "votes in some groups but not in group 1"
	if s := statusUntil(t, targets, exitAttention); !strings.Contains(fmt.Sprint(s.Notes), outside) {
		t.Errorf("notes: %q", s.Notes)
	}
	code, _, errs = spawn(t, "status", "--may-stop", "3", "--targets", targets, "--cluster-id", "7")
	if code == exitOK || !strings.Contains(errs, outside) {
		t.Errorf("--may-stop 3: exit %d\n%s", code, errs)
	}
	c.kill(3)
	statusUntil(t, targets, exitNoWrites)
}

// TestMembersOfAllGroups checks, with real processes, that status reports a membership change that reached only some
// groups, and that repeating the command completes it. It also checks that backup and restore preserve every group.
func TestMembersOfAllGroups(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	const groups = 5
	c := founders(t, 4, 3)
	joins := c.addrs[4]
	delete(c.addrs, 4)
	for id := range wire.NodeID(3) {
		c.start(id+1, "--bootstrap", "--groups", "5")
	}
	if s := statusUntil(t, c.addrs[2], exitOK); s.Groups == nil || s.Groups.Count != groups ||
		s.Members[0].Leads+s.Members[1].Leads+s.Members[2].Leads != groups {
		t.Errorf("%+v", s)
	}
	put := func(value string) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		for g := range wire.GroupID(groups) {
			cl, err := client.Dial(ctx, client.Config{Addrs: []string{c.addrs[2]}, Cluster: 7, Group: g + 1})
			if err == nil {
				_, err = cl.Do(ctx, kv.AppendPut(nil, []byte("k"), []byte(value)))
				cl.Close()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	put("before")

	c.addrs[4] = joins
	c.peers[4] = c.format(1, 4)
	c.start(4, "--join", "--bootstrap", "--groups", "5")
	add := []string{"add", "4=" + joins}
	// simulates a command that was killed after changing one group
	c.change("[1 2 3 4]", append(add, "--group", "1")...)
	if s := statusUntil(t, c.addrs[2], exitAttention); !strings.Contains(fmt.Sprint(s.Attention),
		"the change 'add 4="+joins+"' has not reached 4 of 5 groups") {
		t.Errorf("%v", s.Attention)
	}
	every := func(outcome string, args ...string) {
		t.Helper()
		c.until(func(code int, m *membersAnswer, errs string) bool {
			if code == exitOK && (m.Outcome != outcome || m.Groups != groups || m.GroupsDone != groups ||
				len(m.Unfinished) > 0) {
				t.Fatalf("%+v\n%s", m, errs)
			}
			return code == exitOK
		}, args...)
	}
	every(outcomeDone, add...)
	every(outcomeDone, add...) // repeating a completed change succeeds
	c.change("[2 3 4]", "remove", "1", "--group", "1")
	if s := statusUntil(t, c.addrs[2], exitAttention); !strings.Contains(fmt.Sprint(s.Attention),
		"paxbench members remove 1 --targets") {
		t.Errorf("%v", s.Attention)
	}
	every(outcomeDone, "remove", "1")
	c.servers[1].end(t)
	delete(c.addrs, 1)
	put("after")
	s := statusUntil(t, c.addrs[2], exitOK)
	if len(s.Members) != 3 || s.Members[2].Node != 4 || len(s.Groups.Unfinished) > 0 {
		t.Errorf("%+v %+v", s, s.Groups)
	}

	file, dir := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "new")
	if code, _, errs := spawn(t, "backup", "--targets", c.addrs[2], "--cluster-id", "7", "-o", file); code != exitOK {
		t.Fatalf("exit %d\n%s", code, errs)
	}
	code, out, errs := spawn(t, "restore", file, "--to", dir, "--node", "1", "--cluster-id", "7")
	if code != exitOK || !strings.Contains(out, "--groups 5") {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	addr := freeAddrs(t, 1)[0]
	startServer(t, serveArgs(1, dir, "1="+addr, "--groups", "5")...)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for g := range wire.GroupID(groups) {
		cl, err := client.Dial(ctx, client.Config{Addrs: []string{addr}, Cluster: 7, Group: g + 1})
		if err != nil {
			t.Fatal(err)
		}
		r, err := cl.Query(ctx, kv.AppendQueryGet(nil, []byte("k")), wire.QueryLinearizable)
		if a, _ := kv.DecodeGetAnswer(r); err != nil || string(a.Value) != "after" {
			t.Errorf("group %d holds %q: %v", g+1, a.Value, err)
		}
		cl.Close()
	}
}
