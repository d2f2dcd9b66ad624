package main

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestMembersClaimsOnlyChanges checks that the members and transfer commands never report a change that did not happen.
// After a false "done", the operator would stop a node that is still a member.
func TestMembersClaimsOnlyChanges(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for _, groups := range []string{"1", "3"} {
		t.Run(groups, func(t *testing.T) {
			t.Parallel()
			c := founders(t, 1, 1)
			c.start(1, "--bootstrap", "--groups", groups)
			self := "1=" + c.addrs[1]
			for change, want := range map[string]string{
				"remove 33":                     "node 33 is not a member",
				"move 33=" + freeAddrs(t, 1)[0]: "node 33 is not a member",
				"promote 1":                     "node 1 is not a read replica",
				"add " + self:                   "node 1 is a member already",
				"add " + self + " --replica":    "node 1 is a member already",
			} {
				code, m, errs := c.members(strings.Fields(change)...)
				if code != exitRuntime || m.Outcome != outcomeNotDone || m.GroupsDone != 0 || !strings.Contains(errs, want) {
					t.Errorf("%s: exit %d, %+v\n%s", change, code, m, errs)
				}
			}
			// --ensure accepts what is in effect, and nothing that only resembles it.
			for change, inEffect := range map[string]bool{
				"add " + self: true, "promote 1": true, "remove 33": false,
				"add " + self + " --replica": false, "add 1=" + freeAddrs(t, 1)[0]: false, "promote 33": false, "remove 1": false,
			} {
				code, m, errs := c.members(strings.Fields(change + " --ensure")...)
				if (code == exitOK) != inEffect || m.Unchanged != inEffect {
					t.Errorf("%s --ensure: exit %d, %+v\n%s", change, code, m, errs)
				}
			}
			c.change("[1]", "move", self) // the first move records the address in the log
			if code, out, errs := c.admin("members", "move", self); code != exitOK || strings.Contains(out, "done") ||
				!strings.Contains(out, "nothing was changed") {
				t.Errorf("a second move: exit %d\n%s%s", code, out, errs)
			}
			if _, out, errs := c.admin("transfer", "--to", "1"); strings.Contains(out, "group 1") != (groups != "1") {
				t.Errorf("transfer:\n%s%s", out, errs)
			}
		})
	}
	t.Run("basic", func(t *testing.T) {
		t.Parallel()
		c := founders(t, 1, 1)
		c.start(1, "--bootstrap", "--mode", "basic")
		if code, out, errs := c.admin("transfer", "--to", "1"); code != exitOK || !strings.Contains(out, "mode basic") ||
			strings.Contains(out, "leads") {
			t.Errorf("exit %d\n%s%s", code, out, errs)
		}
		if code, out, errs := c.admin("transfer", "--to", "2"); code != exitRuntime || !strings.Contains(errs, "not a member") {
			t.Errorf("to an unknown node: exit %d\n%s%s", code, out, errs)
		}
	})
}

// TestMembersRepeated checks that a membership change to several groups succeeds when it is run a second time. After an
// interruption, the operator cannot know whether the change reached every group, and so has to run it again.
func TestMembersRepeated(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 2, 1)
	c.start(1, "--bootstrap", "--groups", "2")
	c.peers[2] = c.format(1, 2)
	c.start(2, "--join", "--bootstrap", "--groups", "2")
	refused := func(change ...string) {
		t.Helper()
		if code, m, errs := c.members(change...); code != exitRuntime || m.Outcome != outcomeNotDone {
			t.Errorf("%v: exit %d, %+v\n%s", change, code, m, errs)
		}
	}
	twice := func(ids string, change ...string) {
		t.Helper()
		c.change(ids, change...)
		if code, m, errs := c.members(change...); code != exitOK || !m.Unchanged {
			t.Errorf("%v again: exit %d, %+v\n%s", change, code, m, errs)
		}
	}
	twice("[1]", "add", "2="+c.addrs[2], "--replica")
	refused("promote", "1")
	twice("[1 2]", "promote", "2")
	twice("[2]", "remove", "1")
	refused("remove", "3")
	if code, m, errs := c.members("remove", "1", "--ensure"); code != exitOK || !m.Unchanged {
		t.Errorf("a repeated removal with --ensure: exit %d, %+v\n%s", code, m, errs)
	}
}
