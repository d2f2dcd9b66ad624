package members

import (
	"errors"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// TestUnusableCertificate checks that a node does not start with a certificate that every peer and client would reject.
func TestUnusableCertificate(t *testing.T) {
	a, own := rig.NewAuthority(t), certs.Identity{Node: 1}
	c := engine.Config{Node: 1, Cluster: 77, Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Dir: t.TempDir(),
		Bootstrap: true, NewStateMachine: fake.NewTally}
	c.TLS = withRoots(rig.NewAuthority(t).Holds(own, time.Hour), a.Holds(own, time.Hour))
	if _, err := engine.Open(c); !errors.Is(err, certs.ErrAuthority) {
		t.Errorf("a certificate of another authority: %v", err)
	}
	c.TLS = a.Holds(own, -time.Minute)
	if _, err := engine.Open(c); !errors.Is(err, certs.ErrExpired) {
		t.Errorf("an expired certificate: %v", err)
	}
}
