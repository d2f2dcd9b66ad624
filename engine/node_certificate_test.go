package engine

import (
	"errors"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// TestUnusableCertificate checks that a node does not start with a certificate that every peer and client would reject.
func TestUnusableCertificate(t *testing.T) {
	a, own := newAuthority(t), certs.Identity{Node: 1}
	c := Config{Node: 1, Cluster: 77, Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Dir: t.TempDir(),
		Bootstrap: true, NewStateMachine: newTally}
	c.TLS = withRoots(newAuthority(t).holds(own, time.Hour), a.holds(own, time.Hour))
	if _, err := Open(c); !errors.Is(err, certs.ErrAuthority) {
		t.Errorf("a certificate of another authority: %v", err)
	}
	c.TLS = a.holds(own, -time.Minute)
	if _, err := Open(c); !errors.Is(err, certs.ErrExpired) {
		t.Errorf("an expired certificate: %v", err)
	}
}
