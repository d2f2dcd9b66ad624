package transport

import (
	"bytes"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestDetails checks that two nodes receive each other's Details, and that a node that has none can still connect. Such
// a node stands for an older build. It must not be sent any Details, because it would mistake them for frames.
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

// TestServesFollowers checks that a peer counts as supporting the newer frames only if its handshake announces them.
func TestServesFollowers(t *testing.T) {
	for _, current := range []bool{true, false} {
		a, _, _, inB := pair(t, func(c *Config) {
			if current || c.Self == 1 {
				c.Standing = func(wire.NodeID, Standing) Standing { return Standing{} }
				c.Admit = func(wire.NodeID, Standing) error { return nil }
			}
		})
		a.Send(2, newFrame(1, 100, 7))
		inB.next(t)
		if ok, known := a.ServesFollowers(2); ok != current || !known {
			t.Errorf("a peer with the current build: %v; got %v, known %v", current, ok, known)
		}
		if ok, known := a.ServesFollowers(9); ok || known {
			t.Errorf("an unknown node: got %v, known %v", ok, known)
		}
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

// A peer that refuses this node's build after the handshake is not a build without one. If the dialer tried the older
// introduction, its engine would take the peer for the outdated one.
func TestRefusedVersionIsNoOlderPeer(t *testing.T) {
	var refusals atomic.Int64
	listeners, peers := bind(t, 2)
	for i, listener := range listeners {
		c := Config{Self: wire.NodeID(i + 1), Listener: listener, Peers: peers}
		c.Standing = func(wire.NodeID, Standing) Standing { return Standing{} }
		c.Admit = func(peer wire.NodeID, s Standing) error {
			if !s.Tells() {
				t.Errorf("node %d is taken for a build without the handshake", peer)
			}
			if peer == 2 {
				return nil
			}
			refusals.Add(1)
			return Refuse(RejectVersion, "too old")
		}
		serve(t, open(t, c))
	}
	eventually(t, "node 1 has been refused several times", func() bool { return refusals.Load() >= 6 })
}
