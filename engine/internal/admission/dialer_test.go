package admission

import (
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
)

// TestDialer checks that an empty node never forgets a cluster that has dialed it, and that a member reports only another
// cluster that still runs.
func TestDialer(t *testing.T) {
	f := newFixture(t, 1, Config{RunID: 1})
	expect := func(when string, want bool) {
		t.Helper()
		if d := f.Dialer(); (d != nil) != want {
			t.Errorf("%s: %v", when, d)
		}
	}
	f.IdentityFor(9, transport.Standing{Founding: 100})
	expect("unconfirmed", false)
	f.IdentityFor(9, transport.Standing{Founding: 100, Flags: transport.Closed})
	f.now += 2 * int64(dialReportedFor)
	expect("empty", true)
	f.IdentityFor(9, transport.Standing{Founding: 100, Flags: transport.Closed})
	f.LearnedUUID(100, true)
	expect("joined that cluster", false)
	f.IdentityFor(9, transport.Standing{Founding: 200, Flags: transport.Closed})
	f.IdentityFor(2, transport.Standing{Founding: 100, Flags: transport.Closed})
	expect("another cluster", true)
	f.now += 2 * int64(dialReportedFor)
	expect("it has stopped", false)
}
