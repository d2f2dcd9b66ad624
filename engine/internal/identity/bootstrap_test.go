package identity

import "testing"

func gated(c *Config) {
	unattended(c)
	c.Gated = true
}

// TestGate checks that empty nodes connect only while a request stands, which any one of them may have got.
func TestGate(t *testing.T) {
	w := newTestNet(t)
	a, b, c := w.start("a", 1, nil, gated), w.start("b", 2, nil, gated), w.start("c", 3, nil, gated)
	w.meet(a, b, c)
	w.together(a, b, false)

	a.RequestBootstrap()()
	b = w.start("b", 2, b.disk, gated)
	w.meet(a, b, c)
	w.together(a, b, false) // neither a withdrawn request nor a restart opens the gate
	w.together(b, c, false)

	defer a.RequestBootstrap()()
	w.meet(a, b, c)
	w.meet(a, b, c)
	w.together(b, c, true)
	w.bootstrap(a, b, c)
	if len(a.recoveries)+len(b.recoveries)+len(c.recoveries) > 0 {
		t.Error(a.recoveries, b.recoveries, c.recoveries)
	}
}

// TestRequestNeedsNewAnswers checks that a request does not count a member that was empty earlier, and is silent now. It
// may have got its volume back.
func TestRequestNeedsNewAnswers(t *testing.T) {
	w := newTestNet(t)
	a, b, c := w.start("a", 1, nil, gated), w.start("b", 2, nil, gated), w.start("c", 3, nil, gated)
	w.meet(a, b, c)
	defer a.RequestBootstrap()()
	w.meet(a, b)
	w.together(a, b, false)
	if !b.AwaitsInit() {
		t.Error("the request was passed on")
	}
}

// TestGateBesideData checks that an emptied node recovers without a request, and that a request creates no second cluster.
func TestGateBesideData(t *testing.T) {
	w := newTestNet(t)
	a, b, _ := w.three()
	c := w.start("c", 3, nil, gated)
	w.meet(a, b, c)
	if len(c.recoveries) != 1 || c.AwaitsInit() {
		t.Errorf("after one directory was lost: recoveries %q", c.recoveries)
	}

	a, _, _ = w.three()
	b, c = w.start("b", 2, nil, gated), w.start("c", 3, nil, gated)
	defer b.RequestBootstrap()()
	w.meet(a, b, c)
	w.together(b, c, false)

	a = w.start("a", 1, nil, gated) // the last volume goes too, after the request
	b, c = w.start("b", 2, b.disk, gated), w.start("c", 3, c.disk, gated)
	w.meet(a, b, c)
	w.together(b, c, false)
}
