package budget

import "testing"

// A pool that is added or resized must take its memory from another one.
func TestPoolsAddUp(t *testing.T) {
	var sum int64
	for _, p := range New(Default, 7).Pools {
		sum += p.Limit()
	}
	if sum != Default {
		t.Errorf("the pools have %d bytes of a budget of %d", sum, Default)
	}
}

// Holders that never give anything back must neither starve another one nor grow the pool without a bound.
func TestHoldersThatHang(t *testing.T) {
	const limit, item = 1000, 100
	accounts := make([]Account, 500)
	pool := NewPool("test", limit, len(accounts))
	for i := range accounts {
		a := &accounts[i]
		a.Pool = pool
		for range 100 {
			a.Take(item)
		}
		if i == 0 && a.Used() != 800 || i > 0 && i < 10 && a.Used() != item {
			t.Errorf("holder %d got %d bytes", i, a.Used())
		}
	}
	if pool.Used() != 2*limit {
		t.Errorf("the pool holds %d bytes", pool.Used())
	}
	for i := range accounts {
		accounts[i].Set(0)
	}
	if pool.Used() != 0 || !accounts[0].Take(10*limit) {
		t.Errorf("a pool with %d bytes in use refuses a large item", pool.Used())
	}
}
