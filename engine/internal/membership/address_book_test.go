package membership

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// dialer records the addresses that a transport is told to try.
type dialer struct {
	transport.Transport
	addrs string
}

func (d *dialer) Reach(_ wire.NodeID, addrs ...string) { d.addrs = strings.Join(addrs, " ") }

// A node moves one group at a time. Its old address must be dialed until the last group has moved, and no client may be
// sent to an address that is only on trial.
func TestMoveGroupByGroup(t *testing.T) {
	var d dialer
	b := NewAddressBook(&duty.Node{ID: 1}, AddressBookConfig{Members: map[wire.NodeID]string{2: "given"}}, &d, nil)
	for _, step := range []struct {
		group           wire.GroupID
		addr            string
		trial           bool
		dialed, clients string
	}{
		{2, "old", false, "old given", "given"},
		{1, "old", false, "old given", "old"},
		{1, "new", true, "new", "old"},
		{1, "new", false, "old new given", "new"},
		{2, "new", false, "new given", "new"},
	} {
		b.Contact(step.group, 2, step.addr, step.trial)
		if clients := b.Addr(1, 2); d.addrs != step.dialed || clients != step.clients {
			t.Errorf("%+v: dials %q, and sends clients to %q", step, d.addrs, clients)
		}
	}
}
