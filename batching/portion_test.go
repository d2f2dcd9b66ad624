package batching

import "testing"

// A portion must not grow after only a few small results, or the results of the next large group could overflow and be
// lost. It must grow under sustained load, or every few commands would cost a slot.
func TestPortion(t *testing.T) {
	const bytes = 32 << 20
	p := NewPortion(bytes)
	for range 1000 {
		p.Learn(1, 0)
	}
	if n := p.Commands(); n != portionInitial {
		t.Errorf("after single commands without results: %d", n)
	}
	steps := 0
	for ; p.Commands() < 50_000; steps++ {
		p.Learn(p.Commands(), 16*p.Commands())
	}
	if steps > 10 {
		t.Errorf("it took %d portions to grow", steps)
	}
	p.Learn(100, 100*(1<<20))
	if n := p.Commands(); n != bytes/(1<<20) || p.Expect(n) > bytes {
		t.Errorf("with results of 1 MiB: %d commands, of which %d bytes are expected", n, p.Expect(n))
	}
	p.Learn(1, 2*bytes)
	if n := p.Commands(); n != 1 {
		t.Errorf("with results beyond the bound: %d", n)
	}
	for steps = 0; p.Commands() < 50_000; steps++ {
		p.Learn(p.Commands(), 0)
	}
	if steps > 200 {
		t.Errorf("it took %d portions to forget large results", steps)
	}
}
