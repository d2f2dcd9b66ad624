package paxos

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestChecksumAfterOlderSnapshot checks a replica that installs or restarts from a snapshot of an older build, which has
// no checksum. It must report none until the next checksum interval, and a correct one from then on. A partial checksum
// would stop a healthy node.
func TestChecksumAfterOlderSnapshot(t *testing.T) {
	c := newTestCluster(t, 3, Config{Window: 32, Seed: 1})
	defer c.close()
	tr := &trace{c: c, quiet: true}
	tr.elect(t, c.node(1))
	n := 0
	propose := func(until wire.Slot) {
		for c.node(1).r.learner.chosen < until {
			if _, o := c.propose(c.node(1), fmt.Sprint("v", n)); o != Taken {
				t.Fatal(o)
			}
			n++
			tr.settle()
		}
		for range 4 {
			c.tick(c.node(1))
		}
		tr.settle()
	}
	propose(10)
	if a, b := c.node(1).r.audit.checksums.last, c.node(2).r.audit.checksums.last; a == 0 || a != b {
		t.Fatalf("checksums %08x and %08x, want equal and not zero", a, b)
	}
	c.isolated = 3
	propose(20)
	c.snap(c.node(1))
	c.isolated, c.node(1).snapshot.checksum = 0, 0
	c.install(c.node(1).snapshot, c.node(3))
	propose(30)
	if s := c.node(3).r.audit.checksums.last; s != 0 {
		t.Fatalf("node 3, which has not seen slots 11 to 20, reports checksum %08x, want 0", s)
	}
	// A node that restarts from a snapshot must not report a checksum either.
	c.snap(c.node(2))
	c.node(2).snapshot.checksum = 0
	c.crash(c.node(2), 0)
	c.start(c.node(2))
	tr.settle() // let node 2 finish its startup check
	propose(40)
	if s := c.node(2).r.audit.checksums.last; s != 0 {
		t.Fatalf("node 2, restarted from a snapshot, reports checksum %08x, want 0", s)
	}
	propose(wire.ChainLength + 8)
	for _, nd := range c.nodes[1:] {
		if nd.r.learner.chosen != c.node(1).r.learner.chosen || nd.r.audit.checksums.last == 0 ||
			nd.r.audit.checksums.last != c.node(1).r.audit.checksums.last {
			t.Errorf("node %d: checksum %08x up to slot %d, node 1 %08x up to %d", nd.id, nd.r.audit.checksums.last,
				nd.r.learner.chosen, c.node(1).r.audit.checksums.last, c.node(1).r.learner.chosen)
		}
	}
}

// TestChecksumInBeacons checks that a ModeBasic node starts a divergence check when a peer's heartbeat carries a
// different log checksum, and that it ignores a checksum for a slot that is not in its log.
func TestChecksumInBeacons(t *testing.T) {
	c := newTestCluster(t, 3, Config{Mode: ModeBasic, Seed: 1})
	defer c.close()
	tr := &trace{c: c, quiet: true}
	for i := range 3 {
		if _, o := c.propose(c.node(1), fmt.Sprint("v", i)); o != Taken {
			t.Fatal(o)
		}
		tr.settle()
	}
	r := c.node(2).r
	if r.learner.chosen != 3 || r.audit.checksums.last == 0 {
		t.Fatalf("chosen %d, checksum %08x", r.learner.chosen, r.audit.checksums.last)
	}
	beacon := func(chosen wire.Slot, checksum uint32) (doubt string) {
		r.Step(&wire.Message{Kind: wire.KindHeartbeat, Group: 1, From: 1, Ballot: wire.NewBallot(1, 1), Slot: chosen,
			Chosen: chosen, Chain: checksum})
		return r.Status().Suspect
	}
	for _, fine := range []struct {
		slot     wire.Slot
		checksum uint32
	}{{3, r.audit.checksums.last}, {3, 0}, {4, r.audit.checksums.last ^ 1}, {0, 1}} {
		if s := beacon(fine.slot, fine.checksum); s != "" {
			t.Errorf("slot %d, checksum %08x: %s", fine.slot, fine.checksum, s)
		}
	}
	if s := beacon(3, r.audit.checksums.last^1); !strings.Contains(s, "up to slot 3") {
		t.Errorf("a wrong checksum did not start a divergence check: %q", s)
	}
}
