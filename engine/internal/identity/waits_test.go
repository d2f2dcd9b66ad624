package identity

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
)

// A restored node has not voted, like an empty one. If it said that it is empty, the restore would seem to have failed.
func TestRestoredNodeSaysSo(t *testing.T) {
	w := newTestNet(t)
	restored := func(c *Config) {
		from("a1")(c)
		unattended(c)
	}
	a := w.start("a", 1, nil, restored)
	w.meet(a, w.start("b", 2, nil, restored))
	if why := a.Waits(); strings.Contains(why, "empty") || !strings.Contains(why, "backup: it is waiting for nodes [3]") {
		t.Errorf("it waits because %q", why)
	}
}

// The peers refuse a build that is too old without saying why, so the node must find that out from their identities.
func TestOldBuildBlamesItself(t *testing.T) {
	for key, want := range map[string]string{levelKey: "supports only level", versionKey: "only state machine version 0"} {
		w := newTestNet(t)
		a := w.start("a", 1, nil, from(NoOrigin))
		b := w.start("b", 2, nil, from(NoOrigin))
		w.meet(a, b, w.start("c", 3, nil, from(NoOrigin)))
		meetNewer := func() error {
			s := a.IdentityFor(2, b.Own())
			s.Details = transport.Details("").With(key, number(Level+1)) + s.Details
			return b.Check(1, s)
		}
		if err := meetNewer(); err != nil || b.Waits() != "" {
			t.Errorf("%s: a peer without data only assumes its levels, but got %v and %q", key, err, b.Waits())
		}
		a.Voted()
		if err := meetNewer(); !strings.Contains(fmt.Sprint(err), want) || !strings.Contains(b.Waits(), want) {
			t.Errorf("%s: got %v and %q, want %q", key, err, b.Waits(), want)
		}
		w.together(a, b, true)
		if why := b.Waits(); why != "" {
			t.Errorf("%s: the node is admitted, but waits because %q", key, why)
		}
	}
}
