package main

import (
	"context"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// awaitChange waits until a leader of group 1 works on a membership change, and returns that leader.
func (c *memberCluster) awaitChange() wire.NodeID {
	c.t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for id := range c.servers {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			body, _ := client.Admin(ctx, c.addrs[id], 7, "members")
			if cancel(); strings.Contains(string(body), `"changing":"add`) {
				return id
			}
		}
	}
	c.t.Fatal("no leader began the change")
	return 0
}

// TestMembersAddOutlivesLeader ends the leader while it waits for a new node. The command knows only that node's
// address, and must go on with the next leader.
func TestMembersAddOutlivesLeader(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for name, v := range map[string]struct {
		groups string
		signal syscall.Signal
	}{"stop": {"1", syscall.SIGTERM}, "hang": {"1", syscall.SIGSTOP}, "crash of 3 groups": {"3", syscall.SIGKILL}} {
		t.Run(name, func(t *testing.T) {
			c := founders(t, 4, 3)
			for id := range wire.NodeID(3) {
				c.start(id+1, "--bootstrap", "--groups", v.groups)
			}
			target := c.addrs[c.waitLeader().Leader]
			add := exec.CommandContext(t.Context(), program, "members", "add", "4="+c.addrs[4], "--targets", target,
				"--cluster-id", "7")
			var out strings.Builder
			add.Stdout, add.Stderr = &out, &out
			if err := add.Start(); err != nil {
				t.Fatal(err)
			}
			old := c.awaitChange()
			c.servers[old].cmd.Process.Signal(v.signal)
			defer c.kill(old)
			c.peers[4] = c.format(1, 2, 3, 4)
			c.start(4, "--join", "--bootstrap", "--groups", v.groups)
			if err := add.Wait(); err != nil || !strings.Contains(out.String(), "4 members, in effect") {
				t.Errorf("%v\n%s", err, &out)
			}
		})
	}
}

// TestMembersRepeatedWhileSlow repeats an add while the leader still works on the first one. The node votes in the end,
// so the repeat must not say "certainly not done". It must also say what it is waiting for.
func TestMembersRepeatedWhileSlow(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for _, groups := range []string{"1", "2"} {
		t.Run(groups, func(t *testing.T) {
			t.Parallel()
			c := founders(t, 2, 1)
			flags := []string{"--bootstrap", "--groups", groups}
			c.start(1, flags...)
			c.waitLeader()
			add := "2=" + c.addrs[2]
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() {
				// The leader gives up on a node that does not answer, so the first caller asks again until it succeeds.
				for err := client.ErrBusy; err != nil && ctx.Err() == nil; time.Sleep(time.Millisecond) {
					_, err = client.Admin(ctx, c.addrs[1], 7, "members add "+add)
				}
			}()
			c.awaitChange()
			if code, m, errs := c.members("add", add, "--timeout", "5s"); code != exitRuntime ||
				m.Outcome != outcomeUnknown || !strings.Contains(errs, "the progress of node 2 is unknown") {
				t.Errorf("the repeat: exit %d, %+v\n%s", code, m, errs)
			}
			c.peers[2] = c.format(1, 2)
			c.start(2, append(flags, "--join")...)
			c.until(func(_ int, m *membersAnswer, _ string) bool { return memberIDs(*m) == "[1 2]" })
		})
	}
}

// TestMembersCompletesTheDomain checks that add and move take the domain from a pod's environment, as serve does.
// Otherwise the log would hold a name that clients in other namespaces cannot resolve.
func TestMembersCompletesTheDomain(t *testing.T) {
	t.Parallel()
	target := freeAddrs(t, 1)[0] // no node runs there, but the answer still names the change
	for _, x := range []struct {
		args, want string
		warns      bool
	}{
		{"add 4=a.db:7001", `"add 4=a.db.prod.svc:7001"`, false},
		{"move 4=a.db:7001", `"move 4=a.db.prod.svc:7001"`, false},
		{"add 4=a.db:7001 --peer-domain db.test.svc", `"add 4=a.db.test.svc:7001"`, false},
		{"add 4=a.db:7001 --peer-domain db", "is not a domain", false},
		{"remove 4", `"remove 4"`, false},
		{"remove 4 --peer-domain db.test.svc", `"remove 4"`, true},
	} {
		_, out, errs := call([]string{"PAXBENCH_PEER_DOMAIN=db.prod.svc"},
			strings.Fields("members --format json --timeout 10ms --cluster-id 7 --targets "+target+" "+x.args)...)
		if !strings.Contains(out+errs, x.want) || strings.Contains(errs, "is ignored") != x.warns {
			t.Errorf("%s:\n%s%s", x.args, out, errs)
		}
	}
}
