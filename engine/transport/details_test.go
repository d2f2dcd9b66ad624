package transport

import (
	"bytes"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestDetails checks that two nodes receive each other's Details, and that a node that has none can still connect. It
// must not be sent any Details, because it would mistake them for frames.
func TestDetails(t *testing.T) {
	for _, second := range []Details{Details("").With("key", "b c"), ""} {
		own := map[wire.NodeID]Details{1: Details("").With("other", "x").With("key", "a"), 2: second}
		var seen sync.Map
		a, _, _, inB := pair(t, func(c *Config) {
			self := c.Self
			c.Standing = func(wire.NodeID, Standing) Standing { return Standing{Flags: Empty, Details: own[self]} }
			c.Admit = func(peer wire.NodeID, s Standing) error {
				if s.Flags != Empty {
					t.Errorf("flags %x", s.Flags)
				}
				seen.Store(peer, s.Details.Get("key"))
				return nil
			}
		})
		a.Send(2, newFrame(1, 100, 7))
		inB.next(t)
		for id, want := range map[wire.NodeID]string{1: "a", 2: "b c"} {
			if second == "" {
				want = ""
			}
			if got, _ := seen.Load(id); got != want {
				t.Errorf("node %d presented %q, want %q", id, got, want)
			}
		}
	}
}

// TestCapabilitiesAreSent checks the flags without which a follower of v0.9.0 would refuse writes while this node leads.
func TestCapabilitiesAreSent(t *testing.T) {
	n, _ := hostileNode(t, Config{})
	answer := make([]byte, identitySize)
	if _, err := io.ReadFull(dialRaw(t, n, string(introduction(testCluster, 2, 1))), answer); err != nil {
		t.Fatal(err)
	}
	if highest := answer[30]; highest&0x60 != 0x60 {
		t.Errorf("the answer %x lacks bit 29 or bit 30 of the flags", answer)
	}
}

// TestBadDetails checks that Details that are damaged, too long or unfit for a log line are refused.
func TestBadDetails(t *testing.T) {
	good := appendDetails(nil, "key value\n")
	for _, p := range [][]byte{
		good[:len(good)-1], bytes.Replace(good, []byte("key"), []byte("kez"), 1), appendDetails(nil, "key \x1b[2J\n"),
		appendDetails(nil, Details(strings.Repeat("x", detailsMax+1))),
	} {
		if d, err := readDetails(bytes.NewReader(p)); err == nil {
			t.Errorf("accepted %.40q", d)
		}
	}
}
