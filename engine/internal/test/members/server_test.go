package members

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestMembersAdmin checks the "members" admin operation. A rejection must have the right status so that tools know
// whether to retry, and success must be reported only once the change is in effect.
func TestMembersAdmin(t *testing.T) {
	testutil.Slow(t)
	patient := func(cfg *engine.Config) { cfg.ElectionTicks = 100 } // avoid leader changes, which would make outcomes unknown
	c := rig.NewCluster(t, 3, true, patient)
	c.Propose("a")
	leader := c.Leader()
	cl := rig.DialRaw(t, leader.Addr().String())
	a, s := cl.Members("members")
	if s != wire.StatusOK || a.Leader != rig.ID(leader) || len(a.Configurations) != 1 ||
		len(a.Configurations[0].Members) != 3 ||
		a.Configurations[0].From != 1 || a.Configurations[0].Members[2] != c.Members[2] {
		t.Errorf("members: %v %+v", s, a)
	}
	for op, says := range map[string]string{
		"members replace 2":            "need add",
		"members add":                  "need add",
		"members add 4":                "ID=HOST:PORT",
		"members add four=127.0.0.1:1": "node id",
		"members add 0=127.0.0.1:1":    "node id",
		"members add 4=nowhere":        "address",
		"members add 2=127.0.0.1:1":    "member already",
		"members remove x":             "node id",
		"members remove 9":             "not a member",
	} {
		if a, s := cl.Members(op); s != wire.StatusInvalid || !strings.Contains(a.Error, says) ||
			a.Configurations != nil {
			t.Errorf("%s: %v %+v", op, s, a)
		}
	}
	follower := c.Followers(leader)[0]
	if a, s := rig.DialRaw(t, follower.Addr().String()).Members("members remove 1"); s != wire.StatusNotLeader ||
		a.Error == "" {
		t.Errorf("asked of a follower: %v %+v", s, a)
	}

	// The response to an add must show the new configuration in effect.
	ln := testcluster.Listen(t)
	initialMembers := c.Members
	c.Members = map[wire.NodeID]string{1: initialMembers[1], 2: initialMembers[2], 3: initialMembers[3],
		4: ln.Addr().String()}
	c.Config = func(cfg *engine.Config) { patient(cfg); cfg.Join = true }
	if _, err := c.Open(4, true, ln); err != nil {
		t.Fatal(err)
	}
	four := fmt.Sprintf("members add 4=%s", ln.Addr())
	if a, s = cl.Members(four); s != wire.StatusOK || len(a.Configurations) != 1 ||
		len(a.Configurations[0].Members) != 4 || a.Configurations[0].Slot == 0 {
		t.Fatalf("%s: %v %+v", four, s, a)
	}
	if a, s := cl.Members(four); s != wire.StatusInvalid || !strings.Contains(a.Error, "member already") {
		t.Errorf("added twice: %v %+v", s, a)
	}
	// A leader that removes itself responds once the change is in effect, and then steps down.
	if a, s = cl.Members(fmt.Sprintf("members remove %d", rig.ID(leader))); s != wire.StatusOK ||
		a.Configurations[0].Members[rig.ID(leader)] != "" || len(a.Configurations[0].Members) != 3 {
		t.Fatalf("the leader removed: %v %+v", s, a)
	}
	testcluster.Eventually(t, "the removed leader leads no more", func() bool {
		return leader.Group(1).Status().Role != "leader"
	})
	testcluster.Eventually(t, "another leads", func() bool {
		for id, n := range c.Nodes {
			if id != rig.ID(leader) && n.Group(1).Status().Role == "leader" {
				return true
			}
		}
		return false
	})
	c.Stop(rig.ID(leader))
	c.Propose("b")
	c.Equal(1)
}

// TestMembersAdminModes checks that modes with fixed membership reject changes as invalid. A busy status would make
// tools retry forever.
func TestMembersAdminModes(t *testing.T) {
	for _, mode := range []paxos.Mode{paxos.ModeBasic, paxos.ModeFast} {
		t.Run(mode.String(), func(t *testing.T) { // one cluster at a time, because the buffer leak check is global
			c := rig.NewCluster(t, 3, true, func(cfg *engine.Config) { cfg.Mode = mode })
			for _, n := range c.Nodes {
				a, s := rig.DialRaw(t, n.Addr().String()).Members("members remove 3")
				if s != wire.StatusInvalid ||
					!strings.Contains(a.Error, fmt.Sprintf("mode %v has a fixed membership", mode)) {
					t.Errorf("%v: %v %+v", mode, s, a)
				}
			}
		})
	}
}
